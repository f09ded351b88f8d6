package incidents

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/core/internal/revoke"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
)

type bearerRequest struct {
	Token    engine.Text `json:"token" secret:"true" doc:"a token"`
	Accessor engine.Text `json:"accessor" doc:"or its accessor"`
	Identity engine.Text `json:"identity" doc:"or an identity, such as userpass/ann"`
	Unseen   engine.Bool `json:"unseen" doc:"accept MOUNT/NAME although no account, stored token or usage has that name"`
	Since    engine.Text `json:"since" doc:"the start of the leak, as in RFC 3339: service credentials issued since then count as revoked"`
	Logins   engine.Bool `json:"revocations" doc:"with identity: return only the requests that revoke its passwords and secret IDs"`
}

// Limits on what is scanned and reported.
const (
	maxTokens    = 10_000
	maxAccessors = 100
	maxLeases    = 100
)

// promoted reports whether a site was ever promoted by force.
func promoted(c *core.Call) bool { return epoch.Of(c.View.Index()) > 0 }

func describeBearer(c *core.Call, q *bearerRequest) (*incident.Bearer, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	b := &incident.Bearer{Accessors: []string{}, Leases: []string{}, Promoted: promoted(c), FollowsChanges: c.View.FeatureLevel() >= levels.Changes}
	target := revoke.Target{Services: true}
	if q.Since != "" {
		if target.Since, err = time.Parse(time.RFC3339, string(q.Since)); err != nil {
			return nil, engine.Invalid("since must be a time such as 2026-03-01T12:00:00Z")
		}
	}
	f, err := deny.For(&c.Tokens)
	if err != nil {
		return nil, err
	}
	if q.Identity == "" && (q.Accessor == "" && f.Read("auth/token/lookup") || q.Accessor != "" && f.Read("auth/token/lookup-accessor")) {
		return nil, &engine.DeniedError{Why: "permission denied: your policies deny looking up tokens"}
	}
	if q.Identity != "" {
		target.Keys, err = ofIdentity(c, table, q, b)
	} else {
		target.Keys, err = ofToken(c, table, q, b)
	}
	if err != nil {
		return nil, err
	}
	if q.Identity != "" && len(b.Accessors) > 0 && f.List("auth/token/accessors/") {
		return nil, &engine.DeniedError{Why: "permission denied: your policies deny listing the accessors of tokens"}
	}
	if q.Logins {
		return b, addRevocations(c, table, f, b)
	}
	all, err := revoke.Find(&c.Leases, target)
	if err != nil {
		return nil, err
	}
	found := all.WithoutCaller()
	describeIssued(table, f, b, all, target.Since)
	b.Issued, b.Through = all.Summary(), through(table, b, found, all.Revoked)
	seen := map[string]bool{}
	for _, token := range found {
		b.Root = b.Root || token.Root
		if token.LoginName(table) == b.Who {
			b.LogName = token.LogName()
		}
		if err == nil && token.LeaseKey != nil {
			err = addOwned(c, token.LeaseKey, seen, b)
		}
	}
	b.Leases, b.Issued, b.Sent = without(b.Leases, f.Lease), maskedTexts(f, b.Issued, nil), without(all.Sent, f.Secret)
	return b, err
}

// through returns the other identities whose credentials the bearer has issued since the leak, and so may have used.
func through(table *mounts.Table, b *incident.Bearer, found []*tokens.Token, revoked []issued.Item) (names []string) {
	for _, token := range found {
		names = append(names, token.LoginName(table))
	}
	for _, item := range revoked {
		if m, rest := table.Find(item.Path); item.Kind == issued.SecretID && m != nil {
			names = append(names, strings.TrimPrefix(m.Path, mounts.AuthPrefix)+strings.TrimPrefix(rest, "role/"))
		}
	}
	names = sliceops.SortedSet(names)
	return slices.DeleteFunc(names, func(name string) bool { return name == b.Who || slices.Contains(b.Logins, name) })
}

