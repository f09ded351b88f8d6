package kubernetes

import (
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
)

// leeway is how long Kubernetes itself accepts the token of an object after its time of deletion.
const leeway = time.Minute

// Standing implements engine.Renewer. The role must still accept the account, and the account and its pod must be the same
// objects as at login. Names do not prove that: the objects, or the whole cluster, may have been recreated.
//
// If the nodes may not read them, the token keeps its expiry. The renewal must not fail, because some clients renew as part of
// their login.
func (b *Backend) Standing(c *engine.Call, bearer engine.Bearer) (*engine.Login, error) {
	name, r, err := platform.RoleOf(c, roles, bearer)
	if err != nil {
		return nil, err
	}
	f, a, err := b.cluster(c)
	if err != nil {
		return nil, err
	}
	who, read := accountOf(bearer.Metadata), b.reader(c, a, engine.Ask)
	if why, err := r.rejects(who, read); err != nil || why != "" {
		if err != nil {
			return nil, err
		}
		return nil, platform.Ended(why)
	}
	found, err := read(who.path())
	if err != nil {
		return nil, err
	}
	// Renewals that extend nothing need no check. Annotations may grant access, so they always need one.
	mayBeUnchecked, unchecked := bool(f.Unchecked) || bearer.Renewal, found.Forbidden
	if err := b.stillExists(c, found, boundObject{"serviceaccount", who.Name, who.UID}, bearer.Since, mayBeUnchecked && !bool(f.Annotations)); err != nil {
		return nil, err
	}
	if who.Holder.Kind != "" {
		held, err := read(who.boundObjectPath())
		if err != nil {
			return nil, err
		}
		if err := b.stillExists(c, held, who.Holder, bearer.Since, mayBeUnchecked); err != nil {
			return nil, err
		}
		unchecked = unchecked || held.Forbidden
	}
	if !f.Annotations {
		found.Annotations = nil
	}
	l := r.login(c.Mount, name, who, found.Annotations)
	if auth.Metadata(l.Metadata).Check() != nil {
		return nil, platform.Ended("the annotations of the account are too long or too many for metadata")
	}
	l.Alias = bearer.Alias // the alias stays, even if alias_name_source has changed
	l.KeepExpiry = unchecked && !bool(f.Unchecked)
	return l, nil
}

// stillExists rejects the renewal unless found is the object that the login saw at the time since.
func (b *Backend) stillExists(c *engine.Call, found object, was boundObject, since time.Time, mayBeUnchecked bool) error {
	switch {
	case found.Forbidden && mayBeUnchecked:
		return nil
	case found.Forbidden:
		return platform.Ended(fmt.Sprintf("the nodes cannot check that the %s still exists (they need a token with permission to get %[1]ss, "+
			"or renew_unchecked in the config)", was.Kind))
	case found.UID == "",
		was.UID != "" && found.UID != was.UID,
		was.UID == "" && c.Wall(c.Now).Sub(found.Created)+leeway < c.Now().Sub(since), // compare ages, because since is log time
		!found.Deleted.IsZero() && c.Wall(b.now).After(found.Deleted.Add(leeway)):
		return auth.Gone(was.Kind)
	}
	return nil
}
