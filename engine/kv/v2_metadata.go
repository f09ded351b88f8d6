package kv

import (
	"encoding/json"
	"maps"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

type metadataResponse struct {
	CASRequired        bool                    `json:"cas_required"`
	CreatedTime        string                  `json:"created_time"`
	CurrentVersion     uint64                  `json:"current_version"`
	CustomMetadata     map[string]string       `json:"custom_metadata"` // null: none
	DeleteVersionAfter string                  `json:"delete_version_after"`
	MaxVersions        uint64                  `json:"max_versions"`
	OldestVersion      uint64                  `json:"oldest_version" doc:"the oldest version that is kept; 0: none was pruned yet"`
	UpdatedTime        string                  `json:"updated_time"`
	Versions           map[string]versionState `json:"versions" doc:"the state of each version, by its number"`
}

type versionState struct {
	CreatedTime  string `json:"created_time"`
	DeletionTime string `json:"deletion_time" doc:"when the version was or will be deleted; empty: never"`
	Destroyed    bool   `json:"destroyed" doc:"the version's data is permanently removed"`
	Author       string `json:"author,omitempty" doc:"who wrote it; unknown while it is deleted, or if an earlier release wrote it"`
}

type metadataWrite struct {
	Path               string           `path:"path" doc:"path of the secret"`
	CASRequired        *engine.Bool     `json:"cas_required" doc:"every write must name the version it expects to be current"`
	CustomMetadata     *engine.Map      `json:"custom_metadata" doc:"up to 64 texts that describe the secret; they replace the present ones"`
	DeleteVersionAfter *engine.Duration `json:"delete_version_after" doc:"time after which a new version deletes itself; 0: never"`
	MaxVersions        *engine.Int      `json:"max_versions" doc:"how many versions to keep; 0: the mount's limit, or 10"`
}

type metadataPatch struct {
	metadataFields
	Body engine.Object `body:"object"`
}

// metadataFields are the fields of a patch: null resets a field, and a null within the custom metadata removes
// a key.
type metadataFields struct {
	Path               string           `path:"path" doc:"path of the secret"`
	CASRequired        *engine.Bool     `json:"cas_required" doc:"every write must name the version it expects to be current"`
	CustomMetadata     textsPatch       `json:"custom_metadata" doc:"texts to set, or null to remove one; null removes all"`
	DeleteVersionAfter *engine.Duration `json:"delete_version_after" doc:"time after which a new version deletes itself; 0: never"`
	MaxVersions        *engine.Int      `json:"max_versions" doc:"how many versions to keep; 0: the mount's limit, or 10"`
}

// textsPatch has texts to set; nil: remove this one.
type textsPatch map[string]*engine.Text

// UnmarshalJSON implements json.Unmarshaler. Its errors quote nothing.
func (t *textsPatch) UnmarshalJSON(p []byte) error {
	var raw engine.Object // which limits the number of members
	if err := json.Unmarshal(p, &raw); err != nil {
		return engine.Invalid("is not a map of strings")
	}
	*t = make(textsPatch, len(raw))
	for key, value := range raw {
		if string(value) == "null" {
			(*t)[key] = nil
			continue
		}
		text := new(engine.Text)
		if err := json.Unmarshal(value, text); err != nil {
			return engine.Invalid("is not a map of strings")
		}
		(*t)[key] = text
	}
	return nil
}

func (k v2) metadataRoutes() []engine.Route {
	read := engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "metadata/{path...}",
		Summary: "describe a secret and its versions, without their data"}, k.readMetadata)
	write := engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "metadata/{path...}", Writes: true,
		Summary: "change a secret's settings, before or after its first version"}, k.writeMetadata)
	write = engine.WithExists(write, func(c *engine.Call, r *metadataWrite) (bool, error) { return k.exists(c, r.Path) })
	write = engine.WithMethod(write, conclavev1.Secrets_PutMetadata_FullMethodName, k.putMetadata, nil)
	remove := engine.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "metadata/{path...}", Writes: true,
		Summary: "permanently delete a secret with all its versions"}, k.purgeSecret)
	return []engine.Route{
		engine.WithMethod(read, conclavev1.Secrets_GetMetadata_FullMethodName, k.getMetadata, nil),
		engine.WithExists(write, func(c *engine.Call, r *conclavev1.PutMetadataRequest) (bool, error) { return k.exists(c, r.Path) }),
		engine.NewRoute(engine.Route{Verb: engine.VerbPatch, Path: "metadata/{path...}", Writes: true,
			Summary:     "change some of a secret's settings",
			Description: "A JSON merge patch (RFC 7396): null resets a field."}, k.patchMetadata),
		engine.WithMethod(remove, conclavev1.Secrets_DeleteMetadata_FullMethodName, k.deleteMetadata, nil),
	}
}

