// Package incidents stores the plans and progress of package incident, evaluates open incidents against the stored values
// (evaluate.go), and lets the leader continue confirmed ones (driver.go).
//
// Invariant: the target and the steps never change once an incident is opened, though further secrets may be added, and paths
// follow a moved mount. The cluster records who changed the state of a step, and when. An open incident is never deleted.
//
// Start at Routes.
package incidents

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/incidentlist"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/leaked"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// An incident has several records, so that updating a step does not rewrite the evidence.
var (
	lists     = incidentlist.Table // kind 1
	plans     = incidentlist.Plans // kind 2
	progress  = txn.Table[[]incident.Progress]{Space: txn.SpaceIncident, Kind: 3}
	evidences = txn.Table[incident.Evidence]{Space: txn.SpaceIncident, Kind: 4}

	// These exist from levels.Revocation on, while the incident is open.
	trackings     = txn.Table[tracking]{Space: txn.SpaceIncident, Kind: 5}
	confirmations = txn.Table[confirmation]{Space: txn.SpaceIncident, Kind: 6}
)

type list = incidentlist.List

const (
	maxIncidents = 1000
	maxBytes     = 2 << 20 // of a plan, and of its evidence
	maxText      = 1024
)

func listIn(t *txn.Tx) (*list, error) {
	l, err := lists.Get(t, "")
	return cmp.Or(l, &list{Lines: []incident.Line{}}), err
}

// Held returns the earliest time from which open incidents need the audit log, or zero if none is open.
func Held(t *txn.Tx) (since time.Time, err error) {
	l, err := listIn(t)
	for _, line := range l.Lines {
		if line.Closed.At.IsZero() && !line.Drill && (since.IsZero() || line.Since.Before(since)) {
			since = line.Since
		}
	}
	return since, err
}

// CountOpen counts the open incidents, without drills.
func CountOpen(t *txn.Tx) (n int, err error) {
	l, err := listIn(t)
	for _, line := range l.Lines {
		if line.Closed.At.IsZero() && !line.Drill {
			n++
		}
	}
	return n, err
}

// Routes returns the routes below sys/incidents.
func Routes() []engine.Route {
	write := func(path, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbWrite, Path: "incidents" + path, Writes: true, Together: "incidents", Summary: summary}
	}
	remove := write("/{id}", "Delete a closed incident and its evidence.")
	remove.Verb, remove.Sudo = engine.VerbDelete, true
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "incidents", Summary: "List the incidents, the newest first."}, listIncidents),
		core.NewRoute(write("", "Open an incident with a plan. If one is already open for the same target, return that."), open),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "incidents/bearer",
			Summary: "Show who owns a token, and what revoking it or an identity would also revoke."}, describeBearer),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "incidents/reversals",
			Summary: "Show how to revert changes that the audit log has recorded."}, planReversals),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "incidents/writes",
			Summary: "Show what the writes that the audit log has recorded have left behind."}, classifyWrites),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "incidents/{id}", Summary: "Read an incident, with its steps and evidence."},
			func(c *core.Call, q *byID) (*incident.Incident, error) { return load(c, q.ID) }),
		core.NewRoute(write("/{id}/steps/{step}", "Record the state of a step."), noteStep),
		core.NewRoute(write("/{id}/more", "Add further secrets to an incident, with their steps."), extend),
		core.NewRoute(write("/{id}/evaluate", "Check the steps against the stored values, and search for copies of leaked values."), evaluateIncident),
		core.NewRoute(write("/{id}/confirm", "Have the leader continue an incident with the caller's permissions."), confirm),
		core.NewRoute(write("/{id}/evidence", "Attach audit records to an incident."), keepEvidence),
		core.NewRoute(write("/{id}/close", "Close an incident. The audit log is no longer retained for it."), closeIncident),
		core.NewRoute(remove, removeIncident),
	}
}

