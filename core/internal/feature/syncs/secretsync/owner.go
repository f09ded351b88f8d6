package secretsync

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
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
	if !host(c).May(at, verb) {
		return "", &engine.DeniedError{Why: fmt.Sprintf("a sync reads with its author's permissions: you need %s on %s, without an approval", verb, at)}
	}
	if s.Author, err = host(c).Author(c, at, verb); err != nil {
		return "", err
	}
	if s.Owner == "" {
		s.Delegation, ends, err = host(c).Delegate()
		return ends, err
	}
	if err := mountsTx(c).CheckLevel(s.Settings); err != nil {
		return "", err
	}
	source := readPath(m, s.Path+map[bool]string{false: "*"}[s.single()])
	if scope, isProject := strings.CutPrefix(s.Owner, syncapi.ProjectOwner); s.Resolves && isProject {
		source = readPath(m, scope+"/*") // references reach whatever the owner may read
	} else if s.Resolves {
		source = readPath(m, s.Path+"/*")
	}
	if s.Delegation, err = delegateTo(c, s.Owner, source); err != nil {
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

// OfAuthMethod names the syncs whose owner or author logs in at an auth method that is disabled.
func OfAuthMethod(c *engine.Call, change manifest.Change) ([]manifest.Reference, error) {
	return OfLogin(c, change.MountID, "")
}

// OfLogin names the syncs that read as a user or role of an auth method; "": as any of them.
func OfLogin(c *engine.Call, mountID, name string) (all []manifest.Reference, err error) {
	err = each(c, func(s *sync) error {
		if s.Ending != "" {
			return nil
		}
		mount, login, err := host(c).DelegatedLogin(s.Delegation)
		if err != nil || mount != mountID || name != "" && !strings.EqualFold(login, name) {
			return err
		}
		detail := "reads as " + s.reader() + ", so it stops, and its copies stay at the destination: " +
			"give it another owner with 'conclave sync write " + s.name + " --owner project:NAME', or delete it"
		all = append(all, manifest.Reference{Kind: "sync", Path: s.item(), Detail: detail})
		return nil
	})
	return all, err
}

// handOver says what to do with a sync when its author leaves.
func (s *sync) handOver() string {
	if s.Owner != "" {
		return "it belongs to " + s.Owner + " and continues: check that its destination " + s.Place.String() + " is not theirs"
	}
	return "it stops with its author, and its copies stay: check its destination " + s.Place.String() +
		", and hand it over with 'conclave sync write " + s.name + " --owner project:NAME', or delete it"
}

// delegateTo returns the delegation of an owner. source is a path, or a prefix with *.
//
// Invariant: an owner gives its author nothing new. The author may read all of the source, and could give others the owner's access.
func delegateTo(c *engine.Call, owner, source string) ([]byte, error) {
	token, grants, err := ownerToken(c, owner)
	if err != nil {
		return nil, err
	}
	caller := host(c).TokensTx().Who.Token
	switch {
	case caller.Partner() != nil || len(caller.LastingPolicies()) != len(caller.AllPolicies()):
		return nil, &engine.DeniedError{Why: "while you have temporary access, you cannot give a sync an owner, because that would outlast it"}
	case !host(c).May(grants, engine.VerbWrite):
		return nil, &engine.DeniedError{Why: "a sync of " + owner + " needs the capability update on " + grants +
			": ask somebody who has it, or take the sync over with an empty owner"}
	}
	if rule := unreadable(c, source); rule != "" {
		return nil, &engine.DeniedError{Why: "a sync with an owner delivers all of its source, and you may not read " + rule + ": choose a narrower source"}
	}
	return host(c).DelegateTo(owner, token)
}

// ownerToken returns the token with which an owner reads, and the path on which update gives somebody the same access.
func ownerToken(c *engine.Call, owner string) (token *storev1.Token, grants string, err error) {
	if scope, ok := strings.CutPrefix(owner, syncapi.ProjectOwner); ok {
		role, err := projects.ParseRole(scope + "/" + string(projects.Viewer))
		if err != nil {
			return nil, "", engine.Invalid("owner must name a project as in project:shop, or an environment as in project:shop/production")
		}
		return &storev1.Token{Name: owner, Policies: []string{role.Policy()}}, "identity/role/" + role.String(), nil
	}
	table, err := mountsTx(c).Table()
	if err != nil {
		return nil, "", err
	}
	name, ok := strings.CutPrefix(owner, syncapi.MachineOwner)
	m, role := table.Find(mounts.AuthPrefix + name)
	if !ok || m == nil || m.Row.Ending {
		return nil, "", engine.Invalid("owner must be a project, such as project:shop, or an existing AppRole, such as machine:approle/web")
	}
	if m.Manifest.Owners == nil {
		return nil, "", &engine.InvalidError{Why: "the roles of " + m.Path + " cannot own a sync: choose a project or an AppRole"}
	}
	login, issues, err := m.Manifest.Owners.MachineLogin(mountsTx(c).Call(c.Context, m), role)
	if err != nil || login == nil && host(c).May(m.Path+issues, engine.VerbWrite) {
		return nil, "", cmp.Or[error](err, &engine.InvalidError{Why: "there is no machine " + name + ": create its role first"})
	} else if login == nil { // the caller is denied, and does not learn that
		return nil, m.Path + issues, nil
	}
	return &storev1.Token{Name: login.DisplayName, Mount: m.ID, Metadata: login.Metadata, Alias: tokens.AliasOf(m, login), LoginBy: login.By}, m.Path + issues, nil
}

// unreadable returns a pattern of paths in source that the caller may not read, or "". source is a path, or a prefix with *.
func unreadable(c *engine.Call, source string) (pattern string) {
	acl := host(c).TokensTx().Who.ACL
	check := func(rule string) {
		for _, path := range policy.Examples(rule, source) {
			if !host(c).May(path, engine.VerbRead) || acl.Awaits(policy.Request{Path: path, Capability: policy.CapabilityRead}) {
				pattern = cmp.Or(pattern, rule)
			}
		}
	}
	check(source)
	acl.Each(func(path string, exact bool, _ []string) {
		check(path)
		if !exact {
			check(path + "*")
		}
	})
	return pattern
}
