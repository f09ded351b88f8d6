// Package cert is the auth method for TLS client certificates.
//
// Its records, relative to the mount:
//
//	config       whether templates of policies may use what certificates say, and whether renewals need a certificate
//	certs/NAME   a role: an authority or one certificate, what it must say, and what its bearer gets
//	crls/NAME    the serial numbers that are revoked
//	issuers      the names that a listener sends when it asks for a certificate
//	chains/HASH  the certificates of a login, for its renewals; the record expires with them
//
// The listener only verifies that the caller has the private key. Everything else is checked here, at each login and renewal.
//
// Start reading at login, then role.accepts.
package cert

import (
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// Backend is the auth method. It has no state. Make one with New.
type Backend struct{ now func() time.Time }

var _ engine.Renewer = Backend{}

// New returns the method. now is a wall clock, because the times in a certificate are not log time.
func New(now func() time.Time) Backend { return Backend{now} }

// Type implements engine.Backend.
func (Backend) Type() string { return "cert" }

// AccountDirs implements engine.AccountKeeper.
func (Backend) AccountDirs() []engine.AccountDir {
	return []engine.AccountDir{{Dir: roles.Dir, Noun: "role"}}
}

// Summary implements engine.Backend.
func (Backend) Summary() string { return "machines log in with a client certificate" }

// Routes implements engine.Backend. There are no options.
func (b Backend) Routes(map[string]string) ([]engine.Route, error) {
	return slices.Concat([]engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "login", Writes: true, Open: true, Parallel: true,
			Summary: "Log in with the certificate of the connection"}, b.login),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "config", Summary: "Read the settings of all roles"}, readConfig),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "config", Writes: true, Summary: "Change the settings of all roles"}, writeConfig),
	}, roles.Routes(
		engine.OnRead(roles, "Read a role", showRole),
		engine.OnWrite(roles, "Trust a CA or one certificate, or update the given fields", updateRole),
		engine.OnDelete(roles, "Remove a role", deleteRole),
	), crls.Routes(
		engine.OnRead(crls, "Read the serial numbers in a revocation list", showCRL),
		engine.OnWrite(crls, "Write a certificate revocation list (CRL)", updateCRL))), nil
}

// Commands implements engine.Commander.
func (Backend) Commands() []engine.Command {
	all := slices.Concat(
		engine.RecordCommands("role", "certs", "web --certificate @ca.pem --allowed-dns-sans '*.web.example.com' --token-policies web", "token_policies"),
		engine.RecordCommands("crl", "crls", "machines --crl @crl.pem"))
	all[slices.IndexFunc(all, func(c engine.Command) bool { return c.Name == "role write" })].Flags = []string{"certificate",
		"allowed_common_names", "allowed_dns_sans", "allowed_email_sans", "allowed_uri_sans", "allowed_organizational_units",
		"required_extensions", "token_policies", "token_ttl", "token_max_ttl", "token_bound_cidrs"}
	return all
}

type config struct {
	Vouch   engine.Bool `json:"enable_identity_alias_metadata"`
	Unbound engine.Bool `json:"disable_binding"`
	// Bound means that disable_binding=false was written. Earlier releases had no binding, so it is not the default.
	Bound bool `json:"bound,omitempty"`
}

type configResponse struct {
	Vouch   engine.Bool `json:"enable_identity_alias_metadata"`
	Unbound engine.Bool `json:"disable_binding"`
	Bound   bool        `json:"binding_enforced" doc:"renewals need a client certificate, because disable_binding=false was written"`
}

type configRequest struct {
	Vouch   *engine.Bool `json:"enable_identity_alias_metadata" doc:"let templates of policies use the metadata of a certificate"`
	Unbound *engine.Bool `json:"disable_binding" doc:"if written as false, a renewal's connection must present a valid certificate with the login's name"`
	_       struct{}     `accept:"ocsp_cache_size,role_cache_size,enable_metadata_on_failures,binding_enforced"`
}

var configPath = engine.Path{"config"}

func stored(tx engine.Tx) (*config, error) {
	f := &config{}
	_, err := engine.GetJSON(tx, configPath, f)
	return f, err
}

func readConfig(c *engine.Call, _ *struct{}) (*configResponse, error) {
	f, err := stored(c)
	return (*configResponse)(f), err
}

func writeConfig(c *engine.Call, q *configRequest) (*struct{}, error) {
	f, err := stored(c)
	if err != nil {
		return nil, err
	}
	engine.Set(&f.Vouch, q.Vouch)
	if q.Unbound != nil {
		f.Unbound, f.Bound = *q.Unbound, !bool(*q.Unbound)
	}
	return nil, engine.PutJSON(c, configPath, f)
}

// maxRecords bounds the roles of a mount, and its revocation lists, because a login may read them all.
const maxRecords = 256

// checkCapacity rejects a new record if there are already maxRecords.
func checkCapacity[R any](tx engine.Tx, records engine.Records[R]) error {
	names, err := engine.RecordNames(tx, engine.Path{records.Dir})
	if err == nil && len(names) >= maxRecords {
		err = engine.Invalid("%s", "a mount has at most 256 "+records.What+"s: trust a CA instead of its certificates, or add another mount")
	}
	return err
}

// each calls visit for all records, in the order of their names, until it returns false.
func each[R any](tx engine.Tx, records engine.Records[R], visit func(name string, r *R) bool) error {
	for name, err := range engine.RecordsIn(tx, engine.Path{records.Dir}) {
		if err != nil {
			return err
		}
		if r, err := records.Get(tx, name); err != nil || r != nil && !visit(name, r) {
			return err
		}
	}
	return nil
}
