package manifest

import (
	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/engine"
)

// A Divergence is a record or secret that the old site changed in the writes that a forced promotion has lost.
type Divergence struct {
	Old, Live *engine.Call // read-only: the old site's snapshot, and this cluster
	Path      engine.Path
	Secret    bool // it has versions
	Deleted   bool // the old site has deleted it
	Conflict  bool // this cluster has written it since the promotion

	// Default is what is reported for data without a Lost function.
	Default []LostWrite
}

// A LostWrite is a change that this cluster lacks. Once it has been repeated, the same Kind, Name and Detail must not be reported again.
type LostWrite struct {
	Kind   string // such as "key"
	Name   string // within the mount
	Detail string // continues the name, as in "was revoked"; never secret

	Revocation bool // it ends someone's access
	Explicit   bool // repeating it may delete or replace data, so the operator must give its whole name

	// Repeat is sent as the operator's own request. nil: it can be repeated only by hand.
	Repeat *Request
}

// A Request is a gRPC message, or else a verb on a path in the mount.
type Request struct {
	Message proto.Message
	Verb    engine.Verb
	Path    string
	Fields  Body
}

// A Body has the fields of a request, which are encoded as JSON.
type Body map[string]any

// Write returns the request that writes to a path.
func Write(path string, fields Body) *Request {
	return &Request{Verb: engine.VerbWrite, Path: path, Fields: fields}
}

// Delete returns the request that deletes a path.
func Delete(path string) *Request { return &Request{Verb: engine.VerbDelete, Path: path} }

// LostRevocation returns the only lost write of a credential that was revoked.
func LostRevocation(kind, name string, repeat *Request) []LostWrite {
	return []LostWrite{{Kind: kind, Name: name, Detail: "was revoked", Revocation: true, Repeat: repeat}}
}

// Implied is the Lost function of records that only follow others, such as an index. It reports nothing.
func Implied(Divergence) ([]LostWrite, error) { return nil, nil }

// WithLost returns d with a Lost function.
func (d Data) WithLost(lost func(Divergence) ([]LostWrite, error)) Data {
	d.Lost = lost
	return d
}
