// Package workspace serves the environments of projects: it resolves their variables, and changes them. DESIGN.md has the invariants.
//
// Start at Routes, then read reader.go, environment.go and resolve.go.
package workspace

import (
	"cmp"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// fields are the data of one version, by name.
type fields = map[string]*conclavev1.Field

// A place is where a secret, or with a trailing slash a folder, is in a kv version 2 mount. The target of a reference can also be
// the credential of a static role, whose name is the path that reads it in its mount.
type place struct {
	mount *mounts.Mount
	name  string
}

func (p place) String() string       { return p.mount.Path + p.name }
func (p place) path() engine.Path    { return strings.Split(p.name, "/") }
func (p place) in(name string) place { return place{p.mount, p.name + name} }

// dataPath returns the API path that reads the values.
func (p place) dataPath() string {
	if p.isRole() {
		return p.String()
	}
	return kvapi.DataPath(p.mount.Path, p.name)
}

func (p place) within(folder place) bool {
	return p.mount == folder.mount && strings.HasPrefix(p.name, folder.name)
}

// A state identifies what a secret currently has.
type state struct {
	Version  uint64 // 0: there is none
	Created  time.Time
	Readable bool
}

// A secret is the current version of a secret, as the caller may read it.
type secret struct {
	place
	state
	fields  fields // nil if it is denied, missing or deleted
	notes   *notes
	rotated map[string]string // by the fields that a rotator manages
	denial  *fault.Error
	expires time.Time // when its current version will be deleted; zero: never
	listed  bool      // it has metadata, so its folder lists it
	deleted bool      // it had a version, and has no readable current one
	counted bool      // its read is recorded

	unavailable *problem // why a static role has no credential for this reader
}

// parent returns what the environment of a main secret inherits from, or "".
func (s *secret) parent() string {
	if !s.Readable {
		return ""
	}
	return s.notes.parentAt(s.Version)
}

// matters reports whether a secret gives its environment variables or a parent.
func (s *secret) matters() bool { return len(s.fields) > 0 || s.parent() != "" }

// A reader reads secrets and environments as the caller, each once.
type reader struct {
	c     *core.Call
	parts parts.Runner
	table *mounts.Table
	// counts means that each secret is recorded as read at once, because the response will have all values. Otherwise see count.
	counts bool
	// privileged means that it ignores the caller's permissions, to find whom a change stops. Nothing that it finds may reach a response.
	privileged bool
	// drafts replace stored secrets, to find what a change would break.
	drafts map[place]*secret
	// content, if set, replaces the data of the mounts.
	content func(mountID string) engine.Tx

	all          *reader // see unrestricted
	projects     map[string]projects.Project
	secrets      map[place]*secret
	stored       map[place]*secret // see unchecked
	environments map[environments.Name]*environment
	scopes       map[*environment]*scope
	uses         map[place][]use
	short        map[environments.Name][]use // see shortUses
	referenced   map[string]bool             // the plain values that references have led to
	expanded     int                         // bytes that references have produced
}

// newReader stops guarding what is read, because an environment may have more secrets than a batch has guards. What a change depends on
// is guarded again when it is written. A watch needs all guards, and has no batch.
func newReader(c *core.Call, why unguarded.Reason) (r *reader, done func(), err error) {
	r = &reader{c: c, parts: services.Must[parts.Runner](c.Tx)}
	r.table, err = c.Mounts.Table()
	if c.Call.Watched {
		return r.with(nil), func() {}, err
	}
	return r.with(nil), unguarded.Read(c.Mounts.Tx, why), err
}

// with returns a reader that sees drafts in place of the stored secrets.
func (r *reader) with(drafts map[place]*secret) *reader {
	next := &reader{c: r.c, parts: r.parts, table: r.table, drafts: drafts, secrets: r.secrets, stored: r.stored, projects: r.projects,
		environments: map[environments.Name]*environment{}, scopes: map[*environment]*scope{},
		uses: map[place][]use{}, short: map[environments.Name][]use{}, referenced: map[string]bool{}}
	if next.secrets == nil {
		next.secrets, next.stored, next.projects = map[place]*secret{}, map[place]*secret{}, map[string]projects.Project{}
	}
	return next
}

// asPrivileged is with for a reader that ignores the caller's permissions.
func (r *reader) asPrivileged(drafts map[place]*secret) *reader {
	next := r.with(drafts)
	next.privileged = true
	return next
}

// guarded runs do with guards. Those of a request that only reads are dropped.
func (r *reader) guarded(do func() error) error {
	defer unguarded.Except(r.c.Mounts.Tx)()
	return do()
}

// mounted returns the transaction of a mount, which checks no permission.
func (r *reader) mounted(m *mounts.Mount) *engine.Call {
	c := r.c.Mounts.Call(r.c.Context, m)
	if r.content != nil {
		c.Tx = r.content(m.ID)
	}
	return c
}

// could reports whether a rule grants the caller a capability, perhaps on conditions.
func (r *reader) could(path string, capability policy.Capability) bool {
	return r.c.Tokens.Who.ACL.Decide(policy.Request{Path: path, Capability: capability}).Why > policy.CapabilityMissing
}

// denialIn returns the denial in the error of a part, or nil.
func denialIn(err error) *fault.Error {
	if err == nil {
		return nil
	}
	if e := fault.Explain(err, false); e.Reason == conclavev1.Reason_REASON_DENIED {
		return e
	}
	return nil
}

// absent reports whether a read has failed because the secret or version is missing, deleted or destroyed.
func absent(err error) bool {
	return errors.As(err, new(*engine.NotFoundError)) || errors.As(err, new(*engine.GoneError))
}

// get reads a version as the caller; 0 is the current one.
func (r *reader) get(at place, version uint64, trial bool) (fields, error) {
	if at.isRole() {
		return r.getCredential(at, trial)
	}
	out, err := r.parts.RunPart(r.c.Context, parts.Request{Trial: trial,
		Message: &conclavev1.GetSecretRequest{Mount: at.mount.Path, Path: at.name, Version: version}})
	if err != nil {
		return nil, err
	}
	if data := out.Data.(*conclavev1.GetSecretResponse).Secret.Data; data != nil {
		return data, nil
	}
	return fields{}, nil
}

// describe returns a secret without its fields, and its current version if that is readable.
func (r *reader) describe(at place) (s *secret, current *engine.Version, err error) {
	s, tx := &secret{place: at, notes: &notes{}}, r.mounted(at.mount)
	head, err := tx.Head(at.path())
	if err != nil {
		return nil, nil, err
	}
	s.listed = head != nil
	if head == nil || head.Current == 0 { // package kv leaves empty notes of a main secret
		s.deleted, err = engine.GetJSON(tx, kvapi.NotesPath(at.path()), &notes{})
		return s, nil, err
	}
	v, err := tx.Version(at.path(), head.Current)
	if err != nil || v == nil {
		return s, nil, err
	}
	s.state = (state{head.Current, v.Created, !v.Deleted && !v.Destroyed})
	if s.Readable {
		current = v
		s.expires = v.DeletedAt
	}
	s.deleted = !s.Readable
	if _, err := engine.GetJSON(tx, kvapi.NotesPath(at.path()), s.notes); err != nil {
		return nil, nil, err
	}
	s.rotated, err = at.mount.Manifest.History.RotatedFields(tx, at.name)
	return s, current, err
}

// secret reads a secret as the caller. A denial is part of the result.
func (r *reader) secret(at place) (*secret, error) {
	if r.privileged {
		return r.unchecked(at)
	} else if s := cmp.Or(r.drafts[at], r.secrets[at]); s != nil {
		return s, nil
	}
	if len(r.secrets) >= maxSecretsRead {
		return nil, engine.Invalid("this request would read more than %d secrets: select fewer environments", maxSecretsRead)
	}
	read := r.kvSecret
	if at.isRole() {
		read = r.role
	}
	s, err := read(at)
	if err != nil {
		return nil, err
	}
	r.secrets[at] = s
	return s, nil
}

func (r *reader) kvSecret(at place) (*secret, error) {
	s, _, err := r.describe(at)
	if err != nil {
		return nil, err
	}
	err = r.load(s)
	if denial := denialIn(err); denial != nil {
		s = &secret{place: at, notes: &notes{}, denial: denial}
	} else if err != nil && !absent(err) {
		return nil, err
	}
	return s, nil
}

// load reads the fields of a secret as the caller.
func (r *reader) load(s *secret) (err error) {
	// A deleted secret in the folder must not cause a failed read in each run of an application.
	if r.counts && (s.Readable || !r.could(s.dataPath(), policy.CapabilityRead)) {
		return r.count(s)
	}
	s.fields, err = r.get(s.place, 0, true)
	return err
}

// maxSecretsRead bounds the work of one request.
const maxSecretsRead = 5 * environments.MaxSecrets

// count records a secret as read. It must precede any response that has one of its values.
func (r *reader) count(s *secret) (err error) {
	if s.counted {
		return nil
	}
	read := func() error {
		s.fields, err = r.get(s.place, 0, false)
		return err
	}
	s.counted = true
	if s.rotated != nil || s.isRole() { // the read may store that its token has this version
		return r.guarded(read)
	}
	return read()
}

func (r *reader) countAll(all []*secret) (err error) {
	for i := 0; err == nil && i < len(all); i++ {
		err = r.count(all[i])
	}
	return err
}

// unchecked reads a secret without the caller's permissions, to find out what it refers to, or whether it has changed. No value of it may reach a response.
func (r *reader) unchecked(at place) (*secret, error) {
	if s := cmp.Or(r.drafts[at], r.stored[at]); s != nil {
		return s, nil
	}
	if at.isRole() {
		s, err := r.describeRole(at)
		r.stored[at] = s
		return s, err
	}
	s, current, err := r.describe(at)
	if err == nil && current != nil {
		s.fields, err = decode(current)
	}
	r.stored[at] = s
	return s, err
}

func decode(v *engine.Version) (fields, error) {
	var stored storev1.SecretData
	if proto.Unmarshal(v.Value, &stored) != nil {
		return nil, errors.New("reading a secret: its version is damaged")
	}
	return stored.Data, nil
}

// bytesOf returns the value of a field as a command gets it.
func bytesOf(f *conclavev1.Field) []byte {
	switch kind := f.GetKind().(type) {
	case *conclavev1.Field_Binary:
		return kind.Binary
	case *conclavev1.Field_Json:
		return []byte(strings.TrimSpace(kind.Json))
	}
	return []byte(f.GetText())
}
