// Package cutover lets a migrated userpass or AppRole mount verify unknown credentials at the Vault that it came from, for a
// limited time. The methods decide what to store; nothing that the source says grants a permission. A transit mount forwards the
// operations on keys that have stayed there (forward.go).
//
// Its records, relative to the mount:
//
//	cutover/source    the source and the end of the period
//	retired/KIND/...  tombstones: what must never be taken from the source again
//
// Start reading at Routes, then source.go.
package cutover

import (
	"cmp"
	"path"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

const (
	maxPeriod     = 30 * 24 * time.Hour
	maxFieldBytes = 1024
)

var sourcePath = engine.Path{"cutover", "source"}

// A Source is the record of a mount's cut-over.
type Source struct {
	Address   string        `json:"address"`
	CA        string        `json:"ca_cert,omitempty"`
	Namespace string        `json:"namespace,omitempty"`
	Mount     string        `json:"mount"`
	ClusterID string        `json:"cluster_id,omitempty"`
	Token     engine.Secret `json:"token,omitempty"`
	Accessor  string        `json:"token_accessor,omitempty"`
	Until     time.Time     `json:"until"` // log time
	// KeepLimited leaves secret IDs with a use limit valid at the source.
	KeepLimited bool `json:"keep_limited,omitempty"`
	// Issuers chose the source, so they count as the issuers of each credential that comes from it.
	Issuers issued.Chain `json:"issuers,omitempty"`
}

// Active returns the source of the mount's cut-over, or nil if there is none now.
func Active(c *engine.Call) (*Source, error) {
	s := &Source{}
	if found, err := engine.GetJSON(c, sourcePath, s); err != nil || !found {
		return nil, err
	}
	if active, err := s.active(c); err != nil || !active {
		return nil, err
	}
	return s, nil
}

// URL returns the URL of a secrets engine's mount at the source.
func (s *Source) URL() string { return s.Address + path.Join("/v1", s.Namespace, s.Mount) + "/" }

func (s *Source) active(c *engine.Call) (bool, error) {
	if !c.Now().Before(s.Until) {
		return false, nil
	}
	c.Timely()
	revoked, err := issued.Revoked(c, s.Issuers)
	return !revoked, err
}

// A Method describes an auth method or an engine to Routes.
type Method struct {
	// Dir is both the directory and the route of its users or roles.
	Dir string
	// Setters are the routes below Dir/NAME that set a credential.
	Setters []string
	// NeedsToken means that it queries the source with a token.
	NeedsToken bool
	// Forwards means that it is a secrets engine that uses Source.Forward. It has neither Dir nor Setters.
	Forwards bool
}

// Routes returns the routes that start, show and end a cut-over.
func (m Method) Routes() []engine.Route {
	does := "Verify unknown credentials at"
	if m.Forwards {
		does = "Forward operations on reserved keys to"
	}
	return []engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "cutover", Sudo: true, Summary: "Read the cut-over, without its token"}, read),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "cutover", Sudo: true, Writes: true,
			Summary: does + " the server that the mount was migrated from, for a limited time"}, m.write),
		engine.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "cutover", Sudo: true, Writes: true, Summary: "End the cut-over"},
			func(c *engine.Call, _ *struct{}) (*struct{}, error) { return nil, c.DeleteRecord(sourcePath) }),
	}
}

type response struct {
	Address     string    `json:"address"`
	CA          string    `json:"ca_cert"`
	Namespace   string    `json:"namespace"`
	Mount       string    `json:"mount"`
	Accessor    string    `json:"token_accessor" doc:"accessor of the token at the source, by which it can be revoked"`
	KeepLimited bool      `json:"keep_limited"`
	Until       time.Time `json:"until" doc:"when the period expires"`
	Active      bool      `json:"active" doc:"false: the period has expired, or was revoked with the identity that started it"`
}

func read(c *engine.Call, _ *struct{}) (*response, error) {
	s := &Source{}
	found, err := engine.GetJSON(c, sourcePath, s)
	if err != nil || !found {
		return nil, cmp.Or[error](err, &engine.NotFoundError{What: "cut-over"})
	}
	active, err := s.active(c)
	if err != nil {
		return nil, err
	}
	return &response{s.Address, s.CA, s.Namespace, s.Mount, s.Accessor, s.KeepLimited, s.Until.UTC(), active}, nil
}

