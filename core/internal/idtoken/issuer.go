// Package idtoken has the issuer of identity tokens: its address, keys and roles, and the two documents that verifiers fetch. It knows
// nothing of callers. Start at Open; DESIGN.md has the invariant.
package idtoken

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

const (
	// DefaultKey signs the cluster's own tokens.
	DefaultKey = "default"
	// RolePrefix starts the readable subjects of roles, and no subject of the cluster.
	RolePrefix = "role:"
	// MaxBytes limits the size of a token.
	MaxBytes = 64 << 10

	issuerPath = "/v1/identity/oidc"
)

var configPath = engine.Path{"oidc", "config"}

type config struct {
	Issuer string `json:"issuer" doc:"scheme, host and port at which verifiers find the cluster, such as https://conclave.example.com"`
}

// Leftovers declares the keys that the original of an adopted cluster may have published.
func Leftovers() []manifest.Leftover {
	return []manifest.Leftover{manifest.Unsearchable("signing keys of identity tokens", keys.Dir,
		"Verifiers reject the tokens that they have signed, and may accept a key again that was withdrawn: rotate such a key with verification_ttl=0.")}
}

// Data declares the records. Verifiers have cached the issuer and the keys.
func Data() []manifest.Data {
	return []manifest.Data{manifest.Needing(manifest.Records(Roles, manifest.Access), "key", keys.Path),
		manifest.In("the issuer of identity tokens", manifest.External, configPath...),
		{Name: "signing keys", Class: manifest.External, Dir: strings.Split(keys.Dir, "/"), Path: keys.Path, Reconcile: true}}
}

// Routes returns the routes of the configuration, the keys, the roles and the public documents.
func Routes() []engine.Route {
	public := func(path, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbRead, Path: "oidc/.well-known/" + path, Open: true, Public: true, Form: engine.Bare, Summary: summary}
	}
	return append(slices.Concat(keyRoutes(), roleRoutes()),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "oidc/config", Summary: "Read the issuer of identity tokens"},
			func(c *engine.Call, _ *struct{}) (*config, error) { return readConfig(c) }),
		engine.OnFields(engine.Route{Verb: engine.VerbWrite, Path: "oidc/config", Writes: true, Summary: "Set the issuer of identity tokens"}, writeConfig),
		engine.NewRoute(public("openid-configuration", "Read the OpenID discovery document"), discover),
		engine.NewRoute(public("keys", "Read the public keys that verify identity tokens"), publish))
}

func readConfig(tx engine.Tx) (*config, error) {
	stored := &config{}
	_, err := engine.GetJSON(tx, configPath, stored)
	return stored, err
}

func writeConfig(c *engine.Call, _ string, apply func(*config)) (*struct{}, error) {
	stored, err := readConfig(c)
	if err != nil {
		return nil, err
	}
	apply(stored)
	if stored.Issuer == "" {
		return nil, c.DeleteRecord(configPath)
	}
	u, err := url.Parse(stored.Issuer)
	if err != nil || len(stored.Issuer) > 512 || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" || stored.Issuer != u.Scheme+"://"+u.Host {
		return nil, engine.Invalid("issuer must have only a scheme, a host and an optional port, such as https://conclave.example.com")
	}
	c.Warn("verifiers must trust the issuer %s, and reject tokens of any other", stored.Issuer+issuerPath)
	return nil, engine.PutJSON(c, configPath, stored)
}

// issuerOf returns the claim iss.
func issuerOf(tx engine.Tx) (string, error) {
	stored, err := readConfig(tx)
	if err == nil && stored.Issuer == "" {
		err = engine.Invalid("identity tokens have no issuer: set one with: conclave token identity config write --issuer https://HOST")
	}
	return stored.Issuer + issuerPath, err
}

type discovery struct {
	Issuer        string   `json:"issuer"`
	Keys          string   `json:"jwks_uri"`
	ResponseTypes []string `json:"response_types_supported"`
	Subjects      []string `json:"subject_types_supported"`
	Algorithms    []string `json:"id_token_signing_alg_values_supported"`
}

func discover(c *engine.Call, _ *struct{}) (*discovery, error) {
	issuer, err := issuerOf(c)
	return &discovery{issuer, issuer + "/.well-known/keys", []string{"id_token"}, []string{"public"}, algorithms}, err
}

type keySet struct {
	Keys []engine.Object `json:"keys" doc:"JSON Web Keys"`
}

