package sys

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/core/internal/revoke"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

const suspensionPath = "sys/identity/off/"

type personRequest struct {
	Name string `path:"name" doc:"a name, a login such as userpass/ann, a role, an entity or its id, or an e-mail address; percent-encode it if needed"`
}

// issuedFields say how far a revocation follows what was issued.
type issuedFields struct {
	Services engine.Bool `json:"service_credentials" doc:"also revoke the service credentials that it has issued"`
	Since    string      `json:"since" doc:"with service_credentials: only those issued at this time or later, or within a duration such as 24h"`
}

func (f issuedFields) target(c *core.Call, keys []string) (revoke.Target, error) {
	since, err := parseTime("since", f.Since, c.Now())
	if f.Since != "" && !f.Services {
		err = &engine.InvalidError{Why: "since needs service_credentials"}
	}
	return revoke.Target{Keys: keys, Services: bool(f.Services), Since: since}, err
}

// begin prepares the first run of a revocation, and has the request run again after its commit.
func (f issuedFields) begin(c *core.Call, p *revoke.Progress, keys []string) (err error) {
	if p.Target, err = f.target(c, keys); err != nil {
		return err
	}
	c.Again()
	if err := p.Begin(&c.Leases); err != nil {
		return err
	}
	return revoke.SpareCaller(&c.Leases, p.Target)
}

// record audits what a complete revocation has revoked in mounts, and says what it leaves to the leader.
func record(c *core.Call, r *revoke.Result) {
	c.RecordAlso(r.Records)
	if r.Deferred > 0 {
		c.Warn("all of the tokens are rejected already, and the leader removes the last %d in the background", r.Deferred)
	}
}

type suspendRequest struct {
	personRequest
	issuedFields
	Emails engine.Strings `json:"emails" doc:"also suspend every login that reports one of these e-mail addresses, now or later"`
}

// scope is resolve, with the addresses added.
func (r *suspendRequest) scope(c *core.Call) (*principal.Directory, *principal.Scope, error) {
	d, scope, err := r.resolve(c)
	if err != nil {
		return nil, nil, err
	} else if len(r.Emails) > maxEmails {
		return nil, nil, engine.Invalid("emails can have %d addresses at most", maxEmails)
	}
	for _, address := range r.Emails {
		if address = strings.ToLower(address); !strings.Contains(address, "@") || strings.Contains(address, "/") || len(address) > issuer.MaxEmailBytes {
			return nil, nil, engine.Invalid("emails has a value that is not an e-mail address")
		} else if !c.MayAlsoAt(suspensionPath + address) {
			return nil, nil, &engine.DeniedError{Why: "permission denied: your policies do not allow this for one of the e-mail addresses"}
		}
		d.AddAddress(scope, address)
	}
	return d, scope, nil
}

const maxEmails = 32

type personNames struct {
	Keys []string `json:"keys"`
}

func identityRoutes() []engine.Route {
	const one = "identity/off/{name...}"
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbList, Path: "identity/off", Sudo: true, Summary: "List the suspended names."}, listSuspended),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one, Sudo: true,
			Summary: "Show whom a name matches, and what suspending it would revoke and leave."}, previewSuspension),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one, Writes: true, Sudo: true,
			Summary: "Suspend an identity: deny its logins, and revoke its tokens and what they have issued."}, suspend),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: one, Writes: true, Sudo: true, Summary: "Let a suspended identity log in again."}, resume),
	}
}

func listSuspended(c *core.Call, _ *struct{}) (*personNames, error) {
	d, err := principal.Load(&c.Tokens, "")
	if err != nil {
		return nil, err
	}
	names, err := d.Suspended()
	if err == nil && len(names) == 0 {
		err = &engine.NotFoundError{What: "suspended names"}
	}
	return &personNames{names}, err
}

// A suspension is the state of one request. The name is resolved once, because revoking tokens removes some of an identity's
// names.
type suspension struct {
	revoke.Progress
	identities, warnings []string
	entities             []string      // the ids of those that it covers
	access               []issued.Item // their temporary access
}

