package kv

import (
	"bytes"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// versionResponse describes one version in a response.
type versionResponse struct {
	CreatedTime    string            `json:"created_time"`
	CustomMetadata map[string]string `json:"custom_metadata"` // null: none
	DeletionTime   string            `json:"deletion_time" doc:"when the version was or will be deleted; empty: never"`
	Destroyed      bool              `json:"destroyed" doc:"the version's data is permanently removed"`
	Version        uint64            `json:"version"`
}

func describeVersion(n uint64, v *engine.Version, custom map[string]string) versionResponse {
	return versionResponse{CreatedTime: humanize.Stamp(v.Created), CustomMetadata: custom,
		DeletionTime: humanize.Stamp(v.DeletedAt), Destroyed: v.Destroyed, Version: n}
}

// writeResponse describes a version that was written. Its times follow from the commit: until then DeletionTime
// is a duration from the commit.
type writeResponse struct{ versionResponse }

// Committed implements engine.Committer.
func (a *writeResponse) Committed(c engine.Commit) {
	a.CreatedTime = humanize.Stamp(c.Time)
	if after, err := time.ParseDuration(a.DeletionTime); err == nil {
		a.DeletionTime = humanize.Stamp(c.Time.Add(after))
	}
}

type dataRead struct {
	Path    string     `path:"path" doc:"path of the secret"`
	Version engine.Int `json:"version" doc:"number of the version; 0: the current one"`
	UpTo    engine.Int `json:"up_to" doc:"with version: also read the later versions up to this number, at most 100 and 4 MiB of them"`
}

type dataResponse struct {
	Data     engine.Object   `json:"data" secret:"true"` // null: deleted or destroyed
	Metadata versionResponse `json:"metadata"`
	// Later has those of the versions that up_to asks for which can be read and fit, by their numbers.
	Later map[string]engine.Object `json:"later,omitempty" secret:"true"`

	typed fields
}

// Typed returns the fields with their kinds, and the custom metadata. A sync needs them, because a binary field is base64 in Data.
func (r *dataResponse) Typed() (map[string]*conclavev1.Field, map[string]string) {
	return r.typed, r.Metadata.CustomMetadata
}

type writeOptions struct {
	CAS *engine.Int `json:"cas" doc:"check-and-set: the version that must be current; 0: the secret must not exist"`
}

type dataWrite struct {
	Path    string        `path:"path" doc:"path of the secret"`
	Data    engine.Object `json:"data" secret:"true" limit:"32MiB" doc:"the secret's fields"`
	Options writeOptions  `json:"options" doc:"cas: the version that must be current, 0 for a secret that must not exist"`
}

// seriesWrite is a dataWrite that may bring further versions.
type seriesWrite struct {
	dataWrite
	Later series `json:"later" secret:"true" limit:"32MiB" doc:"the fields of up to 100 further versions, which are written together with the first; the response describes the last"`
}

type secretPath struct {
	Path string `path:"path" doc:"path of the secret"`
}

func (k v2) dataRoutes() []engine.Route {
	read := engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "data/{path...}", Summary: "read a version of a secret"}, k.readData)
	write := engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "data/{path...}", Writes: true, Summary: "write a new version of a secret"},
		k.writeData)
	write = engine.WithExists(write, func(c *engine.Call, r *seriesWrite) (bool, error) { return k.exists(c, r.Path) })
	write = engine.WithMethod(write, conclavev1.Secrets_Put_FullMethodName, k.put,
		func(r *conclavev1.PutSecretResponse, c engine.Commit) { written(r.Version, c) })
	write = engine.WithExists(write, func(c *engine.Call, r *conclavev1.PutSecretRequest) (bool, error) { return k.exists(c, r.Path) })
	// This is always an update, because a missing secret has nothing to roll back to.
	write = engine.WithMethod(write, conclavev1.Secrets_Rollback_FullMethodName, k.rollback,
		func(r *conclavev1.RollbackSecretResponse, c engine.Commit) { written(r.Version, c) })
	remove := engine.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "data/{path...}", Writes: true,
		Summary: "delete the current version; undelete brings it back"},
		func(c *engine.Call, r *secretPath) (*struct{}, error) {
			return nil, k.change(c, r.Path, engine.Delete, nil, skipInvalid)
		})
	return []engine.Route{
		engine.WithMethod(read, conclavev1.Secrets_Get_FullMethodName, k.get, nil),
		write,
		engine.NewRoute(engine.Route{Verb: engine.VerbPatch, Path: "data/{path...}", Writes: true,
			Summary:     "write a new version with some fields changed",
			Description: "A JSON merge patch (RFC 7396) on the current version: null removes a field."}, k.patchData),
		k.deletes(remove),
	}
}

