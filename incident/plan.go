package incident

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
)

// A Wish is a request for an incident plan. One of its first five fields says what has leaked.
type Wish struct {
	Secret, Identity, Accessor, Finding string
	Token                               string // the token itself

	Since  time.Time
	Now    bool     // old values get no grace period
	Freeze []string // additional identities to suspend
	// Review has patterns of paths and identities. Matching changes are not reverted, and matching identities do not become suspects.
	Review []string
	Drill  bool
	Why    string

	// Force plans the steps that may stop applications like all others, instead of having each ask.
	Force bool
	// LockOut, if set, is asked before the search whether to run the steps that lock the leaked identity or token out.
	LockOut func(steps []Step) bool
}

// A Refusal is the error for an incident that cannot be planned, with a hint.
type Refusal struct{ Why, Hint string }

func (r *Refusal) Error() string { return r.Why }

var errOwn = &Refusal{"your own token would be revoked, and until then the attacker could read each new value",
	"Use another token: log in as someone else, or create one with 'conclave token create --orphan'. Then run this again."}

type planner struct {
	*Incident
	ctx      context.Context
	api      API
	request  Wish
	coverage assessment.Result

	cluster      Lines     // says what the cluster supports
	leaked       string    // the identity whose login or token has leaked
	earlier      *Incident // the one whose search is repeated, if any
	lacksRecords bool      // a search of the audit logs was incomplete

	// These are read when they are first needed.
	active    *activeIdentities
	deletions *history
	moved     *moves
}

// newPlanner begins a plan. If earlier is not nil, the plan has further steps for that incident.
func newPlanner(ctx context.Context, api API, earlier *Incident) (*planner, error) {
	p := &planner{Incident: &Incident{}, ctx: ctx, api: api, coverage: assessment.Of(), earlier: earlier}
	if earlier != nil {
		p.Since, p.Now, p.leaked = earlier.Since, earlier.Now, earlier.Scope.Who
	}
	if err := api.Do(ctx, engine.VerbRead, Mount, nil, &p.cluster); api.Passing(err) { // otherwise it plans as for an older cluster
		return nil, err
	}
	return p, nil
}

// Plan determines who and what is affected, and which steps are needed. It changes nothing, unless Wish.LockOut agrees.
func Plan(ctx context.Context, api API, w Wish) (*Incident, error) {
	scope := Scope{Secrets: []insight.Secret{}, Readers: []Reader{}}
	p, err := newPlanner(ctx, api, nil)
	if err != nil {
		return nil, err
	}
	p.Incident = &Incident{Why: w.Why, Since: w.Since.UTC(), Drill: w.Drill, Now: w.Now, Scope: scope}
	p.request = w
	switch {
	case w.Finding != "":
		err = p.ofFinding(w.Finding)
	case w.Secret != "":
		err = p.ofSecret(w.Secret)
	case w.Identity != "":
		err = p.ofIdentity(w.Identity)
	default:
		err = p.ofToken()
	}
	for _, who := range w.Freeze {
		if err == nil {
			_, err = p.freeze(who)
			p.changesNotFollowed(who, who)
		}
	}
	p.finish()
	return p.Incident, err
}

func (p *planner) order() {
	slices.SortStableFunc(p.Steps, func(a, b Step) int { return cmp.Compare(slices.Index(Kinds, a.Kind), slices.Index(Kinds, b.Kind)) })
}

// beyond plans steps for the secrets that the attacker has read or was sent, and that the incident does not cover yet.
func beyond(ctx context.Context, api API, i *Incident, attacker *Bearer) (*Incident, error) {
	p, err := newPlanner(ctx, api, i)
	if err != nil {
		return nil, err
	}
	for _, item := range cmp.Or(i.StillValid, &issued.Report{}).Left {
		if item.Kind == issued.SentSecret {
			attacker.Sent = append(attacker.Sent, item.Path)
		}
	}
	err = p.addReads(attacker, i.knows)
	if err == nil && attacker.Who == i.lastRechecked() {
		err = p.addBeneficiaries(i)
	}
	p.finish()
	return p.Incident, err
}

