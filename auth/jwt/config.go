package jwt

import (
	"cmp"
	"context"
	"slices"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/plugin/fieldmask"
)

// settings configure the source of public keys, and the OIDC client for user logins.
type settings struct {
	JWKSURL     string         `json:"jwks_url" doc:"address of a JSON Web Key Set; https, or http on this machine"`
	JWKSCA      string         `json:"jwks_ca_pem" limit:"1MiB" doc:"certificate authorities for jwks_url, in PEM; the default are the system's"`
	PublicKeys  engine.Strings `json:"jwt_validation_pubkeys" limit:"1MiB" doc:"public keys or certificates in PEM, instead of jwks_url"`
	Issuer      string         `json:"bound_issuer" doc:"the issuer that tokens must name"`
	DefaultRole string         `json:"default_role" doc:"role for a login that names none"`
	Algorithms  engine.Strings `json:"jwt_supported_algs" doc:"algorithms that tokens may be signed with; the default is all that are supported"`
	// InState concerns namespaces, which Conclave lacks. It is stored because clients compare it with what they sent.
	InState *engine.Bool `json:"namespace_in_state,omitempty" doc:"stored and returned, but ignored; the default is true"`

	Discovery     string         `json:"oidc_discovery_url,omitempty" doc:"URL of an issuer with OIDC discovery, instead of jwks_url"`
	DiscoveryCA   string         `json:"oidc_discovery_ca_pem,omitempty" limit:"1MiB" doc:"certificate authorities for that issuer, in PEM; the default are the system's"`
	ClientID      string         `json:"oidc_client_id,omitempty" doc:"the OIDC client ID at that issuer"`
	ResponseMode  string         `json:"oidc_response_mode,omitempty" doc:"how the browser returns the code: query, which is the default, or form_post"`
	ResponseTypes engine.Strings `json:"oidc_response_types,omitempty" doc:"only code is supported"`
}

// config is the record. A write without a field mask replaces all of it.
type config struct {
	settings
	ClientSecret engine.Secret  `json:"oidc_client_secret,omitempty" secret:"true" doc:"the secret of that client; a public client has none"`
	Provider     providerConfig `json:"provider_config,omitzero" secret:"true" doc:"how to fetch groups from Entra ID or Google, as a JSON object"`
}

var configPath = engine.Path{"config"}

type configRequest struct {
	config
	fieldmask.Mask
	SkipTrial engine.Bool `json:"skip_jwks_validation" doc:"do not test now whether jwks_url or oidc_discovery_url has usable keys"`
	_         struct{}    `refuse:"jwks_pairs" why:"set jwks_url, and mount the method again for another one"`
}

// configured returns the configuration for a login.
func configured(tx engine.Tx) (*config, error) {
	f := &config{}
	found, err := engine.GetJSON(tx, configPath, f)
	if err == nil && !found {
		err = engine.Invalid("the auth method is not configured yet")
	}
	return f, err
}

// role finds the role that a login names, or else the default; nil: there is none.
func (f *config) role(tx engine.Tx, wanted engine.Text) (name string, r *role, _ error) {
	if name = cmp.Or(string(wanted), f.DefaultRole); name == "" {
		return "", nil, engine.Invalid("missing role")
	}
	return roles.Find(tx, name)
}

// configResponse is config without its secrets.
type configResponse struct {
	settings
	Provider providerSettings `json:"provider_config,omitzero" doc:"how groups are fetched from Entra ID or Google"`
}

func readConfig(c *engine.Call, _ *struct{}) (*configResponse, error) {
	out := &configResponse{}
	found, err := engine.GetJSON(c, configPath, out)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, &engine.NotFoundError{What: "configuration"}
	}
	if out.InState == nil {
		out.InState = new(engine.Bool(true))
	}
	return out, nil
}