// deletes makes a route serve the gRPC delete requests: the data route for the current version, and the delete route for the
// listed versions.
func (k v2) deletes(r engine.Route) engine.Route {
	return engine.WithMethod(r, conclavev1.Secrets_Delete_FullMethodName, k.deleteVersions, nil)
}

// look returns the requested version in any state. If its data is not readable, look marks the response as missing.
// reads says that the caller gets the values.
func (k v2) look(c *engine.Call, path string, number engine.Int, reads bool) (*engine.Version, versionResponse, error) {
	p, err := k.path(path)
	if err != nil {
		return nil, versionResponse{}, err
	}
	// Some clients, such as bank-vaults, send -1 for the current version.
	n, v, err := version(c, p, uint64(max(0, number)))
	if err != nil {
		return nil, versionResponse{}, err
	}
	s, err := settings(c, p)
	if err != nil {
		return nil, versionResponse{}, err
	}
	if v.Deleted || v.Destroyed {
		c.Missing()
	} else if reads {
		err = k.noteReader(c, p, s, n)
	}
	return v, describeVersion(n, v, s.CustomMetadata), err
}

func (k v2) readData(c *engine.Call, r *dataRead) (*dataResponse, error) {
	v, about, err := k.look(c, r.Path, r.Version, true)
	if err != nil || v.Deleted || v.Destroyed {
		return &dataResponse{Metadata: about}, err
	}
	data, err := open(v)
	if err != nil {
		return nil, err
	}
	object, err := objectFrom(data)
	if err != nil {
		return nil, err
	}
	if bytes.Contains(v.Value, []byte("conclave:")) && reference.Occurs(string(v.Value)) {
		c.Warn("%s", kvapi.Unresolved)
	}
	later, err := k.readLater(c, r)
	return &dataResponse{Data: object, Metadata: about, Later: later, typed: data}, err
}

// errNoData has the text that Vault's clients show.
func errNoData() error { return &engine.InvalidError{Why: "no data provided"} }

// encodeObject returns the form in which the data of a request are stored.
func (k v2) encodeObject(o engine.Object) ([]byte, error) {
	if o == nil {
		return nil, errNoData()
	}
	data, err := fieldsOf(o)
	if err != nil {
		return nil, err
	}
	return k.encode(data)
}

func (k v2) writeData(c *engine.Call, r *seriesWrite) (*writeResponse, error) {
	value, err := k.encodeObject(r.Data)
	if err != nil {
		return nil, err
	}
	later, err := k.encodeSeries(r.Later)
	if err != nil {
		return nil, err
	}
	return k.appendData(c, &r.dataWrite, func(engine.Path, *engine.Head) ([]byte, error) { return value, nil }, later...)
}

func (k v2) patchData(c *engine.Call, r *dataWrite) (*writeResponse, error) {
	if r.Data == nil {
		return nil, errNoData()
	}
	if err := engine.CheckObject(r.Data); err != nil {
		return nil, err
	}
	return k.appendData(c, r, func(p engine.Path, head *engine.Head) ([]byte, error) {
		object, err := current(c, p, head)
		if err != nil {
			return nil, err
		}
		if err := merge(object, r.Data); err != nil {
			return nil, err
		}
		return k.encodeObject(object)
	})
}

// current returns the data of the current version. It fails if there is none, or if it is deleted or destroyed,
// because then there is nothing to patch.
func current(c *engine.Call, p engine.Path, head *engine.Head) (engine.Object, error) {
	none := &engine.NotFoundError{What: "secret"}
	if head == nil || head.Current == 0 {
		return nil, none
	}
	v, err := c.Version(p, head.Current)
	if err != nil {
		return nil, err
	}
	if v == nil || v.Deleted || v.Destroyed {
		return nil, none
	}
	return objectOf(v)
}

// appendData writes a version, and the later ones, if the request's options allow it.
func (k v2) appendData(c *engine.Call, r *dataWrite, make func(engine.Path, *engine.Head) ([]byte, error), later ...[]byte) (*writeResponse, error) {
	var cas *uint64
	if r.Options.CAS != nil {
		if *r.Options.CAS < 0 {
			return nil, engine.Invalid("check-and-set parameter did not match the current version: it is negative")
		}
		n := uint64(*r.Options.CAS)
		cas = &n
	}
	done, err := k.append(c, r.Path, cas, 0, make, later...)
	if err != nil {
		return nil, err
	}
	a := &writeResponse{versionResponse{CustomMetadata: done.settings.CustomMetadata, Version: done.number}}
	if done.ttl > 0 {
		a.DeletionTime = done.ttl.String()
	}
	return a, nil
}