func (p *planner) gap(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(p.Scope.Gaps, text) {
		p.Scope.Gaps = append(p.Scope.Gaps, text)
	}
}

func (p *planner) ofFinding(id string) error {
	var found struct {
		Findings []struct {
			Store secretloc.Note `json:"store"`
		} `json:"findings"`
	}
	mount, bare := "findings", id
	if i := strings.LastIndexByte(id, '/'); i >= 0 {
		mount, bare = id[:i], id[i+1:]
	}
	err := p.api.Do(p.ctx, engine.VerbRead, mount+"/search", map[string]any{"id": bare, "state": "open,curing,accepted,gone"}, &found)
	switch {
	case err != nil && !p.api.Missing(err):
		return err
	case len(found.Findings) != 1:
		return &Refusal{fmt.Sprintf("%d findings have an id with this prefix", len(found.Findings)), "'conclave report findings list' shows the ids."}
	case found.Findings[0].Store.Path == "":
		return &Refusal{"the finding does not match a secret in this cluster",
			"Revoke the value at the provider. If the cluster stores it, pass its path with --secret."}
	}
	p.Why = cmp.Or(p.Why, "the finding "+id)
	return p.ofSecret(found.Findings[0].Store.Path)
}

func detailOf(ctx context.Context, api API, path string) (*insight.Detail, error) {
	d := &insight.Detail{}
	return d, api.Do(ctx, engine.VerbRead, insight.Find("secret").Path(path), nil, d)
}

func (p *planner) identity(who string) (*insight.Identity, error) {
	i := &insight.Identity{}
	return i, p.api.Do(p.ctx, engine.VerbRead, insight.Find("identity").Path(who), nil, i)
}

// The plan looks up the other secrets of up to alsoOf readers, and lists alsoShown of those secrets.
const alsoOf, alsoShown = 50, 5

func (p *planner) ofSecret(path string) error {
	if planned, err := p.ofCertificates(path); planned {
		return err
	}
	d, err := detailOf(p.ctx, p.api, path)
	if p.api.Missing(err) && strings.HasPrefix(path, "sys/") {
		return &Refusal{"this value is stored below sys/, and not in a secret, so an incident cannot rotate it",
			"Replace it at the provider, and then where it is stored. 'conclave audit query --value' finds who has written or read it."}
	} else if p.api.Missing(err) {
		return &Refusal{"there is no secret or role at this path", "Include the mount, such as secret/app/db or database/static-creds/web."}
	} else if err != nil {
		return err
	}
	p.Target = Target{OfSecret, d.Secret.Path}
	p.noteSpan(d.Basis)
	if d.Secret.Kind == engine.KindDynamic {
		for _, prefix := range append([]string{d.Secret.Path}, d.LeasePaths...) {
			p.add(Step{Kind: RevokeLeases, Target: prefix})
		}
	}
	if err := p.addSecret(d); err != nil {
		return err
	}
	for i := range sliceops.First(p.Scope.Readers, alsoOf) {
		r := &p.Scope.Readers[i]
		did, err := p.identity(r.Who)
		if err != nil {
			return err
		}
		r.Also = slices.DeleteFunc(p.readSince(did, p.Since), func(secret string) bool { return secret == r.Secret })
		r.Also, r.More = sliceops.First(r.Also, alsoShown), max(len(r.Also)-alsoShown, 0)
	}
	if len(p.request.Freeze) == 0 && len(p.Scope.Readers) > 0 {
		p.gap("Everyone who can read it will get the new value. If one of them is the attacker, add --freeze WHO.")
	}
	return nil
}

func (p *planner) noteSpan(b insight.Basis) {
	if b.Withheld {
		p.omit("denied secrets", "The plan lacks any secrets that its author's policies deny. Have someone without that restriction check the same target with --drill.")
	}
	if b.RepeatsWait && b.Now.Sub(p.Since) < insight.RepeatLag {
		p.gap("Repeated reads from the last minutes are not counted yet, so applications that have exited may be missing. 'conclave audit query' shows them.")
	}
	if known := cmp.Or(b.UsesSince, b.Now); known.After(p.Since) {
		p.gap("Reads are recorded only since %s, so the list of readers may lack earlier ones.", humanize.ShortStamp(known))
	}
}

