package workspace

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// notes are what an environment knows of a secret beyond its versions. Only this package writes them.
type notes struct {
	Version uint64          `json:"version"` // the one that was written with them
	Fields  map[string]note `json:"fields,omitempty"`
	Parents []parent        `json:"parents,omitempty"` // of the main secret, the oldest first
	Reasons []reason        `json:"reasons,omitempty"` // the oldest first
}

// A reason says why a version was written, who has approved that, and what it has done to applications.
type reason struct {
	Version   uint64       `json:"version"`
	Text      string       `json:"text,omitempty"`
	Approvers []string     `json:"approvers,omitempty"`
	Effects   *pastEffects `json:"effects,omitempty"`
}

// A note belongs to one field. It outlasts the field, so that a rollback can bring its reference back.
type note struct {
	Comment string `json:"comment,omitempty"`
	stamp
	kvapi.Marks
	Exact bool `json:"exact,omitempty"` // its variable has the same name, although another would be derived
	// References are keyed hashes of the texts that were saved as references, the newest last. Any other value is plain text.
	References []string `json:"references,omitempty"`
	// Literal is the keyed hash of a text that looks like a reference, and was saved as text on purpose.
	Literal string `json:"literal,omitempty"`
}

// A stamp says who gave a field its value, and when.
type stamp struct {
	Author  string    `json:"author,omitempty"`
	Changed time.Time `json:"changed,omitzero"`
}

// A parent is the environment that was inherited from, from a version of the main secret on. From is empty for none.
type parent struct {
	Version uint64 `json:"version"`
	From    string `json:"from,omitempty"`
}

const (
	maxFormer       = 100 // references of one field, parents and reasons; as many as the main secret has versions
	maxRemovedNotes = 500
	maxStampWalk    = 20 // versions
)

func (n *notes) parentAt(version uint64) string {
	for _, p := range slices.Backward(n.Parents) {
		if p.Version <= version {
			return p.From
		}
	}
	return ""
}

func lastOf[T any](all []T, n int) []T { return all[max(0, len(all)-n):] }

// prune drops the notes of removed fields once there are many.
func (n *notes) prune(present fields) {
	if len(n.Fields) > len(present)+maxRemovedNotes {
		maps.DeleteFunc(n.Fields, func(name string, _ note) bool { return present[name] == nil })
	}
}

func (r *reader) mark(at place, text string) (string, error) {
	hash, err := r.mounted(at.mount).Hash("reference\x00" + text)
	return hash[:min(len(hash), 24)], err
}

// parse returns the references in a value, if it looks as if it had some.
func parse(f *conclavev1.Field) (reference.Text, bool) {
	text, err := reference.ParseValue(f.GetText())
	return text, err == nil && text.References() != nil
}

// template returns the references in a value of a secret's field. ok is false if it was not saved as a reference.
func (r *reader) template(s *secret, name string, f *conclavev1.Field) (_ reference.Text, ok bool, _ error) {
	marks := s.notes.Fields[name].References
	if marks == nil {
		return reference.Text{}, false, nil
	}
	mark, err := r.mark(s.place, f.GetText())
	if err != nil || !slices.Contains(marks, mark) {
		return reference.Text{}, false, err
	}
	text, ok := parse(f)
	return text, ok, nil
}

// stamps returns who has last changed each field of a secret that the caller has read. The notes know that up to their version, and the
// later versions show the rest. Beyond the readable ones, a field is as old as the oldest of them, and has no author.
func (r *reader) stamps(s *secret) (map[string]stamp, error) {
	all, open := map[string]stamp{}, maps.Clone(s.fields)
	var newer stamp
	for n := s.Version; len(open) > 0; n-- {
		v, err := r.mounted(s.mount).Version(s.path(), n)
		if err != nil {
			return nil, err
		}
		var had fields
		if v != nil && v.Value != nil && s.Version-n <= maxStampWalk {
			had = s.fields
			if n < s.Version {
				had, err = decode(v)
			}
		} else if n > 0 {
			newer.Author, n = "", 0
		}
		for name, f := range open {
			if !proto.Equal(f, had[name]) {
				all[name] = newer
			} else if n == s.notes.Version {
				all[name] = s.notes.Fields[name].stamp
			} else {
				continue
			}
			delete(open, name)
		}
		if err != nil || n == 0 {
			return all, err
		}
		_, newer.Author = kvapi.CutAuthor(v.Value)
		newer.Changed = v.Created
	}
	return all, nil
}

// nameOf returns the name of a field's variable, or else of the field.
func (s *secret) nameOf(field string) string {
	name, _ := s.variableName(field)
	return cmp.Or(name, field)
}

// isPublic ignores the mark on a credential, because the reads of a public value are not audited.
func (s *secret) isPublic(field string) bool {
	_, rotated := s.rotated[field]
	return s.notes.Fields[field].Public && !rotated && !isCredential(field, bytesOf(s.fields[field]))
}

func isCredential(name string, value []byte) bool {
	return len(credential.Find(map[string][]byte{name: value})) > 0
}

// people returns the names of the persons with some logins.
func (r *reader) people(logins ...string) (environments.People, error) {
	all := environments.People{}
	for _, login := range logins {
		m, name := r.table.Find(mounts.AuthPrefix + login)
		if all[login] != "" || m == nil || name == "" || m.Manifest.Login.Users != manifest.People && !strings.Contains(name, "@") {
			continue
		}
		entity, err := r.c.People.ByAlias(m.Accessor, name)
		if err != nil {
			return nil, err
		}
		all[login] = cmp.Or(entity.Metadata["name"], name)
	}
	return all, nil
}