func (k v2) readMetadata(c *engine.Call, r *secretPath) (*metadataResponse, error) {
	p, err := k.path(r.Path)
	if err != nil {
		return nil, err
	}
	return describeMetadata(c, p)
}

func describeMetadata(tx engine.Tx, p engine.Path) (*metadataResponse, error) {
	d, err := describe(tx, p)
	if err != nil {
		return nil, err
	}
	out := &metadataResponse{
		CASRequired: d.settings.CasRequired, CreatedTime: humanize.Stamp(d.head.Created), CurrentVersion: d.head.Current,
		CustomMetadata: d.settings.CustomMetadata, DeleteVersionAfter: d.settings.DeleteVersionAfter.AsDuration().String(),
		MaxVersions: d.own, UpdatedTime: humanize.Stamp(d.head.Updated), Versions: make(map[string]versionState, len(d.versions)),
	}
	if d.head.Oldest > 1 {
		out.OldestVersion = d.head.Oldest
	}
	for _, v := range d.versions {
		out.Versions[strconv.FormatUint(v.number, 10)] = versionState{
			humanize.Stamp(v.Created), humanize.Stamp(v.DeletedAt), v.Destroyed, authorOf(v.Version),
		}
	}
	return out, nil
}

func (k v2) writeMetadata(c *engine.Call, r *metadataWrite) (*struct{}, error) {
	p, err := k.path(r.Path)
	if err != nil {
		return nil, err
	}
	change, err := changeOf(r.CASRequired, r.DeleteVersionAfter, r.MaxVersions)
	if err != nil {
		return nil, err
	}
	if r.CustomMetadata != nil {
		change.custom = func(map[string]string) map[string]string { return *r.CustomMetadata }
	}
	return nil, k.changeSettings(c, p, change)
}

// changeSettings stages a change of settings, and warns if it has no effect.
func (k v2) changeSettings(c *engine.Call, p engine.Path, change metadataChange) error {
	if err := changeMetadata(c, p, change); err != nil {
		return err
	}
	if change.casRequired == nil || *change.casRequired {
		return nil
	}
	demands, err := readConfig(c)
	if err == nil && demands.CASRequired {
		c.Warn("cas_required is off for this secret, but the mount demands check-and-set of all.")
	}
	return err
}

func changeOf(cas *engine.Bool, after *engine.Duration, keep *engine.Int) (change metadataChange, err error) {
	if cas != nil {
		change.casRequired = new(bool(*cas))
	}
	if after != nil {
		change.deleteVersionAfter = new(time.Duration(*after))
	}
	if keep != nil {
		n, err := count("max_versions", *keep)
		if err != nil {
			return change, err
		}
		change.maxVersions = &n
	}
	return change, nil
}

func (k v2) patchMetadata(c *engine.Call, r *metadataPatch) (*struct{}, error) {
	p, err := k.path(r.Path)
	if err != nil {
		return nil, err
	}
	head, err := c.Head(p)
	if err != nil {
		return nil, err
	}
	if head == nil {
		return nil, &engine.NotFoundError{What: "secret"}
	}
	change, err := r.change()
	if err != nil {
		return nil, err
	}
	switch {
	case r.isNull("custom_metadata"):
		change.custom = func(map[string]string) map[string]string { return nil }
	case r.CustomMetadata != nil:
		change.custom = r.mergeCustom
	}
	return nil, k.changeSettings(c, p, change)
}

func (r *metadataPatch) change() (metadataChange, error) {
	return changeOf(orZero(r, "cas_required", r.CASRequired), orZero(r, "delete_version_after", r.DeleteVersionAfter),
		orZero(r, "max_versions", r.MaxVersions))
}

func (r *metadataPatch) isNull(field string) bool { return string(r.Body[field]) == "null" }

// orZero returns the value of a field in a patch, where null means zero.
func orZero[T any](r *metadataPatch, field string, value *T) *T {
	if r.isNull(field) {
		return new(T)
	}
	return value
}

func (r *metadataPatch) mergeCustom(old map[string]string) map[string]string {
	merged := make(map[string]string, len(old))
	maps.Copy(merged, old)
	for key, text := range r.CustomMetadata {
		if text == nil {
			delete(merged, key)
			continue
		}
		merged[key] = string(*text)
	}
	return merged
}