// resolve finds the identities that a request means. Policies name identities by their plain names, so any other form also needs
// permission for the plain name.
func (r *personRequest) resolve(c *core.Call) (*principal.Directory, *principal.Scope, error) {
	d, err := principal.Load(&c.Tokens, r.Name)
	if err != nil {
		return nil, nil, err
	}
	scope, err := d.Scope(r.Name)
	if err != nil {
		return nil, nil, err
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, nil, err
	}
	name := scope.Keys[0]
	if issuer.DisplayKey(table, name) != name {
		_, name, _ = strings.Cut(name, "/")
		name = strings.TrimPrefix(name, "role/")
	}
	if name != r.Name && !c.MayAlsoAt(suspensionPath+name) {
		return nil, nil, &engine.DeniedError{Why: "permission denied: your policies do not allow this for the identity's plain name"}
	}
	return d, scope, nil
}

func (s *suspension) describe(d *principal.Directory, scope *principal.Scope, text string) {
	s.identities, s.warnings = scope.Names(), nil
	if len(scope.Matches) == 0 {
		s.warnings = []string{"nobody matched this name" + d.Suggest(text) + ", so a suspension only blocks it in advance"}
	}
	s.entities = nil
	for _, m := range scope.Matches {
		if m.Entity != nil {
			s.entities = append(append(s.entities, m.Entity.ID), m.Entity.Merged...)
		}
	}
	for _, m := range sliceops.First(scope.Others, 5) {
		s.warnings = append(s.warnings, "the name also matches "+m.Name()+", which this does not suspend")
	}
}

// findAccess returns the identities' approval requests and temporary access, and adds them to the response.
func (s *suspension) findAccess(c *core.Call) ([]*approvals.Request, error) {
	all, err := approvals.All(c.Tokens.Tx)
	all = slices.DeleteFunc(all, func(r *approvals.Request) bool {
		return r.Refusal != nil || !slices.Contains(s.entities, r.Asker.Entity)
	})
	for _, r := range all {
		item := issued.Item{Kind: issued.TemporaryAccess, Path: cmp.Or(r.Policy, approvals.Describe("", r.Operation, r.Path)), ID: r.ID, Issued: r.Given, Until: r.Expires}
		if r.Policy == "" {
			item.Kind = issued.HeldRequest
		} else if r.Given.IsZero() {
			item.Kind = issued.AccessRequest
		}
		s.access = append(slices.DeleteFunc(s.access, func(i issued.Item) bool { return i.ID == r.ID }), item)
	}
	return all, err
}

// endAccess stages the end of some of what findAccess returns, and reports whether there was any.
func (s *suspension) endAccess(c *core.Call) (bool, error) {
	const perBatch = 50
	all, err := s.findAccess(c)
	if err != nil || len(all) == 0 {
		return false, err
	}
	all = sliceops.First(all, perBatch)
	for _, r := range all {
		if _, err := approvals.Find(c.Tokens.Tx, r.ID); err != nil { // its guard conflicts with a concurrent approval
			return false, err
		}
	}
	return true, approvals.EndAll(c.Tokens.Tx, all)
}

func (s *suspension) response(c *core.Call, r *revoke.Result) (*issued.Suspension, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	out := &issued.Suspension{Name: issuer.DisplayKey(table, s.Target.Keys[0]), Identities: s.identities, Mounts: map[string]int{}, Report: r.Report}
	denied, err := deny.For(&c.Tokens)
	if err != nil {
		return nil, err
	}
	out.Revoked, out.Left = slices.Concat(s.access, out.Revoked), denied.Disclosures(out.Left)
	if len(s.identities) > 0 && (!s.Target.Services || !s.Target.Since.IsZero()) {
		out.Unlisted = "batch tokens from its service credentials, if any: they are not stored, and stay valid until they expire"
	}
	for id, n := range r.Tokens {
		out.Ended += n
		if table.ByID[id] != nil {
			out.Mounts[table.ByID[id].Path] = n
		}
	}
	for _, warning := range s.warnings {
		c.Warn("%s", warning)
	}
	out.Since, err = issuer.SuspendedSince(c.Tokens.Tx, s.Target.Keys)
	return out, err
}

func previewSuspension(c *core.Call, r *suspendRequest) (*issued.Suspension, error) {
	d, scope, err := r.scope(c)
	if err != nil {
		return nil, err
	}
	s := &suspension{}
	s.describe(d, scope, r.Name)
	if s.Target, err = r.target(c, scope.Keys); err != nil {
		return nil, err
	}
	found, err := revoke.Find(&c.Leases, s.Target)
	_, errAccess := s.findAccess(c)
	if err := cmp.Or(err, errAccess); err != nil {
		return nil, err
	}
	if err := warnOfObstacles(c, d, scope); err != nil {
		return nil, err
	}
	if err := s.notifyFeatures(c, true); err != nil {
		return nil, err
	}
	s.Target.Keys = scope.AllKeys() // it may be suspended under another name
	return s.response(c, found.Preview())
}