// readSince lists the secrets that an identity has read or written. An identity's times are rounded down to the hour.
func (p *planner) readSince(i *insight.Identity, since time.Time) (secrets []string) {
	for _, d := range i.Paths.Rows {
		if secret := cmp.Or(d.Secret, d.Written); secret != "" && d.Last.Add(time.Hour).After(since) && !slices.Contains(secrets, secret) {
			secrets = append(secrets, secret)
		}
	}
	return secrets
}

// addSecret adds a secret, its readers, and the steps that replace it and its copies.
func (p *planner) addSecret(d *insight.Detail) error {
	s := d.Secret
	p.Scope.Secrets = append(p.Scope.Secrets, s)
	for _, r := range d.Readers.Rows {
		if (r.Tokens > 0 || !r.Person && s.Kind != engine.KindDynamic || !r.Last.Before(p.Since)) && len(p.Scope.Readers) < MaxReaders {
			p.Scope.Readers = append(p.Scope.Readers, Reader{Secret: s.Path, Reader: r})
		}
	}
	switch {
	case s.Kind == engine.KindDynamic: // its credentials are revoked with their leases
		return nil
	case d.Honeytoken:
		p.gap("%s is a honeytoken, so it needs no new value. Reading or patching it would raise an alert about you.", s.Path)
		return nil
	}
	if err := p.addReplacements(d); err != nil {
		return err
	}
	for _, to := range d.Destinations {
		p.gap("The sync %s copies %s to %s. Whoever can read it there gets the new value too, and its consumers there are not waited for. "+
			"A stopped sync delivers nothing.", to.Sync, s.Path, to.Place)
	}
	var manual []string
	for _, c := range d.Credentials {
		if s.Rotate != "" && !c.Rotated {
			manual = append(manual, c.Field)
		}
	}
	if manual != nil {
		p.gap("The rotator of %s does not replace %s. Replace that manually.", s.Path, someOf(manual))
	}
	return nil
}

func (p *planner) lookUp(by, value string) (*Bearer, error) {
	b := &Bearer{}
	return b, p.api.Do(p.ctx, engine.VerbWrite, Mount+"/bearer", map[string]any{by: value, "since": p.Since.Format(time.RFC3339)}, b)
}

func (p *planner) bearer(by, value string) (*Bearer, error) {
	b, err := p.lookUp(by, value)
	if err != nil {
		return b, err
	}
	if b.Own && !p.Drill {
		return b, errOwn
	}
	return b, nil
}

// changesNotFollowed has no time in its text, because a confirmed plan must equal its preview.
func (p *planner) changesNotFollowed(subject, who string) {
	p.omit(subject, "No step undoes what %s has configured, such as policies, roles, or a CA's ACME and CRL settings. Review those changes: "+
		"conclave audit query --event config,policy,access --who '%s'", who, strings.ReplaceAll(who, "'", `'\''`))
}

func (p *planner) freeze(who string) (*Bearer, error) {
	b, err := p.bearer("identity", who)
	switch {
	case p.api.Missing(err):
		return nil, &Refusal{who + ": " + err.Error(), "Give the auth method's mount and the name there, such as userpass/ann or approle/web."}
	case err != nil:
		return nil, err
	case b.Login:
		p.add(Step{Kind: Freeze, Target: b.Who})
		p.addRevokeLogin(b.Who)
		p.addIssued(b, b.Who)
	}
	for n, accessor := range b.Accessors {
		p.add(Step{Kind: RevokeToken, Target: accessor})
		own := &Bearer{Services: b.Services}
		if n == 0 && !b.Login {
			own = b
		}
		p.addIssued(own, accessor)
	}
	return b, nil
}

func (p *planner) ofIdentity(who string) error {
	b, err := p.freeze(who)
	if err != nil {
		return err
	}
	p.Target = Target{OfIdentity, b.Who}
	return p.addAttacker(b)
}