type request struct {
	Address     engine.Text     `json:"address" doc:"URL at which the nodes reach the source"`
	CA          engine.Text     `json:"ca_cert" limit:"1MiB" doc:"CA of the source's certificate, in PEM; the default is the system's"`
	Namespace   engine.Text     `json:"namespace" doc:"namespace at the source"`
	Mount       engine.Text     `json:"mount" doc:"path of the mount at the source, without auth/; the default is the path of this mount"`
	Token       engine.Text     `json:"token" secret:"true" doc:"not for userpass: a token of the source, for its secret ids or transit keys"`
	TTL         engine.Duration `json:"ttl" doc:"length of the period; 30 days at most"`
	KeepLimited engine.Bool     `json:"keep_limited" doc:"AppRole only: leave moved secret ids with a use limit valid at the source too"`
}

// write replaces the whole record, so that a stored token is never sent to a new address.
func (m Method) write(c *engine.Call, q *request) (*struct{}, error) {
	s, err := m.parse(c.Mount, q)
	if err != nil {
		return nil, err
	}
	found, err := engine.Ask(c, *s, identify)
	if err != nil {
		return nil, err
	}
	c.Timely()
	s.ClusterID, s.Accessor, s.Until = found.clusterID, found.accessor, c.Now().Add(time.Duration(q.TTL))
	if s.Issuers, err = issued.By(c, issued.Service); err != nil {
		return nil, err
	}
	return nil, engine.PutJSON(c, sourcePath, s)
}

func (m Method) parse(here engine.Mount, q *request) (*Source, error) {
	s := &Source{Address: strings.TrimRight(string(q.Address), "/"), CA: string(q.CA), Namespace: strings.Trim(string(q.Namespace), "/"),
		Mount: strings.Trim(cmp.Or(string(q.Mount), strings.TrimPrefix(here.Path, "auth/")), "/"),
		Token: engine.Secret(strings.TrimSpace(string(q.Token))), KeepLimited: bool(q.KeepLimited)}
	switch {
	case s.Address == "":
		return nil, platform.Invalid(`the field "address" is required: the URL of the source`)
	case q.TTL <= 0 || time.Duration(q.TTL) > maxPeriod:
		return nil, platform.Invalid(`the field "ttl" is required, and must be 30 days at most`)
	case m.NeedsToken && s.Token == "":
		return nil, platform.Invalid(`the field "token" is required: 'conclave setup migrate cutover start' creates one`)
	case !m.NeedsToken && s.Token != "", s.KeepLimited && (!m.NeedsToken || m.Forwards):
		return nil, platform.Invalid(`the field "keep_limited" is only for AppRole, and "token" is not for userpass: omit them`)
	case len(s.Token) > maxFieldBytes || len(s.CA) > 1<<18:
		return nil, platform.Invalid(`the field "token" has at most 1024 bytes, and "ca_cert" 256 KiB`)
	case !isPath(s.Mount) || s.Namespace != "" && !isPath(s.Namespace):
		return nil, platform.Invalid(`the fields "mount" and "namespace" must be paths of at most 1024 bytes, such as team/approle`)
	}
	if err := platform.CheckURL("address", s.Address); err != nil {
		return s, err
	}
	return s, platform.CheckCA("ca_cert", s.CA)
}

func isPath(text string) bool {
	_, err := engine.ParsePath(text, 0)
	return err == nil && len(text) <= maxFieldBytes
}

// Shortcut declares that starting a cut-over needs the permission to set the credential of each user or role, because whoever
// chooses the source can log in as them.
func (m Method) Shortcut() manifest.Shortcut {
	s := manifest.Shortcut{Routes: []string{"write cutover"}, Scope: manifest.Granted}
	for _, below := range m.Setters {
		s.Operations = append(s.Operations, manifest.Operation{Verb: engine.VerbWrite, Path: m.Dir + "/+" + below, Forwards: true})
	}
	return s
}
