// Package gcp is the auth method for Google Cloud service accounts and instances.
//
// Its records, relative to the mount:
//
//	config      where Google publishes keys
//	role/NAME   who may log in, and what they get
//
// The nodes have no Google credentials. So a role can bind only a token's claims; other bindings are rejected when the role is
// written.
//
// Invariant: a self-signed token proves only the service account's email address. Only a token that Google signed can name an
// instance.
//
// Start reading at login.
package gcp

import (
	"cmp"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/fieldmask"
)

// Backend is the auth method. Its only state is cached public keys. Create one with New.
type Backend struct {
	now func() time.Time
	// Separate caches: unauthenticated clients can name any number of accounts, which must not evict Google's own keys.
	google, accounts *jose.Verifier
}

var _ engine.Renewer = &Backend{}

// New returns the method. now is a wall clock; in a node, tokens are checked by engine.Call.Wall instead.
func New(now func() time.Time) *Backend { return &Backend{now, jose.New(now), jose.New(now)} }

// Type implements engine.Backend.
func (*Backend) Type() string { return "gcp" }

// AccountDirs implements engine.AccountKeeper.
func (*Backend) AccountDirs() []engine.AccountDir { return platform.AccountDirs() }

// Summary implements engine.Backend.
func (*Backend) Summary() string { return "log in as a service account or an instance of Google Cloud" }

// Routes implements engine.Backend. There are no options.
func (b *Backend) Routes(map[string]string) ([]engine.Route, error) {
	return append([]engine.Route{
		engine.NewRoute(platform.LoginRoute("Log in with the token of a service account or an instance"), b.login),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "config", Summary: "Read where Google's keys come from"}, platform.ShowConfig[config]),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "config", Writes: true, Summary: "Write where Google's keys come from"}, writeConfig),
		roles.ListAt("roles"),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "role/{name}/service-accounts", Writes: true,
			Summary: "Add accounts to a role, or remove some"}, editAccounts),
	}, roles.Routes(
		engine.OnRead(roles, "Read a role", showRole),
		engine.OnWrite(roles, "Create a role, or update the given fields", updateRole),
		platform.RemoveRole(roles))...), nil
}

// Commands implements engine.Commander.
func (*Backend) Commands() []engine.Command {
	rows := engine.RecordCommands("role", "role", "web --type gce --bound-projects shop-prod --token-policies shop", "type", "bound_projects", "token_policies")
	rows[2].Flags = []string{"type", "bound_service_accounts", "bound_projects", "bound_zones", "bound_regions", "token_policies", "token_ttl", "token_max_ttl"}
	return rows
}

// config is both the stored record and the response. Without one, a mount uses Google's endpoints.
type config struct {
	Endpoints engine.Map `json:"custom_endpoint,omitempty" doc:"api: the address to use instead of https://www.googleapis.com; other keys are ignored"`
}

type configRequest struct {
	config
	fieldmask.Mask
	_ struct{} `refuse:"credentials" why:"the nodes need no credentials for Google; leave it out"`
}

func writeConfig(c *engine.Call, q *configRequest) (*struct{}, error) {
	f := q.config
	if _, err := fieldmask.Apply(c, platform.ConfigPath, q.Mask, &f); err != nil {
		return nil, err
	}
	if err := auth.Metadata(f.Endpoints).Check(); err != nil {
		return nil, err
	}
	if err := platform.CheckURL("custom_endpoint", f.Endpoints["api"]); err != nil {
		return nil, err
	}
	return nil, engine.PutJSON(c, platform.ConfigPath, f)
}

// trust returns the keys at a path of Google's API.
func (f *config) trust(path string) jose.Trust {
	return jose.Trust{JWKS: strings.TrimRight(cmp.Or(f.Endpoints["api"], "https://www.googleapis.com"), "/") + path, Algorithms: []string{"RS256"}}
}