func ofToken(c *core.Call, table *mounts.Table, q *bearerRequest, b *incident.Bearer) (keys []string, err error) {
	var token *tokens.Token
	if q.Accessor != "" {
		token, err = c.Tokens.TokenByAccessor(string(q.Accessor))
	} else {
		token, err = c.Tokens.TokenByText(redact.New([]byte(q.Token)))
	}
	if err != nil || token == nil {
		return nil, cmp.Or[error](err, &engine.NotFoundError{What: "token"})
	}
	b.Who, b.Made = token.LoginName(table), token.CreatedAt.AsTime()
	b.Name, b.Login = nameOf(table, b.Who)
	if token.Batch() {
		b.LogName = token.LogName()
		if b.Login {
			return ofIdentity(c, table, &bearerRequest{Identity: engine.Text(b.Who), Unseen: true}, b)
		}
	} else {
		b.Accessors = append(b.Accessors, token.Accessor)
	}
	return []string{issuer.TokenKey(token.Key)}, nil
}

// nameOf returns the part of an identity after its mount. login is false for tokens that do not come from a login.
func nameOf(table *mounts.Table, who string) (name string, login bool) {
	m, name := table.Find(mounts.AuthPrefix + who)
	if m == nil {
		return "", false
	}
	return name, !m.IsTokenStore()
}

func ofIdentity(c *core.Call, table *mounts.Table, q *bearerRequest, b *incident.Bearer) (keys []string, err error) {
	d, err := principal.Load(&c.Tokens, string(q.Identity))
	if err != nil {
		return nil, err
	}
	text := string(q.Identity)
	m, err := d.One(text)
	switch name, login := nameOf(table, text); {
	case err != nil && login && name != "" && bool(q.Unseen):
		m.Principal, b.Who = &principal.Principal{}, text
	case err != nil:
		return nil, err
	case m.Logins == nil && m.Entity != nil:
		return nil, engine.Invalid("this entity has no logins: name a login, such as userpass/ann")
	case m.Logins == nil && m.RoleKey == "":
		b.Who = m.Name()
		return ofTokensNamed(c, table, b)
	default:
		b.Who = m.Name()
	}
	scope, err := d.Scope(b.Who)
	if err != nil {
		return nil, err
	}
	b.Logins = scope.Names()
	if m.RoleKey != "" {
		b.Logins = m.Members
	}
	b.Name, b.Login, b.Own = issuer.DisplayKey(table, scope.Keys[0]), true, slices.ContainsFunc(scope.Keys, c.Tokens.Who.Token.IsOf)
	b.OffSince, err = issuer.SuspendedSince(c.Tokens.Tx, scope.AllKeys())
	return scope.Keys, err
}

// ofTokensNamed is ofIdentity for tokens that do not come from a login.
func ofTokensNamed(c *core.Call, table *mounts.Table, b *incident.Bearer) (keys []string, err error) {
	b.Name, _ = nameOf(table, b.Who)
	found, err := tokens.Where(&c.Tokens, maxAccessors+1, func(t *tokens.Token) bool { return t.LoginName(table) == b.Who })
	if len(found) > maxAccessors {
		return nil, engine.Invalid("more than 100 tokens have this name: open the incident for one of them, by its accessor")
	}
	for _, token := range found {
		accessor, failure := tokens.AccessorOf(c.Tokens.Barrier, token.Key)
		b.Accessors, keys, err = append(b.Accessors, accessor), append(keys, issuer.TokenKey(token.Key)), cmp.Or(err, failure)
	}
	return keys, err
}

// addOwned counts a lease, and everything that is revoked with it.
func addOwned(c *core.Call, key fsm.Key, seen map[string]bool, b *incident.Bearer) error {
	if seen[string(key)] || len(seen) > 10*maxTokens {
		return nil
	}
	seen[string(key)] = true
	switch fsm.Space(key[0]) {
	case txn.SpaceToken:
		b.Tokens++
		b.Own = b.Own || string(key) == string(c.Tokens.Who.Owner)
	case txn.SpaceLease:
		id, err := c.Tokens.Barrier.Unblind(txn.SpaceLease, key)
		if err != nil {
			return err
		}
		if len(b.Leases) < maxLeases {
			b.Leases = append(b.Leases, strings.Join(id, "/"))
		}
	}
	owned, err := c.Tokens.View.Owned(key)
	if err != nil {
		return err
	}
	for err == nil && owned.Next() {
		err = addOwned(c, owned.Key(), seen, b)
	}
	errClose := owned.Close()
	return cmp.Or(err, errClose)
}
