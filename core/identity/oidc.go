package identity

import (
	"cmp"
	"crypto/sha256"
	"time"

	"github.com/go-jose/go-jose/v4"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/idtoken"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// These routes issue and check the identity tokens of callers. Package idtoken has the keys and roles.

var (
	_ engine.Waker = Backend{}
)

// Wake implements engine.Waker.
func (Backend) Wake(c *engine.Call, reason string) error { return idtoken.Wake(c, reason) }

// WakeFailed implements engine.Waker. There is nothing to record, because no failure of Wake needs a user's action.
func (Backend) WakeFailed(*engine.Call, string, string) error { return nil }

func oidcRoutes() []engine.Route {
	return append(idtoken.Routes(),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "oidc/token/{name}", Summary: "Get an identity token for your entity"}, issueToken),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "oidc/introspect", Parallel: true, Form: engine.Bare,
			Summary: "Check an identity token, and that its user is not suspended"}, introspect))
}

type tokenRequest struct {
	Role string `path:"name" doc:"name of the role"`
}

type tokenResponse struct {
	Token    string          `json:"token" secret:"true"`
	ClientID string          `json:"client_id"`
	TTL      engine.Duration `json:"ttl"`
}

func issueToken(c *core.Call, q *tokenRequest) (*tokenResponse, error) {
	_, role, err := idtoken.Roles.Need(c.Call, q.Role, "there is no such role: 'conclave token identity role list' shows them")
	if err != nil {
		return nil, err
	}
	who := c.Tokens.Who
	switch {
	case who.Token.Person == nil:
		return nil, engine.Invalid("no entity associated with the request's token: log in with an auth method first")
	case c.Watched:
		return nil, engine.Invalid("each read returns a new token, so this path cannot be watched: read it again before the token expires")
	}
	signer, err := idtoken.Open(c.Call, role.Key, role.ClientID)
	if err != nil {
		return nil, err
	}
	subject, err := subjectOf(q.Role, role, who.Token)
	if err != nil {
		return nil, err
	}
	now, ttl := c.Wall(c.Call.Now), min(time.Duration(role.TTL), signer.MaxTTL)
	if who.Grant != nil { // temporary access must not yield a token that outlasts it
		ttl = min(ttl, who.Grant.Until.Sub(c.Call.Now()).Truncate(time.Second))
	}
	claims, err := role.Claims(bearerOf(who.Token), now)
	if err != nil {
		return nil, err
	}
	if claims[idtoken.LoginClaim], err = sealLogin(c, issuer.Of(nil, who.Token.Token)); err != nil {
		return nil, err
	}
	token, err := signer.Sign(subject, now, ttl, claims)
	if err != nil {
		return nil, err
	}
	return &tokenResponse{token, role.ClientID, engine.Duration(ttl)}, issued.Irrevocable(c.Call, kindIdentityToken, ttl)
}

func subjectOf(name string, role *idtoken.Role, t *tokens.Token) (string, error) {
	switch {
	case role.Subject == idtoken.SubjectEntityID:
		return t.Person.ID, nil
	case role.Subject == idtoken.SubjectRole:
		return idtoken.RolePrefix + name, nil
	case !t.Person.Stored: // its name is too short to be unique
		return "", engine.Invalid("this role puts your entity's name in the token, and it has none: ask an administrator to create an entity for your login")
	}
	return idtoken.RolePrefix + name + ":entity:" + t.Person.Name, nil
}

func bearerOf(t *tokens.Token) idtoken.Bearer {
	p := t.Person
	b := idtoken.Bearer{ID: p.ID, Name: p.Name, Metadata: p.Metadata, Aliases: map[string]idtoken.Alias{}}
	for _, g := range p.Groups {
		b.GroupIDs, b.GroupNames = append(b.GroupIDs, g.ID), append(b.GroupNames, g.Name)
	}
	for _, a := range p.Aliases {
		alias := idtoken.Alias{ID: a.ID, Name: rights.TemplateValue(t.Token, p, "identity.entity.aliases."+a.Accessor+".name"), Custom: a.Custom}
		if a.Accessor == t.Alias.MountAccessor { // only the token stores a login's metadata
			alias.Metadata = rights.AliasMetadata(t.Token)
		}
		b.Aliases[a.Accessor] = alias
	}
	return b
}

type introspectRequest struct {
	Token    engine.Text `json:"token" secret:"true" doc:"the identity token"`
	ClientID engine.Text `json:"client_id" doc:"the audience that it must have"`
}

type introspection struct {
	Active bool   `json:"active"`
	Error  string `json:"error,omitempty" doc:"why it is not active"`
}

func introspect(c *core.Call, q *introspectRequest) (*introspection, error) {
	var claims struct {
		Login string `json:"conclave_login"`
	}
	why, err := idtoken.Verify(c.Call, string(q.Token), string(q.ClientID), &claims)
	if err == nil && why == "" && claims.Login != "" { // the cluster's own tokens have no login
		why, err = checkLogin(c, claims.Login)
	}
	return &introspection{why == "", why}, err
}

func checkLogin(c *core.Call, sealed string) (why string, _ error) {
	login, err := openLogin(c, sealed)
	if err != nil {
		return "", err
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return "", err
	}
	if table.ByAccessor(login.MountAccessor) == nil {
		return "the auth method of the token's user has been disabled", nil
	}
	if blocked, err := issuer.Invalid(&c.People, issuer.Chain{login}); err != nil || !blocked {
		return "", err
	}
	return "the token's entity is disabled, or its user has been suspended", nil
}

func loginKey(c *core.Call) ([]byte, error) {
	secret, err := c.Call.Hash(idtoken.LoginClaim)
	key := sha256.Sum256([]byte(secret))
	return key[:], err
}

func sealLogin(c *core.Call, login *storev1.Issuer) (string, error) {
	key, errKey := loginKey(c)
	plain, errPlain := proto.Marshal(login)
	encrypter, err := jose.NewEncrypter(jose.A256GCM, jose.Recipient{Algorithm: jose.DIRECT, Key: key}, nil)
	if err := cmp.Or(errKey, errPlain, err); err != nil {
		return "", err
	}
	sealed, err := encrypter.Encrypt(plain)
	if err != nil {
		return "", err
	}
	return sealed.CompactSerialize()
}

func openLogin(c *core.Call, text string) (*storev1.Issuer, error) {
	key, errKey := loginKey(c)
	sealed, err := jose.ParseEncryptedCompact(text, []jose.KeyAlgorithm{jose.DIRECT}, []jose.ContentEncryption{jose.A256GCM})
	if err := cmp.Or(errKey, err); err != nil {
		return nil, err
	}
	plain, err := sealed.Decrypt(key)
	if err != nil {
		return nil, err
	}
	login := &storev1.Issuer{}
	return login, proto.Unmarshal(plain, login)
}
