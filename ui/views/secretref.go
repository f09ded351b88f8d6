package views

import (
	"net/http"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/cli/show"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/ui"
)

// A secretRef is a secret or a folder in a KV version 2 mount.
type secretRef struct {
	Mount string // ends in a slash
	Path  string // for a folder, empty or ending in a slash
}

// secretRefOf parses the {path...} variable of a page.
func secretRefOf(v *ui.Visit) (secretRef, error) {
	m, rest, err := v.MountOf(v.Part("path"))
	if err == nil && !m.Versioned() {
		err = &ui.Problem{Status: http.StatusNotFound, Title: "This mount does not keep versions of secrets", Link: v.LinkTo(m), Label: "Open the mount"}
	}
	return secretRef{m.Path, rest}, err
}

// Full returns the path including the mount, as used in URLs.
func (p secretRef) Full() string { return p.Mount + p.Path }

// At returns the API path under a route such as data.
func (p secretRef) At(route string) string { return p.Mount + route + "/" + p.Path }

// IsFolder reports whether p is a folder.
func (p secretRef) IsFolder() bool { return p.Path == "" || strings.HasSuffix(p.Path, "/") }

// Join returns the entry with this name in the folder p.
func (p secretRef) Join(name string) secretRef { return secretRef{p.Mount, p.Path + name} }

// Name returns the last segment of the path. A folder's name ends in a slash.
func (p secretRef) Name() string {
	if p.Path == "" {
		return p.Mount
	}
	return p.Path[strings.LastIndexByte(p.Path[:len(p.Path)-1], '/')+1:]
}

// Bare returns Name without a trailing slash.
func (p secretRef) Bare() string { return strings.TrimSuffix(p.Name(), "/") }

// Above returns the parent folders, starting at the mount.
func (p secretRef) Above() (folders []secretRef) {
	for i := range len(p.Path) {
		if i == 0 || p.Path[i-1] == '/' {
			folders = append(folders, secretRef{p.Mount, p.Path[:i]})
		}
	}
	return folders
}

// Project returns the project that would have p.
func (p secretRef) Project() string {
	name, _, _ := strings.Cut(p.Path, "/")
	return name
}

// fields are the values of a secret.
type fields = map[string]*conclavev1.Field

// read reads a version, or the current one for 0.
func (p secretRef) read(v *ui.Visit, version uint64) (*conclavev1.Secret, error) {
	answer, err := ui.Ask[*conclavev1.GetSecretResponse](v, &conclavev1.GetSecretRequest{Mount: p.Mount, Path: p.Path, Version: version})
	return answer.GetSecret(), err
}

// readOrNone is like read, but returns no fields for a missing secret or a deleted version.
func (p secretRef) readOrNone(v *ui.Visit, version uint64) (fields, error) {
	if version == 0 {
		return nil, nil
	}
	secret, err := p.read(v, version)
	if ui.Is(err, conclavev1.Reason_REASON_VERSION_DELETED) || ui.Is(err, conclavev1.Reason_REASON_VERSION_DESTROYED) {
		return nil, nil
	}
	return secret.GetData(), err
}

// write stores a new version with check-and-set: over must be the current version, or 0 if there is none.
func (p secretRef) write(v *ui.Visit, over uint64, data fields) (version uint64, err error) {
	answer, err := p.put(v, over, data)
	v.Warn(answer.GetWarnings()...)
	return answer.GetVersion().GetVersion(), err
}

// put is write without showing the warnings.
func (p secretRef) put(v *ui.Visit, over uint64, data fields) (*conclavev1.PutSecretResponse, error) {
	put := &conclavev1.PutSecretRequest{Mount: p.Mount, Path: p.Path, Data: data, Cas: &over}
	content, err := proto.MarshalOptions{Deterministic: true}.Marshal(put)
	if err != nil {
		return nil, ui.Invalid("A name or a value is not valid UTF-8.")
	}
	put.Write = &conclavev1.WriteOptions{IdempotencyKey: v.OnceKey(string(content))}
	return ui.Ask[*conclavev1.PutSecretResponse](v, put)
}

func size(bytes int) string { return show.Size(int64(bytes)) }