// suspend first commits the suspension, so each later run finds every login that was admitted before, at whatever node.
func suspend(c *core.Call, r *suspendRequest) (*issued.Suspension, error) {
	s := engine.Memory[suspension](c.Call)
	if !c.Continued {
		d, scope, err := r.scope(c)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(scope.Keys, c.Tokens.Who.Token.IsOf) {
			return nil, engine.Invalid("this is your own name, and you would lock yourself out: have somebody else suspend it")
		}
		s.describe(d, scope, r.Name)
		if err := r.begin(c, &s.Progress, scope.Keys); err != nil {
			return nil, err
		}
		if err := revoke.Suspend(&c.Leases, s.Target); err != nil {
			return nil, err
		}
		if err := scope.Remember(c.Tokens.Tx, true); err != nil {
			return nil, err
		}
		return nil, s.notifyFeatures(c, false)
	}
	if off, err := c.Tokens.Off.Any(s.Target.Keys[:1]); err != nil || !off { // an administrator has lifted it meanwhile
		s.Progress = revoke.Progress{Target: s.Target}
		c.Again()
		if err != nil {
			return nil, err
		}
		if err := s.Begin(&c.Leases); err != nil {
			return nil, err
		}
		return nil, revoke.Suspend(&c.Leases, s.Target)
	}
	if ended, err := s.endAccess(c); err != nil || ended {
		c.Again()
		return nil, err
	}
	result, err := s.Step(&c.Leases)
	if err != nil || result == nil {
		c.Again()
		return nil, err
	}
	record(c, result)
	return s.response(c, result)
}

type resumeRequest struct {
	personRequest
	Resolve engine.Bool `json:"resolve" doc:"fail if the name is not suspended and matches nobody"`
}

// resume removes every key that suspends the identity. Others who share one of its names stay suspended.
func resume(c *core.Call, r *resumeRequest) (*none, error) {
	d, scope, err := r.resolve(c)
	if err != nil {
		// A name that is listed as suspended can always be removed, even if it has become ambiguous.
		if off, failure := c.Tokens.Off.Any([]string{r.Name}); failure == nil && off && errors.As(err, new(*engine.InvalidError)) {
			return nil, c.Tokens.Off.Remove(r.Name)
		}
		return nil, err
	}
	removed := false
	for _, key := range sliceops.SortedSet(append(scope.AllKeys(), principal.Normalize(r.Name))) {
		if off, err := c.Tokens.Off.Any([]string{key}); err != nil {
			return nil, err
		} else if !off {
			continue
		}
		var others revoke.Target
		for _, m := range d.Covered(key) {
			if !scope.Has(m.Principal) {
				others.Keys = append(others.Keys, m.LoginKeys()...)
			}
		}
		if len(others.Keys) > 0 && !issuer.Recorded(c.Tokens.Tx) {
			c.Warn("the name %s stays suspended, because somebody else has it too", key)
			continue
		}
		if err := revoke.Suspend(&c.Leases, others); err != nil {
			return nil, err
		}
		if err := c.Tokens.Off.Remove(key); err != nil {
			return nil, err
		}
		removed = true
	}
	if !removed && len(scope.Matches) == 0 && bool(r.Resolve) {
		return nil, d.NotFound(r.Name)
	}
	if err := scope.Remember(c.Tokens.Tx, false); err != nil {
		return nil, err
	}
	return nil, warnOfObstacles(c, d, scope)
}

func warnOfObstacles(c *core.Call, d *principal.Directory, scope *principal.Scope) error {
	lines, err := d.Obstacles(scope)
	for _, line := range lines {
		c.Warn("%s", line)
	}
	return err
}

func (s *suspension) notifyFeatures(c *core.Call, preview bool) error {
	for _, f := range features() {
		if hook := f.Manifest.Suspended; hook != nil {
			if err := hook(c.Call, s.entities, preview); err != nil {
				return err
			}
		}
	}
	return nil
}
