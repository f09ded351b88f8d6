package incidents

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/internal/revoke"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/audit/undoapi"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// This file finds the credentials with which a suspect can log in: its own, those that it has issued, and those in the secrets that it knows.

// maxRevocations limits those of one response. The next one has the rest.
const maxRevocations = 200

// addRevocations sets Bearer.Revocations.
func addRevocations(c *core.Call, table *mounts.Table, f deny.Filter, b *incident.Bearer) error {
	for _, login := range sliceops.AppendNew(b.Logins, b.Who) {
		m, name := table.Find(mounts.AuthPrefix + login)
		if m == nil || m.Row.Ending || m.IsTokenStore() {
			continue
		}
		stored := m.Manifest.Login.Stored
		if stored == nil {
			b.Revocations = append(b.Revocations, undoapi.Revocation{Login: login,
				Manual: "replace its password, key or certificate at the identity provider, and end its sessions there. A JWT or certificate " +
					"that was issued earlier works again after the suspension, so keep that until they have expired"})
			continue
		}
		requests, manual, err := stored.Revocations(c.Mounts.Call(c.Context, m), name)
		if err != nil {
			return err
		}
		if requests != nil && f.Account(login) {
			requests, manual = nil, "your policies deny this account, so somebody else must revoke its credentials"
		}
		for _, r := range sliceops.First(requests, maxRevocations) {
			revocation := undoapi.Revocation{Login: login, Path: m.Path + r.Path, Deletes: r.Verb == engine.VerbDelete, Fields: map[string]string{}}
			for name, value := range r.Fields {
				revocation.Fields[name] = fmt.Sprint(value)
			}
			b.Revocations = append(b.Revocations, revocation)
		}
		if manual != "" {
			b.Revocations = append(b.Revocations, undoapi.Revocation{Login: login, Manual: manual})
		}
	}
	return nil
}

// peopleMounts returns the auth methods at which people log in.
func peopleMounts(table *mounts.Table, f deny.Filter) (all []string) {
	for _, m := range table.ByPath {
		if m.Manifest.Login.Users == manifest.People && !f.Request(m.Path) {
			all = append(all, strings.TrimPrefix(m.Path, mounts.AuthPrefix))
		}
	}
	return all
}

// describeIssued sets what the bearer has issued to applications and to people.
func describeIssued(table *mounts.Table, f deny.Filter, b *incident.Bearer, found *revoke.Found, since time.Time) {
	for _, item := range found.Services {
		if kind := (issued.Item{Kind: item.Kind, Path: f.Text(item.Path)}); !slices.Contains(b.Services, kind) {
			b.Services = append(b.Services, kind)
		}
	}
	for _, item := range found.Left {
		m, _ := table.Find(item.Path)
		if item.Kind == issued.Password && m != nil && !item.Issued.Before(since) {
			b.Passwords = append(b.Passwords, strings.TrimPrefix(m.Path, mounts.AuthPrefix)+path.Base(item.Path))
		}
	}
}

// addStepsForLogins adds a review for each leaked value that is a valid token or secret ID of this cluster. Replacing it in its secret
// would leave it valid.
func (e *evaluation) addStepsForLogins(s *secret, leaks []leak) error {
	defer unguarded.Read(e.tx.Tx, unguarded.TooMany)()
	at := e.table.ByID[s.Mount].Path + s.Name
	for _, l := range leaks {
		what, flag, err := e.loginWith(l.Text)
		if err != nil {
			return err
		}
		if what == "" || len(e.Steps) >= incident.MaxSteps {
			continue
		}
		change := incident.Change{Path: at, By: l.Name, At: e.Opened.At, What: "of " + at + " is " + what,
			Advice: "it stays valid until you revoke it: conclave incident open " + flag}
		before := len(e.Steps)
		e.Extend(&incident.Incident{Steps: []incident.Step{{Kind: incident.Review, Target: at, Changes: &[]incident.Change{change}}}})
		if len(e.Steps) > before {
			e.Locations = append(e.Locations, location{})
		}
	}
	return nil
}

// loginWith describes the token or login that a text is valid for, and returns the flag that opens an incident for that.
func (e *evaluation) loginWith(text string) (what, flag string, _ error) {
	system, _ := e.table.Find(mounts.SystemPath)
	token, err := feature.Tx(e.tx.Call(e.ctx, system)).TokenByText(redact.New([]byte(text)))
	if err != nil {
		return "", "", err
	}
	if token != nil && !token.Batch() {
		return "a valid token of " + token.LoginName(e.table), "--token-accessor " + humanize.ShellWord(token.Accessor), nil
	}
	for _, m := range e.table.ByPath {
		stored := m.Manifest.Login.Stored
		if stored == nil || stored.Owner == nil || m.Row.Ending {
			continue
		}
		name, err := stored.Owner(e.tx.Call(e.ctx, m), text)
		if err != nil {
			return "", "", err
		}
		if name != "" {
			login := strings.TrimPrefix(m.Path, mounts.AuthPrefix) + name
			return "a valid credential of " + login, "--identity " + humanize.ShellWord(login), nil
		}
	}
	return "", "", nil
}
