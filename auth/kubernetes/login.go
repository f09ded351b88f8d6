package kubernetes

import (
	"slices"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
)

type loginRequest struct {
	Role engine.Text `json:"role" doc:"name of the role"`
	JWT  engine.Text `json:"jwt" secret:"true" doc:"the token of the service account"`
	Own  engine.Bool `json:"own_token" doc:"get a token that is not shared with other logins; for a client that revokes its token on exit"`
}

// cluster returns the config, and this node's connection settings for the API server.
func (b *Backend) cluster(c *engine.Call) (*config, api, error) {
	f, err := platform.Config[config](c, "the auth method is not configured yet")
	if err != nil {
		return nil, api{}, err
	}
	a, err := b.reach(f)
	return f, a, err
}

func (b *Backend) login(c *engine.Call, q *loginRequest) (*struct{}, error) {
	token := trimToken(string(q.JWT))
	switch {
	case q.Role == "":
		return nil, platform.Invalid("missing role")
	case token == "":
		return nil, platform.Invalid("missing jwt")
	}
	f, a, err := b.cluster(c)
	if err != nil {
		return nil, err
	}
	name, r, err := roles.Find(c, string(q.Role))
	if err != nil {
		return nil, err
	}
	who, audiences, err := b.verify(c, f, a, token)
	switch {
	case err != nil:
		return nil, err
	case r == nil:
		return nil, platform.Unfit("no such role")
	case r.Audience != "" && !slices.Contains(audiences, r.Audience):
		return nil, platform.Unfit("the token does not have the audience of the role")
	}
	read := b.reader(c, a, engine.Work)
	if why, err := r.rejects(who, read); err != nil {
		return nil, err
	} else if why != "" {
		return nil, platform.Unfit(why)
	}
	var found object
	if f.Annotations {
		if found, err = read(who.path()); err != nil {
			return nil, err
		}
		if found.UID != who.UID {
			return nil, platform.Unfit("cannot read the service account's annotations: it is deleted, or the nodes lack permission to get serviceaccounts")
		}
	}
	shared := r.Sharing != shareNever && !bool(q.Own)
	if shared && r.Sharing == shareAccount && who.Holder.Kind == "pod" {
		who.Holder = boundObject{} // a shared token must outlive the first pod
	}
	l := r.login(c.Mount, name, who, found.Annotations)
	if shared {
		l.Shared = who.UID + " " + who.Holder.UID
	}
	return nil, platform.Admit(c, l)
}

// verify returns the token's service account and audiences.
func (b *Backend) verify(c *engine.Call, f *config, a api, token string) (*account, []string, error) {
	said, err := jose.Unverified(token)
	if err == nil && (bool(f.Offline) || len(f.Keys) > 0) {
		said, err = b.verifier.Verify(c, f.trust(a), token)
	}
	if err != nil {
		return nil, nil, err
	}
	who, err := accountIn(said)
	if err != nil {
		return nil, nil, err
	}
	if issuer := f.boundIssuer(); issuer != "" && said.String("iss") != issuer {
		return nil, nil, jose.Denied("the issuer is another")
	}
	audiences := jose.List(said["aud"])
	if f.Offline {
		if why := said.Current(c.Wall(b.now)); why != "" {
			return nil, nil, jose.Denied(why)
		}
		if end := requestedExpiry(said); !end.IsZero() && c.Wall(b.now).After(end.Add(leeway)) {
			return nil, nil, jose.Denied("the token is past its warnafter time: the client must read the token file again for each login")
		}
		return who, audiences, nil
	}
	v, err := engine.Work(c, review{a, engine.Secret(token), audiences}, b.review)
	if err != nil {
		return nil, nil, err
	}
	// Trust the claims only if the API server authenticated the token as this account, not as a user of another issuer.
	if !v.Authenticated || v.User.Username != who.user() || v.User.UID != who.UID {
		return nil, nil, jose.Denied("Kubernetes does not accept the token: it has expired, belongs to another cluster, or its account or pod is deleted")
	}
	return who, v.Audiences, nil
}

func (r *role) login(m engine.Mount, name string, who *account, annotations map[string]string) *engine.Login {
	l := &engine.Login{DisplayName: auth.DisplayName(m, who.Namespace+"-"+who.Name), Alias: who.UID, By: name, Token: r.TokenSettings}
	if r.AliasFrom == aliasByName {
		l.Alias = who.Namespace + "/" + who.Name
	}
	l.Vouched, l.Metadata = who.metadata(name, annotations)
	return l
}