func publish(c *engine.Call, _ *struct{}) (*keySet, error) {
	all, err := publicKeys(c)
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(all)
	if err != nil {
		return nil, err
	}
	out := &keySet{}
	return out, json.Unmarshal(text, out)
}

func publicKeys(c *engine.Call) (*jose.JSONWebKeySet, error) {
	set := &jose.JSONWebKeySet{Keys: []jose.JSONWebKey{}}
	err := eachKey(c, func(_ string, k *key) error {
		for _, v := range append([]version{k.Current, k.Next}, k.stillValid(c)...) {
			public, err := x509.ParsePKIXPublicKey(v.Public)
			if err != nil {
				return err
			}
			set.Keys = append(set.Keys, jose.JSONWebKey{Key: public, KeyID: v.ID, Algorithm: v.Algorithm, Use: "sig"})
		}
		return nil
	})
	return set, err
}

// A Signer signs tokens for one audience. It stays usable after its transaction has ended.
type Signer struct {
	// MaxTTL is how long the public key is sure to stay published.
	MaxTTL time.Duration

	issuer, audience string
	version          version
}

// Open returns a signer with the current version of a key. tx is the identity mount.
func Open(tx engine.Tx, name, audience string) (*Signer, error) {
	issuer, err := issuerOf(tx)
	if err != nil {
		return nil, err
	}
	k, err := needKey(tx, name)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(k.Audiences, "*") && !slices.Contains(k.Audiences, audience) {
		return nil, engine.Invalid("the key %s does not allow the audience %s: add it to the list with: "+
			"conclave token identity key write %[1]s --allowed-client-ids LIST", name, audience)
	}
	return &Signer{time.Duration(k.VerificationTTL), issuer, audience, k.Current}, nil
}

// Sign returns a token that lasts for ttl, but no longer than MaxTTL. The standard claims replace those in extra.
func (s *Signer) Sign(subject string, now time.Time, ttl time.Duration, extra map[string]any) (string, error) {
	der, err := base64.StdEncoding.DecodeString(string(s.version.Private))
	if err != nil {
		return "", err
	}
	private, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return "", err
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(s.version.Algorithm),
		Key: jose.JSONWebKey{Key: private, KeyID: s.version.ID}}, nil)
	if err != nil {
		return "", err
	}
	claims := map[string]any{}
	maps.Copy(claims, extra)
	maps.Copy(claims, map[string]any{"iss": s.issuer, "sub": subject, "aud": s.audience, "iat": now.Unix(), "exp": now.Add(min(ttl, s.MaxTTL)).Unix(),
		"namespace": "root"})
	payload, err := json.Marshal(claims)
	if err != nil {
		return "", err
	}
	signed, err := signer.Sign(payload)
	if err != nil {
		return "", err
	}
	token, err := signed.CompactSerialize()
	if len(token) > MaxBytes {
		return "", engine.Invalid("the token would be larger than %d bytes: put fewer claims in the role's template", MaxBytes)
	}
	return token, err
}

// Verify checks a token's signature, issuer, expiry and, unless it is "", audience. It decodes the claims into out. why is "" for a valid token.
func Verify(c *engine.Call, token, audience string, out any) (why string, _ error) {
	issuer, err := issuerOf(c)
	if err != nil {
		return "", err
	}
	set, err := publicKeys(c)
	if err != nil {
		return "", err
	}
	if len(token) > MaxBytes {
		return "the token is too large", nil
	}
	var accepted []jose.SignatureAlgorithm
	for _, name := range algorithms {
		accepted = append(accepted, jose.SignatureAlgorithm(name))
	}
	parsed, err := jwt.ParseSigned(token, accepted)
	if err != nil {
		return "the token is not a signed JWT", nil
	}
	var claims jwt.Claims
	if parsed.Claims(set, &claims, out) != nil {
		return "no published key verifies the token's signature", nil
	}
	expected := jwt.Expected{Issuer: issuer, Time: c.Wall(c.Now)}
	if audience != "" {
		expected.AnyAudience = jwt.Audience{audience}
	}
	claims.IssuedAt = nil // another node's clock may be slightly ahead
	switch err := claims.ValidateWithLeeway(expected, 0); {
	case errors.Is(err, jwt.ErrExpired):
		return "the token has expired", nil
	case errors.Is(err, jwt.ErrNotValidYet):
		return "the token is not valid yet", nil
	case err != nil:
		return "the token has another issuer or audience", nil
	}
	return "", nil
}
