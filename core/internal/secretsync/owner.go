package secretsync

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
)

// This file decides as whom a sync reads: its owner if it has one, and otherwise its author.

// permission returns what is needed for the source as a whole.
func (s *sync) permission(m *mounts.Mount) (path string, verb engine.Verb) {
	if s.single() && !s.Resolves {
		return readPath(m, s.Path), engine.VerbRead
	}
	return listPath(m, s.indexed().Path), engine.VerbList
}

// authorize makes the caller the author. Each delivery checks the permission again, for its secret. ends says when a sync without an
// owner stops; it is "" if its author is a machine.
func (s *sync) authorize(c *engine.Call, m *mounts.Mount) (ends string, err error) {
	at, verb := s.permission(m)
	if !c.Tx.(engine.Rights).May(at, verb) {
		return "", &engine.DeniedError{Why: fmt.Sprintf("a sync reads with its author's permissions: you need %s on %s, without an approval", verb, at)}
	}
	if s.Author, err = c.Tx.(engine.Authors).Author(c, at, verb); err != nil {
		return "", err
	}
	if s.Owner == "" {
		s.Delegation, ends, err = host(c).Delegate()
		return ends, err
	}
	if err := levels.Check(host(c).MountsTx().View.FeatureLevel(), syncapi.Settings{Owner: s.Owner}); err != nil {
		return "", engine.Invalid("%v", err)
	}
	source := readPath(m, s.Path+map[bool]string{false: "*"}[s.single()])
	if scope, isProject := strings.CutPrefix(s.Owner, syncapi.ProjectOwner); s.Resolves && isProject {
		source = readPath(m, scope+"/*") // references reach whatever the owner may read
	} else if s.Resolves {
		source = readPath(m, s.Path+"/*")
	}
	if s.Delegation, err = host(c).DelegateTo(c.Context, s.Owner, source); err != nil {
		return "", err
	}
	may, err := host(c).Foresee(c.Context, s.Delegation, connection.UsePath(s.Connection))
	if err != nil {
		return "", err
	} else if err := may(at, verb); err != nil {
		return "", engine.Invalid("%s cannot own this sync of %s (%v): choose an existing project that has the source in its mount, or a machine whose "+
			"policies allow reading it and using the connection", s.Owner, s.Source, err)
	}
	return "", nil
}

// reader names whose permissions the sync reads with.
func (s *sync) reader() string { return cmp.Or(s.Owner, s.Author.Name) }

// whyDenied explains a read that was or would be denied.
func (s *sync) whyDenied(denied *engine.DeniedError) string {
	if s.Owner != "" {
		return s.Owner + ", the sync's owner, may not read it or use the connection (" + denied.Why + "): allow that, or choose another owner"
	}
	return s.Author.Name + ", the sync's author, may not read it or use the connection (" + denied.Why + "): " +
		"somebody who may must write the sync again, preferably with an owner"
}

// foresee returns a function that says why the next delivery of a secret would be denied, or "". m may be nil. It asks only the auth method
// and the policies, so a compliance rule may still deny the read.
func (s *sync) foresee(c *engine.Call, m *mounts.Mount) (func(secret string) string, error) {
	if m == nil || s.Ending != "" {
		return func(string) string { return "" }, nil
	}
	may, err := host(c).Foresee(c.Context, s.Delegation, connection.UsePath(s.Connection))
	if down, ok := errors.AsType[*engine.OutsideError](err); ok {
		return func(string) string { return "the auth method of " + s.reader() + " fails (" + down.Error() + ")" }, nil
	}
	return func(secret string) string {
		if denied, ok := errors.AsType[*engine.DeniedError](may(readPath(m, s.representative(secret)), engine.VerbRead)); ok {
			return s.whyDenied(denied)
		}
		return ""
	}, err
}

// OwnedBy names the syncs of a project and of its environments.
func OwnedBy(tx engine.Tx, project string) (names []string, err error) {
	err = each(tx, func(s *sync) error {
		if s.Ending == "" && strings.HasPrefix(s.Owner+"/", syncapi.ProjectOwner+project+"/") {
			names = append(names, s.name)
		}
		return nil
	})
	return names, err
}

// handOver says what to do with a sync when its author leaves.
func (s *sync) handOver() string {
	if s.Owner != "" {
		return "it belongs to " + s.Owner + " and continues: check that its destination " + s.Place.String() + " is not theirs"
	}
	return "it stops with its author, and its copies stay: check its destination " + s.Place.String() +
		", and hand it over with 'conclave sync write " + s.name + " --owner project:NAME', or delete it"
}
