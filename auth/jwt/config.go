package jwt

import (
	"context"
	"net/netip"
	"net/url"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
)

// config says where public keys come from. It serves as record, as request and as answer, because it holds no
// secret.
type config struct {
	JWKSURL     string         `json:"jwks_url" doc:"address of a JSON Web Key Set; https, or http on this machine"`
	JWKSCA      string         `json:"jwks_ca_pem" doc:"certificate authorities for jwks_url, in PEM; the default are the system's"`
	PublicKeys  engine.Strings `json:"jwt_validation_pubkeys" doc:"public keys or certificates in PEM, instead of jwks_url"`
	Issuer      string         `json:"bound_issuer" doc:"the issuer that tokens must name"`
	DefaultRole string         `json:"default_role" doc:"role of a login that names none"`
	Algorithms  engine.Strings `json:"jwt_supported_algs" doc:"algorithms that tokens may be signed with; the default is all that are supported"`
	// InState is for logins with a browser in namespaces, and there are none of either. Clients compare it with what they have sent.
	InState *engine.Bool `json:"namespace_in_state,omitempty" doc:"shown as it was sent, without effect; true unless said otherwise"`
}

var configPath = engine.Path{"config"}

type configRequest struct {
	config
	SkipTrial engine.Bool `json:"skip_jwks_validation" doc:"do not test now whether jwks_url has usable keys"`
	_         struct{}    `refuse:"oidc_discovery_url" why:"set jwks_url to the jwks_uri that discovery names"`
	_         struct{}    `refuse:"jwks_pairs" why:"set jwks_url, and mount the method again for another one"`
}

func readConfig(c *engine.Call, _ *struct{}) (*config, error) {
	out := &config{}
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
	if err := f.check(); err != nil {
		return nil, err
	}
	if f.DefaultRole != "" {
		var err error
		if f.DefaultRole, err = auth.FoldName("role", f.DefaultRole); err != nil {
			return nil, err
		}
	}
	if f.JWKSURL != "" && !bool(q.SkipTrial) {
		source, err := b.sources.open(f.JWKSURL, f.JWKSCA)
		if err != nil {
			return nil, err
		}
		c.Before(func(context.Context) error { return source.try() })
	}
	return nil, engine.PutJSON(c, configPath, f)
}

func (f *config) check() error {
	invalid := func(why string) error { return &engine.InvalidError{Why: why} }
	if (f.JWKSURL == "") == (len(f.PublicKeys) == 0) {
		return invalid("exactly one of jwks_url and jwt_validation_pubkeys must be set")
	}
	if len(f.PublicKeys) > maxKeys {
		return invalid("the field \"jwt_validation_pubkeys\" has more than 100 keys")
	}
	if _, err := f.staticKeys(); err != nil {
		return invalid("an element of the field \"jwt_validation_pubkeys\" " + errKey.Error() + ": RSA from 2048 bits, P-256, P-384, P-521 or Ed25519, in PEM")
	}
	if f.JWKSURL != "" {
		if why := badURL(f.JWKSURL); why != "" {
			return invalid("the field \"jwks_url\" " + why)
		}
		if _, err := newClient(f.JWKSCA); err != nil {
			return invalid("the field \"jwks_ca_pem\" holds no certificate")
		}
	}
	for _, name := range f.Algorithms {
		if _, ok := algorithms[properName(name)]; !ok {
			return invalid("the field \"jwt_supported_algs\" has an element that is none of RS, PS, ES with 256, 384, 512, and EdDSA")
		}
	}
	return nil
}

// badURL returns what is wrong with the address of a key set, or "". Whoever can change what is fetched there
// can log in as anybody.
func badURL(text string) string {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Host == "" || len(text) > 2048:
		return "is no address"
	case u.User != nil:
		return "must not hold a password"
	case u.Scheme == "https":
		return ""
	case u.Scheme != "http":
		return "must start with https://"
	}
	if a, err := netip.ParseAddr(u.Hostname()); u.Hostname() == "localhost" || err == nil && a.IsLoopback() {
		return ""
	}
	return "must start with https:// unless it is on this machine"
}

func (f *config) staticKeys() ([]publicKey, error) {
	keys := make([]publicKey, 0, len(f.PublicKeys))
	for _, text := range f.PublicKeys {
		key, err := parsePEM(text)
		if err != nil {
			return nil, err
		}
		keys = append(keys, publicKey{key: key})
	}
	return keys, nil
}

// proves tells whether one of the configured keys signed the token. It waits only if they have to be fetched.
func (b *Backend) proves(c *engine.Call, f *config, t *jws) (bool, error) {
	if f.JWKSURL == "" {
		keys, err := f.staticKeys()
		return err == nil && t.verifies(keys), err
	}
	source, err := b.sources.open(f.JWKSURL, f.JWKSCA)
	if err != nil {
		return false, err
	}
	keys := source.fresh(t.kid)
	if proven := t.verifies(keys); proven || len(keys) > 0 && t.kid != "" {
		return proven, nil
	}
	return engine.Work(c, proof{f.JWKSURL, f.JWKSCA, t}, b.fetchAndProve)
}

// A proof is a question: did a key at this address sign the token?
type proof struct {
	url, ca string
	token   *jws
}

func (b *Backend) fetchAndProve(ctx context.Context, p proof) (bool, error) {
	source, err := b.sources.open(p.url, p.ca)
	if err != nil {
		return false, err
	}
	keys, err := source.find(ctx, p.token.kid, false)
	if err != nil || p.token.verifies(keys) {
		return err == nil, err
	}
	if p.token.kid != "" {
		return false, nil // find has fetched the keys already if it did not know the name
	}
	if keys, err = source.find(ctx, "", true); err != nil {
		return false, err
	}
	return p.token.verifies(keys), nil
}