func (b *Backend) writeConfig(c *engine.Call, q *configRequest) (*struct{}, error) {
	f := q.config
	old, err := fieldmask.Apply(c, configPath, q.Mask, &f, "skip_jwks_validation")
	if err != nil {
		return nil, err
	}
	if q.Keeps("oidc_client_secret") && f.ClientSecret != "" {
		if f.ClientID == "" {
			f.ClientSecret = ""
		} else if f.discovery() != old.discovery() {
			return nil, engine.Invalid("the stored client secret would go to another provider: send oidc_client_secret again")
		}
	}
	f.ClientSecret = engine.Secret(textfile.Line(string(f.ClientSecret)))
	if err := f.check(); err != nil {
		return nil, err
	}
	if f.DefaultRole != "" {
		if f.DefaultRole, err = auth.FoldName("role", f.DefaultRole); err != nil {
			return nil, err
		}
	}
	if address, urlField, caField := f.source(); address != "" && !bool(q.SkipTrial) {
		c.Before(func(context.Context) error { return b.verifier.Try(f.trust(), urlField, caField) })
	}
	return nil, engine.PutJSON(c, configPath, f)
}

// source returns the URL that keys are fetched from, and the names of the fields for it and its CA.
func (f *config) source() (address, urlField, caField string) {
	if f.Discovery != "" {
		return f.Discovery, "oidc_discovery_url", "oidc_discovery_ca_pem"
	}
	return f.JWKSURL, "jwks_url", "jwks_ca_pem"
}

func (f *config) check() error {
	address, urlField, caField := f.source()
	switch {
	case (address == "") == (len(f.PublicKeys) == 0), f.Discovery != "" && f.JWKSURL != "":
		return engine.Invalid("exactly one of oidc_discovery_url, jwks_url and jwt_validation_pubkeys must be set")
	case f.ClientID != "" && f.Discovery == "", f.ClientSecret != "" && f.ClientID == "":
		return engine.Invalid("oidc_client_secret needs oidc_client_id, and that needs oidc_discovery_url")
	case len(f.ClientID) > 1024 || len(f.ClientSecret) > 4096:
		return engine.Invalid("oidc_client_id has at most 1024 bytes, and oidc_client_secret 4096")
	case !slices.Contains([]string{"", "query", formPost}, f.ResponseMode):
		return engine.Invalid("oidc_response_mode must be query or form_post")
	case slices.ContainsFunc(f.ResponseTypes, func(t string) bool { return t != "code" }):
		return engine.Invalid("oidc_response_types must be code, because the implicit flow is not supported: omit it")
	}
	if f.Provider.Name == providerGoogle {
		if _, err := f.Provider.serviceAccount(); err != nil {
			return err
		}
	}
	if len(f.PublicKeys) > jose.MaxKeys {
		return engine.Invalid("the field \"jwt_validation_pubkeys\" has more than 100 keys")
	}
	if _, err := jose.ParseKeys(f.PublicKeys); err != nil {
		return engine.Invalid("%s", "an element of the field \"jwt_validation_pubkeys\" "+err.Error())
	}
	if address != "" {
		if why := jose.BadURL(address); why != "" {
			return engine.Invalid("the field %q %s", urlField, why)
		}
		if _, err := jose.TLS(f.trust().CA); err != nil {
			return engine.Invalid("the field %q holds no certificate", caField)
		}
	}
	for _, name := range f.Algorithms {
		if !jose.Supported(name) {
			return engine.Invalid("the field \"jwt_supported_algs\" has an element that is none of RS, PS, ES with 256, 384, 512, and EdDSA")
		}
	}
	return nil
}

func (f *config) discovery() discovery { return discovery{f.Discovery, f.DiscoveryCA} }

func (f *config) trust() jose.Trust {
	if f.Discovery != "" {
		return jose.Trust{Discovery: f.Discovery, CA: f.DiscoveryCA, Algorithms: f.Algorithms}
	}
	return jose.Trust{Keys: f.PublicKeys, JWKS: f.JWKSURL, CA: f.JWKSCA, Algorithms: f.Algorithms}
}