func listIncidents(c *core.Call, _ *struct{}) (*incident.Lines, error) {
	l, err := listIn(c.Tokens.Tx)
	if err != nil {
		return nil, err
	}
	f, err := deny.For(&c.Tokens)
	if err != nil {
		return nil, err
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	return &incident.Lines{Now: c.Now().UTC(), Incidents: maskedLines(f, l.Lines), Promoted: promoted(c),
		Decides: c.View.FeatureLevel() >= levels.Decisions, PeopleMounts: peopleMounts(table, f)}, nil
}

type byID struct {
	ID string `path:"id" doc:"the number of the incident"`
}

func stamp(c *core.Call, note string) (incident.Stamp, error) {
	c.Timely()
	by, err := c.Tokens.CallerName()
	return incident.Stamp{At: c.Now().UTC(), By: by, Note: strings.ToValidUTF8(note[:min(len(note), maxText)], "")}, err
}

// decode reads an object of a request.
func decode(field string, sent engine.Object, to any) error {
	raw, err := json.Marshal(sent)
	if err == nil && len(raw) > maxBytes {
		return engine.Invalid("%s", field+" has more than 2 MiB")
	}
	if err != nil || sent == nil || json.Unmarshal(raw, to) != nil {
		return engine.Invalid("%s", field+" is missing, or does not have the format that reading an incident returns")
	}
	return nil
}

type openRequest struct {
	Incident engine.Object `json:"incident" limit:"4MiB" doc:"the plan, in the format that reading an incident returns: target, since, affected and steps"`
}

// needsDecisions reports whether a node before levels.Decisions would misunderstand a step.
func needsDecisions(s incident.Step) bool {
	return s.Asks != "" || s.Kind == incident.RevokeLogin || s.Kind == incident.RevokeIssued || s.Kind == incident.RevokeEarlier
}

func check(t *txn.Tx, i *incident.Incident) error {
	fits := func(name string) bool { return name != "" && len(name) <= maxText }
	switch {
	case t.View.FeatureLevel() < levels.Decisions && slices.ContainsFunc(i.Steps, needsDecisions):
		return engine.Invalid("a node of an earlier release cannot run some of these steps: upgrade all nodes first")
	case !slices.Contains([]string{incident.OfSecret, incident.OfToken, incident.OfIdentity}, i.Target.Kind) || !fits(i.Target.Name) || len(i.Why) > maxText:
		return engine.Invalid("the target must be a secret, a token or an identity, and the fields name and why can have at most 1024 bytes")
	case i.Since.IsZero():
		return engine.Invalid("since is missing")
	case len(i.Steps) > incident.MaxSteps:
		return engine.Invalid("the plan has more than 3500 steps")
	case slices.ContainsFunc(i.Steps, func(s incident.Step) bool {
		return !slices.Contains(incident.Kinds, s.Kind) || !fits(s.Target) || len(s.Asks) > maxText
	}):
		return engine.Invalid("a step has an unknown kind, or no target")
	case slices.ContainsFunc(i.Steps, func(s incident.Step) bool {
		return (s.Kind == incident.Revert || s.Kind == incident.Review) != (s.Changes != nil) || s.Changes != nil && len(*s.Changes) == 0
	}):
		return engine.Invalid("the steps that revert or review must have changes, and no other may")
	}
	return nil
}

func open(c *core.Call, q *openRequest) (*incident.Incident, error) {
	t, i := c.Tokens.Tx, &incident.Incident{}
	if err := decode("incident", q.Incident, i); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(i.Steps, incident.Step.OnCertificates) {
		if err := t.CheckKeywords(levels.Mount, "pki"); err != nil {
			return nil, err
		}
	}
	l, err := listIn(t)
	if err != nil {
		return nil, err
	}
	if err := check(t, i); err != nil {
		return nil, err
	}
	if err := checkTarget(c, i.Target); err != nil {
		return nil, err
	}
	if err := checkSteps(c, i.Steps...); err != nil {
		return nil, err
	}
	for _, line := range l.Lines {
		if line.Target == i.Target && line.Closed.At.IsZero() && !line.Drill && !i.Drill {
			return load(c, strconv.Itoa(line.ID))
		}
	}
	if err := evict(t, l); err != nil {
		return nil, err
	}
	l.Last++
	if i.Opened, err = stamp(c, ""); err != nil {
		return nil, err
	}
	i.ID, i.Closed, i.Evidence = l.Last, incident.Stamp{}, nil
	i.Tracked, i.Confirmed, i.StillValid, i.Result = false, incident.Stamp{}, nil, nil
	if t.View.FeatureLevel() < levels.Decisions {
		i.Scope.Coverage = nil
	}
	for n, s := range i.Steps {
		i.Steps[n] = incident.Step{Kind: s.Kind, Target: s.Target, Of: s.Of, Changes: s.Changes, Asks: s.Asks, State: incident.Planned}
	}
	e, err := newEvaluation(c.Context, &c.Mounts, i)
	if err != nil {
		return nil, err
	}
	l.Lines = slices.Insert(l.Lines, 0, lineOf(i))
	if err := e.track(visibleTo(c), time.Time{}); err != nil {
		return nil, err
	}
	if err := e.saveRecords(); err != nil {
		return nil, err
	}
	if err := lists.Put(t, "", l); err != nil {
		return nil, err
	}
	return e.response(c)
}

// evict deletes the oldest drill, or else the oldest closed incident, so that nobody has to clean up during an emergency.
func evict(t *txn.Tx, l *list) error {
	if len(l.Lines) < maxIncidents {
		return nil
	}
	for _, drills := range []bool{true, false} {
		for at, line := range slices.Backward(l.Lines) {
			if line.Drill || !drills && !line.Closed.At.IsZero() {
				return drop(t, l, at)
			}
		}
	}
	return engine.Invalid("1000 incidents are open: close some")
}

func lineOf(i *incident.Incident) incident.Line {
	l := incident.Line{ID: i.ID, Target: i.Target, Drill: i.Drill, Since: i.Since, Opened: i.Opened, Closed: i.Closed, Steps: len(i.Steps), Left: i.Left()}
	for _, s := range i.Steps {
		switch {
		case s.Kind != incident.Freeze || i.Drill || s.State == incident.Skipped || s.Unapproved():
		case s.State != incident.Undone:
			l.Freezes = append(l.Freezes, s.Target)
		case s.FoundOn():
			l.Thawed = append(l.Thawed, s.Target)
		}
	}
	return l
}

// load returns an incident with its steps checked against the current values. It stores nothing.
func load(c *core.Call, id string) (*incident.Incident, error) {
	e, err := loadFor(c, id)
	if err != nil {
		return nil, err
	}
	if e.Evidence, err = evidences.Get(c.Tokens.Tx, id); err != nil {
		return nil, err
	}
	if err := e.checkSteps(); err != nil {
		return nil, err
	}
	if err := e.findStillValid(c); err != nil {
		return nil, err
	}
	return e.response(c)
}

func loadSteps(t *txn.Tx, id string) (*incident.Incident, error) {
	i, err := plans.Get(t, id)
	if err != nil || i == nil {
		return nil, cmp.Or[error](err, &engine.NotFoundError{What: "incident"})
	}
	steps, err := progress.Get(t, id)
	if steps != nil {
		for n, p := range *steps {
			i.Steps[n].Progress = p
		}
	}
	return i, err
}

// relist updates an incident's entry in the list.
func relist(t *txn.Tx, i *incident.Incident) error {
	l, err := listIn(t)
	if err != nil {
		return err
	}
	l.Lines[slices.IndexFunc(l.Lines, func(l incident.Line) bool { return l.ID == i.ID })] = lineOf(i)
	return update(t, lists, "", l)
}

var errClosed = engine.Invalid("the incident is closed")

type stepRequest struct {
	byID
	Step    string      `path:"step" doc:"its number, from 1"`
	State   string      `json:"state" doc:"planned, begun, waiting, failed, done, skipped or undone"`
	Note    engine.Text `json:"note" doc:"free text; on a replace step that is done, the prefix 'confirmed: ' declares that its remaining values are not secret"`
	Version engine.Int  `json:"version" doc:"the state that the step recorded before its first change; only the first value is stored"`
	Approve engine.Bool `json:"approve" doc:"lets a step run that waits for an approval"`
}

func noteStep(c *core.Call, q *stepRequest) (*incident.Progress, error) {
	state := incident.State(q.State)
	i, err := loadFor(c, q.ID)
	if err != nil {
		return nil, err
	}
	n, err := strconv.Atoi(q.Step)
	switch {
	case err != nil || n < 1 || n > len(i.Steps) || !slices.Contains(incident.States, state) || q.Version < 0:
		return nil, engine.Invalid("the incident has no step of this number, or the state is unknown")
	case !i.Open() && state != incident.Undone:
		return nil, errClosed
	}
	if err := checkSteps(c, i.Steps[n-1]); err != nil {
		return nil, err
	}
	p := &i.Steps[n-1].Progress
	before := i.Steps[n-1]
	if p.Stamp, err = stamp(c, string(q.Note)); err != nil {
		return nil, err
	}
	p.State, p.Version = state, cmp.Or(p.Version, uint64(q.Version))
	p.Approved = p.Approved || bool(q.Approve) && before.Asks != ""
	if state == incident.Planned && before.Kind != incident.Freeze { // a freeze step must remember the identity's earlier state
		p.Version = 0
	}
	if err := checkSettled(i.Steps[n-1], i.Drill); err != nil {
		return nil, err
	}
	if err := i.stepChanged(n-1, before); err != nil {
		return nil, err
	}
	if err := i.save(); err != nil {
		return p, err
	}
	return p, withdraw(c, q.ID, state == incident.Undone)
}

type moreRequest struct {
	byID
	openRequest
}

func extend(c *core.Call, q *moreRequest) (*incident.Incident, error) {
	more := &incident.Incident{}
	i, err := loadFor(c, q.ID)
	if err != nil {
		return nil, err
	}
	if err := decode("incident", q.Incident, more); err != nil {
		return nil, err
	}
	if err := checkSteps(c, more.Steps...); err != nil {
		return nil, err
	}
	switch {
	case !i.Open():
		return nil, errClosed
	case len(more.Steps) > incident.MaxSteps,
		slices.ContainsFunc(more.Steps, func(s incident.Step) bool {
			return !s.OnSecret() && s.Kind != incident.Review && s.Kind != incident.Recheck && s.Asks == ""
		}):
		return nil, engine.Invalid("only steps that replace secrets, review changes or wait for an approval can be added")
	}
	i.Extend(more)
	if err := check(c.Tokens.Tx, i.Incident); err != nil {
		return nil, err
	}
	c.Timely()
	if err := i.track(visibleTo(c), i.lockedOutAt()); err != nil {
		return nil, err
	}
	if err := i.save(); err != nil {
		return nil, err
	}
	if err := withdraw(c, q.ID, false); err != nil {
		return nil, err
	}
	return masked(c, i.Incident)
}

type evidenceRequest struct {
	byID
	Evidence engine.Object `json:"evidence" limit:"4MiB" doc:"in the format that reading an incident returns"`
}

func keepEvidence(c *core.Call, q *evidenceRequest) (*incident.Evidence, error) {
	e := &incident.Evidence{}
	i, err := loadFor(c, q.ID)
	if err != nil {
		return nil, err
	}
	if err := decode("evidence", q.Evidence, e); err != nil {
		return nil, err
	}
	if !i.Open() {
		return nil, errClosed
	}
	c.Timely()
	e.Taken = c.Now().UTC()
	trimEvidence(e, c.Tokens.View.FeatureLevel())
	return e, evidences.Put(c.Tokens.Tx, q.ID, e)
}

type closeRequest struct {
	byID
	Note engine.Text `json:"note" doc:"the conclusion; required if steps are left"`
}

func closeIncident(c *core.Call, q *closeRequest) (*incident.Stamp, error) {
	i, err := loadFor(c, q.ID)
	if err == nil {
		_, err = i.evaluate(nil)
	}
	switch {
	case err != nil:
		return nil, err
	case !i.Open():
		return &i.Closed, nil
	case i.Left() > 0 && q.Note == "" && !i.Drill:
		return nil, engine.Invalid("steps are left: run them, or say in a note why not")
	case i.Leaks() && q.Note == "":
		return nil, engine.Invalid("skipped steps have left leaked values: replace them, or say in a note why not")
	}
	if err := i.findStillValid(c); err != nil {
		return nil, err
	}
	if i.StillValid != nil && !issuer.AllRecorded(i.tx.Tx) { // the field cannot be stored yet
		i.Scope.Gaps, i.StillValid = append(i.Scope.Gaps, i.StillValid.Remaining()...), nil
	}
	if i.Closed, err = stamp(c, string(q.Note)); err != nil {
		return nil, err
	}
	if err := i.save(); err != nil {
		return nil, err
	}
	return &i.Closed, withdraw(c, q.ID, true)
}

func removeIncident(c *core.Call, q *byID) (*struct{}, error) {
	l, err := listIn(c.Tokens.Tx)
	at := slices.IndexFunc(l.Lines, func(l incident.Line) bool { return strconv.Itoa(l.ID) == q.ID })
	switch {
	case err != nil || at < 0:
		return nil, err
	case l.Lines[at].Closed.At.IsZero():
		return nil, engine.Invalid("the incident is open: close it first")
	}
	if err := checkTarget(c, l.Lines[at].Target); err != nil {
		return nil, err
	}
	if err := drop(c.Tokens.Tx, l, at); err != nil {
		return nil, err
	}
	return nil, lists.Put(c.Tokens.Tx, "", l)
}

func drop(t *txn.Tx, l *list, at int) error {
	id := strconv.Itoa(l.Lines[at].ID)
	if err := leaked.Keep(t, leaked.Incident{ID: l.Lines[at].ID}); err != nil {
		return err
	}
	l.Lines = slices.Delete(l.Lines, at, at+1)
	if err := plans.Delete(t, id); err != nil {
		return err
	}
	if err := progress.Delete(t, id); err != nil {
		return err
	}
	return evidences.Delete(t, id)
}