func (p *planner) ofToken() error {
	by, value := "accessor", p.request.Accessor
	if value == "" {
		by, value = "token", p.request.Token
	}
	b, err := p.bearer(by, value)
	switch {
	case p.api.Missing(err):
		return &Refusal{"this is not an active token of this cluster",
			"If it has expired or was revoked, it may have read secrets earlier: open the incident with --identity WHO."}
	case err != nil:
		return err
	case len(b.Accessors) > 0:
		p.Target = Target{OfToken, b.Accessors[0]}
		p.add(Step{Kind: RevokeToken, Target: b.Accessors[0]})
		p.addIssued(b, b.Accessors[0])
		p.gap("Usage is recorded per identity, so everything that %s has read since the token was created counts as leaked.", b.Who)
	case b.Login:
		p.Target = Target{OfIdentity, b.Who}
		p.add(Step{Kind: Freeze, Target: b.Who})
		p.addIssued(b, b.Who)
		p.gap("A batch token cannot be revoked individually. Suspending its identity invalidates it, even after the suspension is lifted.")
	default:
		return &Refusal{"this is a batch token without a login, which cannot be revoked individually",
			"Revoke its parent token, or invalidate all batch tokens with 'conclave operator rotate' and 'conclave operator rewrap'."}
	}
	if b.Made.After(p.Since) {
		p.Since = b.Made
	}
	return p.addAttacker(b)
}

const (
	maxLogins     = 50
	unnamedTokens = "token/token"
)

// addAttacker adds what the attacker has changed, and what they and the identities that they have set up know.
func (p *planner) addAttacker(b *Bearer) error {
	p.coverage.Expect(subjectLogins, subjectWrites, subjectReads)
	p.coverage.Examined(subjectLogins)
	p.leaked = b.Who
	p.lockOutFirst(b)
	suspects, err := p.addChanges(b)
	for _, suspect := range append(suspects, b) { // the scope keeps the last one's name
		if err == nil {
			err = p.addKnown(suspect)
		}
	}
	if err != nil {
		return err
	}
	p.coverage.Examined(subjectReads)
	if p.lacksRecords {
		p.add(searchStep(b.Who))
	}
	return p.addBeneficiaries(p.Incident)
}

// addKnown adds what a suspect has read or written. They may read more until they are locked out, so a last step checks again.
func (p *planner) addKnown(b *Bearer) error {
	logins := b.Logins
	if len(logins) == 0 {
		logins = []string{b.Who}
	}
	logins = slices.Concat(logins, b.Through)
	if len(b.Through) > 0 {
		p.gap("It has issued credentials for %s. Usage is recorded per identity, so all their reads count as leaked.", someOf(b.Through))
	}
	if len(logins) > maxLogins {
		p.omit(subjectReads, "Reads are known only for %d of the %d logins of %s.", maxLogins, len(logins), b.Who)
	}
	if slices.Contains(logins, unnamedTokens) {
		p.gap("%s stands for all tokens without a display name, including other people's, so secrets that only those have read get steps too. "+
			"Skip the steps of a secret that no leaked token was allowed to read.", unnamedTokens)
	}
	if len(b.Sent) > 0 {
		p.gap("Its syncs, rotators or connections have sent %s, which counts as a read.", someOf(b.Sent))
	}
	logName := b.LogName
	for _, who := range sliceops.First(logins, maxLogins) {
		p.add(Step{Kind: Recheck, Target: who})
		if err := p.addReads(&Bearer{Who: who, Sent: b.Sent, Promoted: b.Promoted}, p.knows); err != nil {
			return err
		}
		if who == b.Who {
			logName = cmp.Or(logName, p.Scope.LogName)
		}
	}
	p.Scope.Who, p.Scope.LogName = b.Who, logName
	return nil
}

// IsRefusal returns the Refusal in an error, or nil.
func IsRefusal(err error) *Refusal {
	var r *Refusal
	errors.As(err, &r)
	return r
}
