package sys

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// maxHeaders limits the audited headers, because each audit record has them.
const maxHeaders = 32

// headerNames matches valid HTTP header names.
var headerNames = lazyregexp.New("^[A-Za-z0-9!#$%&'*+.^_`|~-]{1,100}$")

// credentials are the headers that authenticate a client. The audit log never records them unhashed.
var credentials = []string{"authorization", "cookie", "proxy-authorization", "x-vault-token"}

type headerName struct {
	Name string `path:"name" doc:"the header"`
}

type writeHeader struct {
	headerName
	Hashed engine.Bool `json:"hmac" doc:"show a keyed hash of its values, and not the values"`
}

type headerData struct {
	Hashed bool `json:"hmac"`
}

type allHeaders struct {
	Headers map[string]headerData `json:"headers"`
}

// headerRoutes configure which HTTP headers the audit log records.
func headerRoutes() []engine.Route {
	const all, one = "config/auditing/request-headers", "config/auditing/request-headers/{name}"
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: all, Sudo: true, Form: engine.AtTop,
			Summary: "List the request headers that the audit log records."},
			listHeaders),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one, Sudo: true, Summary: "Read how the audit log records a header."}, readHeader),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one, Writes: true, Together: mountTableLock, Sudo: true,
			Summary: "Record a header of each HTTP request in the audit log."}, putHeader),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: one, Writes: true, Together: mountTableLock, Sudo: true,
			Summary: "Stop recording a header in the audit log."}, dropHeader),
	}
}

func listHeaders(c *core.Call, _ *struct{}) (*allHeaders, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	out := &allHeaders{map[string]headerData{}}
	if system, _ := table.Find(mounts.SystemPath); system != nil {
		for _, h := range system.Headers {
			out.Headers[h.Name] = headerData{h.Hashed}
		}
	}
	return out, nil
}

// oneHeader has one entry, under the name as the client wrote it.
type oneHeader map[string]headerData

func readHeader(c *core.Call, r *headerName) (*oneHeader, error) {
	all, err := listHeaders(c, nil)
	if err != nil {
		return nil, err
	}
	h, known := all.Headers[strings.ToLower(r.Name)]
	if !known {
		return nil, &engine.InvalidError{Why: "Could not find header in config"} // clients match this text
	}
	return &oneHeader{r.Name: h}, nil
}

func putHeader(c *core.Call, r *writeHeader) (*none, error) {
	name := strings.ToLower(r.Name)
	switch {
	case !headerNames.MatchString(name):
		return nil, engine.Invalid("the name of a header has up to 100 letters, digits and dashes")
	case !bool(r.Hashed) && slices.Contains(credentials, name):
		return nil, engine.Invalid("%s has credentials, which the audit log does not show: set hmac=true", r.Name)
	}
	return nil, changeHeaders(c, name, &storev1.AuditedHeader{Name: name, Hashed: bool(r.Hashed)})
}

func dropHeader(c *core.Call, r *headerName) (*none, error) {
	return nil, changeHeaders(c, strings.ToLower(r.Name), nil)
}

// changeHeaders replaces the setting of the named header, or removes it if to is nil.
func changeHeaders(c *core.Call, name string, to *storev1.AuditedHeader) error {
	return c.Mounts.Change(mounts.SystemPath, func(row *storev1.Mount) error {
		row.AuditedHeaders = slices.DeleteFunc(row.AuditedHeaders, func(h *storev1.AuditedHeader) bool { return h.Name == name })
		if to == nil {
			return nil
		}
		if len(row.AuditedHeaders) >= maxHeaders {
			return engine.Invalid("the audit log shows %d headers, which is the limit", maxHeaders)
		}
		row.AuditedHeaders = append(row.AuditedHeaders, to)
		return nil
	})
}
