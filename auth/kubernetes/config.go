package kubernetes

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/fieldmask"
)

// settings are the readable part of the config.
type settings struct {
	Host        string         `json:"kubernetes_host" doc:"address of the API server; https, or http on this machine"`
	CA          string         `json:"kubernetes_ca_cert" limit:"1MiB" doc:"CA certificate of the API server, in PEM; the default is that of the node's own pod, or the system roots"`
	Keys        engine.Strings `json:"pem_keys" limit:"1MiB" doc:"public keys or certificates in PEM, of which one must have signed each token"`
	Issuer      string         `json:"issuer" doc:"the issuer that tokens must name, offline or with disable_iss_validation=false"`
	AnyIssuer   *engine.Bool   `json:"disable_iss_validation" doc:"let the API server validate the issuer; the default is true"`
	NoLocal     engine.Bool    `json:"disable_local_ca_jwt" doc:"use neither the CA certificate nor the token of the node's own pod"`
	Annotations engine.Bool    `json:"use_annotations_as_alias_metadata" doc:"take metadata from the account's annotations vault.hashicorp.com/alias-metadata-KEY"`
	Offline     engine.Bool    `json:"disable_token_review" doc:"verify tokens offline: by pem_keys, by jwks_url, or by the key set of kubernetes_host"`
	JWKS        string         `json:"jwks_url" doc:"public address of the cluster's key set, for disable_token_review"`
	Unchecked   engine.Bool    `json:"renew_unchecked" doc:"let renewals extend tokens even if the nodes lack permission to check that the account and pod still exist"`
}

// config is the record. A write without a field mask replaces all of it.
type config struct {
	settings
	Reviewer engine.Secret `json:"token_reviewer_jwt" secret:"true" doc:"token for the nodes' requests to the API server; the default is that of the node's own pod, or else the client's"`
}

type configRequest struct {
	config
	fieldmask.Mask
}

type configResponse struct {
	settings
	HasReviewer bool `json:"token_reviewer_jwt_set"`
}

func readConfig(c *engine.Call, q *struct{}) (*configResponse, error) {
	f, err := platform.ShowConfig[config](c, q)
	if err != nil {
		return nil, err
	}
	warnOfExpiry(c, f.Reviewer)
	return &configResponse{f.settings, f.Reviewer != ""}, nil
}

func warnOfExpiry(c *engine.Call, reviewer engine.Secret) {
	said, err := jose.Unverified(string(reviewer))
	if err != nil || said.Expiry().IsZero() { // the API server also accepts tokens that are not JWTs
		return
	}
	c.Warn("token_reviewer_jwt is valid only until %s, and logins fail after that: write a new one in time, "+
		"or use the token of a Secret of type kubernetes.io/service-account-token", said.Expiry().UTC().Format(time.RFC3339))
}

func (b *Backend) writeConfig(c *engine.Call, q *configRequest) (*struct{}, error) {
	f := q.config
	old, err := fieldmask.Apply(c, platform.ConfigPath, q.Mask, &f)
	if err != nil {
		return nil, err
	}
	if q.Keeps("token_reviewer_jwt") && f.Reviewer != "" {
		if f.Host == "" {
			f.Reviewer = ""
		} else if f.Host != old.Host || f.CA != old.CA || f.NoLocal != old.NoLocal {
			return nil, platform.Invalid("the stored token would go to another API server: send token_reviewer_jwt again")
		}
	}
	f.Reviewer = engine.Secret(trimToken(string(f.Reviewer)))
	f.AnyIssuer = cmp.Or(f.AnyIssuer, new(engine.Bool(true)))
	if err := f.check(); err != nil {
		return nil, err
	}
	a, err := b.reach(&f)
	if err != nil {
		return nil, err
	}
	if a.Reviewer == "" && !f.Unchecked {
		c.Warn("the nodes have no token of their own for this cluster, so they cannot check that an account still exists, " +
			"and renewals do not extend tokens: clients must log in again. Set token_reviewer_jwt, or renew_unchecked=true")
	}
	warnOfExpiry(c, f.Reviewer)
	if f.Issuer != "" && f.boundIssuer() == "" {
		c.Warn("issuer has no effect unless disable_iss_validation is false")
	}
	if f.Offline && len(f.Keys) == 0 {
		url, ca := "kubernetes_host", "kubernetes_ca_cert"
		if f.JWKS != "" {
			url, ca = "jwks_url", "the trust store of the nodes' system"
		}
		c.Before(func(context.Context) error { return b.verifier.Try(f.trust(a), url, ca) })
	}
	return nil, engine.PutJSON(c, platform.ConfigPath, f)
}

func (f *config) check() error {
	switch offline := bool(f.Offline); {
	case f.Host == "" && (!offline || len(f.Keys) == 0 && f.JWKS == ""):
		return platform.Invalid("missing kubernetes_host; to do without the API server, set disable_token_review=true with pem_keys or jwks_url")
	case f.Host == "" && (f.Reviewer != "" || bool(f.Annotations)):
		return platform.Invalid("token_reviewer_jwt and use_annotations_as_alias_metadata need kubernetes_host")
	case f.JWKS != "" && (!offline || len(f.Keys) > 0 || f.Issuer == ""): // one key set may serve many clusters
		return platform.Invalid("jwks_url needs disable_token_review=true and issuer, and cannot be combined with pem_keys")
	case len(f.Keys) > jose.MaxKeys:
		return platform.Invalid("the field \"pem_keys\" has more than 100 keys")
	case len(f.Reviewer) > 64<<10 || strings.ContainsFunc(string(f.Reviewer), func(r rune) bool { return r <= ' ' || r > '~' }):
		return platform.Invalid("the field \"token_reviewer_jwt\" is not a token: it is too long, or has spaces or non-ASCII characters")
	}
	if _, err := jose.ParseKeys(f.Keys); err != nil {
		return platform.Invalid("an element of the field \"pem_keys\" " + err.Error())
	}
	if err := platform.CheckURL("kubernetes_host", f.address()); err != nil {
		return err
	}
	if err := platform.CheckURL("jwks_url", f.JWKS); err != nil {
		return err
	}
	return platform.CheckCA("kubernetes_ca_cert", f.CA)
}

// address is the URL of the API server, without a slash at its end; "": there is none.
func (f *config) address() string {
	host := strings.TrimRight(strings.TrimSpace(f.Host), "/")
	if host != "" && !strings.Contains(host, "://") {
		return "https://" + host
	}
	return host
}

// boundIssuer is the issuer that tokens must name; "": any.
func (f *config) boundIssuer() string {
	if f.Offline || !*f.AnyIssuer {
		return f.Issuer
	}
	return ""
}

func (f *config) trust(a api) jose.Trust {
	if len(f.Keys) > 0 || f.JWKS != "" {
		return jose.Trust{Keys: f.Keys, JWKS: f.JWKS}
	}
	return jose.Trust{JWKS: a.Host + "/openid/v1/jwks", CA: a.CA, Bearer: string(a.Reviewer)}
}
