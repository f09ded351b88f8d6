package incident

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/format/pathname"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// A Runner runs the steps of incidents.
type Runner struct {
	API API
	// Pause waits briefly before the next poll. It returns false if no time is left. nil: never wait.
	Pause func(context.Context) bool
	// Tell, if not nil, is called for each change of a step.
	Tell func(n int, s Step)
}

// Open stores a plan. If an incident with its target is already open, it returns that one.
func (r Runner) Open(ctx context.Context, plan *Incident) (*Incident, error) {
	stored := &Incident{}
	if err := r.API.Do(ctx, engine.VerbWrite, Mount, map[string]any{"incident": plan}, stored); err != nil {
		return stored, err
	}
	if !stored.Covers(plan) || len(stored.Steps) != len(plan.Steps) {
		return stored, nil
	}
	for n, s := range plan.Steps { // a step must remember that the identity was active before Plan suspended it
		if s.Stamp.Note != noteLockedOut || stored.Steps[n].State != Planned {
			continue
		}
		stored.Steps[n].Version = s.Version
		if err := r.Set(ctx, stored, n, Begun, noteLockedOut); err != nil {
			return stored, err
		}
	}
	return stored, nil
}

// Load reads an incident.
func (r Runner) Load(ctx context.Context, id string) (*Incident, error) {
	i := &Incident{}
	return i, r.API.Do(ctx, engine.VerbRead, Mount+"/"+id, nil, i)
}

// Run runs all runnable steps, and waits for readers while there is time. A failed step blocks only those that depend on it. The
// error only reports a failure to store progress: the steps hold their own errors.
func (r Runner) Run(ctx context.Context, i *Incident) error {
	return r.run(ctx, i, func() error { return nil })
}

// WaitsFor returns the number of a step that must be settled before step n, or 0. n counts from 0, and the result from 1.
func (i *Incident) WaitsFor(n int) int { return i.blocker(n) + 1 }

// run calls before ahead of each pass and each step.
func (r Runner) run(ctx context.Context, i *Incident, before func() error) error {
	for retry := true; ; {
		soon, err := r.pass(ctx, i, retry, before)
		if err != nil && !r.API.Passing(err) {
			return err
		}
		retry = retry && err != nil
		if !soon && err == nil || r.Pause == nil || !r.Pause(ctx) {
			return cmp.Or(ctx.Err(), err)
		}
	}
}

// pass tries each step once, and failed ones only with retry. soon reports that another pass may make progress.
func (r Runner) pass(ctx context.Context, i *Incident, retry bool, before func() error) (soon bool, err error) {
	if err := before(); err != nil {
		return false, err
	}
	if err := r.evaluate(ctx, i); err != nil || i.Left() == 0 {
		return false, err
	}
	firstOpen := slices.IndexFunc(i.Steps, Step.MayAdmit)
	for n := range i.Steps {
		if s := i.Steps[n]; s.Settled() || i.manual(s) || s.State == Failed && !retry {
			continue
		}
		if err := before(); err != nil {
			return false, err
		}
		again, err := r.try(ctx, i, n)
		if err != nil {
			return false, err
		}
		// The cluster may have reopened the step, and a copy's step may come after the one that waits for it.
		soon = soon || again || i.Steps[n].State == Planned || i.Steps[n].Of != "" && i.Steps[n].Settled()
	}
	left := i.Left() > 0
	if left && firstOpen == slices.IndexFunc(i.Steps, Step.MayAdmit) { // the notes of the manual steps depend on that
		return soon, nil
	}
	err = r.evaluate(ctx, i)
	return soon || !left && i.Left() > 0, err
}

// try runs one step. again reports that a retry may soon succeed.
func (r Runner) try(ctx context.Context, i *Incident, n int) (again bool, err error) {
	if before := i.blocker(n); before >= 0 {
		return false, r.Set(ctx, i, n, Waiting, fmt.Sprintf("for step %d", before+1))
	}
	x := &attempt{Runner: r, ctx: ctx, incident: i, n: n, step: &i.Steps[n]}
	state, note, err := x.do()
	switch {
	case ctx.Err() != nil:
		return false, ctx.Err()
	case r.API.Passing(err):
		state, note, x.again = Waiting, err.Error(), true
	case err != nil:
		state, note = Failed, err.Error()
	}
	return x.again, r.Set(ctx, i, n, state, note)
}

// blocker returns a step that must be settled first, or -1.
func (i *Incident) blocker(n int) int {
	s := i.Steps[n]
	if i.Drill {
		return -1
	}
	earlier := slices.IndexFunc(i.Steps[:n], func(before Step) bool {
		switch {
		case before.Settled() || before.awaitsRemoval() || s.LocksOut():
			return false
		case before.LocksOut():
			return !before.Unapproved()
		}
		return before.Target == s.Target && before.inSequence() && s.inSequence()
	})
	if earlier < 0 && (s.inSequence() || s.Kind == Recheck) { // otherwise the attacker might get the new value, or read more
		earlier = slices.IndexFunc(i.Steps, Step.MayAdmit)
	}
	if earlier >= 0 || s.Kind != EndGrace {
		return earlier
	}
	return slices.IndexFunc(i.Steps, func(other Step) bool { // those for secrets with the same value
		related := other.Of == s.Target || s.Of != "" && (other.Target == s.Of || other.Of == s.Of)
		return related && other.OnSecret() && other.Kind != EndGrace && !other.Settled()
	})
}

// inSequence reports whether the step depends on the earlier ones for its target.
func (s Step) inSequence() bool { return s.OnSecret() || s.OnCertificates() }

// Set stores the state of a step, if it has changed.
func (r Runner) Set(ctx context.Context, i *Incident, n int, state State, note string) error {
	s := &i.Steps[n]
	if s.State == state && s.Stamp.Note == note && state != Begun {
		return nil
	}
	if err := r.store(ctx, i, n, map[string]any{"state": state, "note": note, "version": s.Version}); err != nil {
		return err
	}
	if r.Tell != nil && state != Begun {
		r.Tell(n, *s)
	}
	return nil
}

// store writes the progress of step n. Somebody else's approval does not count for this caller, who has not confirmed the step.
func (r Runner) store(ctx context.Context, i *Incident, n int, fields map[string]any) error {
	var stored Progress
	if err := r.API.Do(ctx, engine.VerbWrite, fmt.Sprintf("%s/steps/%d", i.Path(), n+1), fields, &stored); err != nil {
		return err
	}
	stored.Approved = stored.Approved && (i.Steps[n].Approved || fields["approve"] != nil)
	i.Steps[n].Progress = stored
	return nil
}

// Approve lets step n run, counting from 0, although it asks for a decision. It does not run the step.
func (r Runner) Approve(ctx context.Context, i *Incident, n int) error {
	return r.store(ctx, i, n, map[string]any{"state": Planned, "approve": true})
}

// Adopt stores the states and approvals in which changed differs, as after Incident.With.
func (r Runner) Adopt(ctx context.Context, i, changed *Incident) error {
	for n, s := range changed.Steps {
		if s.Approved && i.Steps[n].Unapproved() {
			if err := r.Approve(ctx, i, n); err != nil {
				return err
			}
		}
		if err := r.Set(ctx, i, n, s.State, s.Stamp.Note); err != nil {
			return err
		}
	}
	return nil
}

// Undo lifts the suspensions that the incident imposed, unless another open incident needs them. Nothing else can be undone:
// revoked tokens and rotated values are not restored. It returns a Refusal while a leaked credential would work again.
func (r Runner) Undo(ctx context.Context, i *Incident) error {
	if n := slices.IndexFunc(i.Steps, func(s Step) bool { return s.revokesCredentials() && !s.Settled() }); n >= 0 && i.Open() && !i.Drill {
		return &Refusal{fmt.Sprintf("the leaked credentials of %s would work again, because step %d is not finished", i.Steps[n].Target, n+1),
			fmt.Sprintf("'conclave incident read %d --step %d' shows what to do. After a false alarm, close the incident with a note, and then undo it.", i.ID, n+1)}
	}
	var all Lines
	if err := r.API.Do(ctx, engine.VerbRead, Mount, nil, &all); err != nil {
		return err
	}
	for n, s := range i.Steps {
		if !s.suspends() || i.Drill {
			continue
		}
		note, err := r.resume(ctx, all, i, s)
		if err == nil {
			err = r.Set(ctx, i, n, Undone, note)
		}
		if err != nil {
			return err
		}
		i.Confirmed = Stamp{} // the cluster has withdrawn it
	}
	return nil
}

// revokesCredentials reports whether the step revokes credentials that a suspension only blocks.
func (s Step) revokesCredentials() bool { return s.Kind == RevokeLogin || s.Kind == RevokeIssued }

// resume undoes one Freeze step, and describes the result.
func (r Runner) resume(ctx context.Context, all Lines, i *Incident, s Step) (note string, err error) {
	b, err := r.bearer(ctx, "identity", s.Target)
	if err != nil || b.OffSince.IsZero() {
		return "it can log in again", err
	}
	others := slices.DeleteFunc(slices.Clone(all.Incidents), func(l Line) bool { return l.ID == i.ID })
	for _, l := range others {
		if l.Closed.At.IsZero() && slices.Contains(l.Freezes, s.Target) {
			return fmt.Sprintf("it stays suspended for incident %d", l.ID), nil
		}
	}
	ours := s.suspended(b)
	for _, l := range others { // an earlier incident may have left it to this one
		if ours || !slices.Contains(l.Thawed, s.Target) {
			continue
		}
		earlier, err := r.Load(ctx, fmt.Sprint(l.ID))
		if err != nil {
			return "", err
		}
		ours = slices.ContainsFunc(earlier.Steps, func(e Step) bool { return e.Kind == Freeze && e.Target == s.Target && e.suspended(b) })
	}
	if !ours {
		return "it stays suspended, because no incident suspended it", nil
	}
	return "it can log in again", r.API.Do(ctx, engine.VerbDelete, offPath+pathname.Escape(b.Name), nil, nil)
}

// skew is the tolerated clock difference between the node that timestamps a step and the node that timestamps its effect.
const skew = time.Minute

// suspended reports whether this Freeze step is the cause of the identity's current suspension. The identity may since have been
// resumed, and suspended again for offboarding.
func (s Step) suspended(b *Bearer) bool {
	return s.FoundOn() && (s.State == Begun || b.OffSince.Before(s.Stamp.At.Add(skew)))
}

// Close closes an incident, and stores its evidence.
func (r Runner) Close(ctx context.Context, i *Incident, note string) error {
	if err := r.evaluate(ctx, i); err != nil && !errors.Is(err, errAdded) { // the cluster requires a note for added steps
		return err
	}
	if err := r.Gather(ctx, i); err != nil {
		return err
	}
	return r.API.Do(ctx, engine.VerbWrite, i.Path()+"/close", map[string]any{"note": note}, &i.Closed)
}

// An attempt is one execution of a step.
type attempt struct {
	Runner
	ctx      context.Context
	incident *Incident
	n        int
	step     *Step
	again    bool
	result   string // the note of the step if it is done
}

// write sends a write. In a drill it only checks the caller's permissions.
func (x *attempt) write(path string, fields map[string]any, capabilities ...string) error {
	if !x.incident.Drill {
		return x.API.Do(x.ctx, engine.VerbWrite, path, fields, nil)
	}
	return x.check(path, append(capabilities, "update")...)
}

// check returns an error unless the caller has some capabilities.
func (x *attempt) check(path string, capabilities ...string) error {
	var may struct {
		Capabilities []string `json:"capabilities"`
	}
	if err := x.API.Do(x.ctx, engine.VerbWrite, "sys/capabilities-self", map[string]any{"paths": []string{path}}, &may); err != nil {
		return err
	}
	for _, c := range capabilities {
		if !slices.Contains(may.Capabilities, c) && !slices.Contains(may.Capabilities, "root") {
			return fmt.Errorf("you would lack the capability %s on %s", c, path)
		}
	}
	return nil
}

// begin stores a version before the step has any effect, once.
func (x *attempt) begin(version uint64) error {
	if x.step.Version > 0 {
		return nil
	}
	x.step.Version = version
	err := x.Set(x.ctx, x.incident, x.n, Begun, "")
	if err != nil {
		x.step.Version = 0
	}
	return err
}

func (x *attempt) do() (state State, note string, err error) {
	switch s := x.step; s.Kind {
	case Freeze, RevokeToken, RevokeIssued, RevokeLeases:
		note, err = x.revokeAccess()
	case RevokeLogin:
		note, err = x.revokeLogin()
	case RevokeEarlier: // after a repetition
		note = forPerson + "revoke them at their providers"
	case Revert:
		note, err = x.revert()
	case Review:
		note, err = x.review()
	case Recheck:
		note, err = x.recheck()
	case RenewEarly, AwaitRenewals, RevokeCertificates:
		note, err = x.onCertificates()
	default:
		var d *insight.Detail
		if d, err = detailOf(x.ctx, x.API, s.Target); x.API.Missing(err) {
			return Done, NoteDeleted, nil
		} else if err == nil {
			note, err = x.onSecret(d)
		}
	}
	switch {
	case x.incident.Drill && note == "":
		return Done, "would work", err
	case x.incident.Drill:
		x.again = false
		return Done, "would wait " + note, err
	case note != "":
		return Waiting, note, err
	}
	return Done, x.result, err
}

// refresh updates Incident.StillValid.
func (r Runner) refresh(ctx context.Context, i *Incident) error {
	stored, err := r.Load(ctx, fmt.Sprint(i.ID))
	if err == nil {
		i.StillValid = stored.StillValid
	}
	return err
}

// recheck waits until the attacker's last reads are recorded, and adds steps for any new secrets.
func (x *attempt) recheck() (waits string, err error) {
	i := x.incident
	var all Lines
	if err := x.API.Do(x.ctx, engine.VerbRead, Mount, nil, &all); err != nil || i.Drill {
		return "", err
	}
	if !i.rechecks(*x.step) {
		x.result = "its suspension was not approved"
		return "", nil
	}
	for _, s := range i.Steps {
		if x.again = s.LocksOut() && all.Now.Sub(s.Stamp.At) < insight.Lag; x.again {
			return forNodes, nil
		}
	}
	if err := x.refresh(x.ctx, i); err != nil {
		return "", err
	}
	if x.step.Target == i.lastRechecked() && slices.ContainsFunc(i.Steps, Step.hidesChanges) {
		if _, err := x.addLateChanges(); err != nil {
			return "", err
		}
	}
	more, err := beyond(x.ctx, x.API, i, &Bearer{Who: i.Steps[x.n].Target, Promoted: all.Promoted})
	if err != nil || !i.gainsFrom(more) {
		return "", err
	}
	return "", x.extend(more)
}

// extend stores further steps.
func (x *attempt) extend(more *Incident) error {
	i, stored := x.incident, Incident{}
	if err := x.API.Do(x.ctx, engine.VerbWrite, i.Path()+"/more", map[string]any{"incident": more}, &stored); err != nil {
		return err
	}
	// Only the steps that were found here are adopted. This caller has not confirmed those that others stored meanwhile.
	added := stored.Steps[min(len(i.Steps), len(stored.Steps)):]
	if slices.ContainsFunc(added, func(s Step) bool { return !more.has(s) && !s.passive() }) {
		return errAdded
	}
	i.Scope, i.Steps, x.again = stored.Scope, append(i.Steps, added...), true
	x.step = &i.Steps[x.n]
	return x.refresh(x.ctx, i)
}

var errAdded = errors.New("someone else has added steps meanwhile: review them, and run the incident again")

const forNodes = "for the nodes to report recent reads"

// noteNewVersion is the note of a step for an exported key, whose value the cluster does not compare.
const noteNewVersion = "it has a new version"

// onSecret runs a step for a secret. It returns what the step waits for, or "" if it is done.
func (x *attempt) onSecret(d *insight.Detail) (waits string, err error) {
	s, kind := d.Secret, x.step.Kind
	if kind == Await {
		return x.lateReaders(d), nil
	}
	if kind != EndGrace {
		if err := x.begin(s.Version + 1); err != nil || s.Version >= x.step.Version && (kind != RotateNow || s.Waits == "") {
			if d.Advice != "" {
				x.result = noteNewVersion
			}
			return "", err
		} else if s.Version >= x.step.Version && !s.Grace.IsZero() { // the leaked key is replaced, but still valid
			return x.rotate(s, map[string]any{"end_grace": true})
		} else if s.Version >= x.step.Version { // that version has only undone a rollback, and the rotation is under way
			x.again = !strings.HasPrefix(s.Waits, "a person")
			return "for " + s.Waits, nil
		}
	}
	switch {
	case kind == Replace && d.Advice != "":
		return forPerson + d.Advice, nil
	case kind == Replace: // in a drill, or without fingerprints
		return forPerson + "rotate the value at the provider, and write it with 'conclave kv put'", nil
	case s.Rotate == "":
		return "", fmt.Errorf("%s is no longer rotated automatically: replace it manually, and skip this step", s.Path)
	// the grace period belongs to a later rotation
	case kind == EndGrace && !x.incident.Drill && x.step.Leaked == "" && s.Version > x.incident.rotatedTo(s.Path):
		return "", nil
	case kind == RotateNow:
		return x.rotate(s, map[string]any{"now": true})
	}
	if !s.Grace.IsZero() || kind == EndGrace {
		// At most two values can be valid, so a rotation first ends the previous rotation's grace period. That may belong to another
		// incident, whose readers get their full time.
		if kind == Rotate && !x.incident.Drill {
			if waits = x.lateReaders(d); waits != "" {
				return waits, nil
			}
		}
		waits, err = x.rotate(s, map[string]any{"end_grace": true})
		if kind == Rotate && !x.incident.Drill {
			err = errors.Join(err, x.skipVersions(&s))
		}
		if err != nil || waits != "" || kind == EndGrace {
			return waits, err
		}
	}
	return x.rotate(s, nil)
}

// skipVersions keeps a version that the end of a grace period has written, after a rollback, from counting as the step's rotation.
func (x *attempt) skipVersions(s *insight.Secret) error {
	d, err := detailOf(x.ctx, x.API, s.Path)
	if err != nil || d.Secret.Version == s.Version {
		return err
	}
	if err := x.Set(x.ctx, x.incident, x.n, Planned, ""); err != nil { // the cluster forgets the step's version
		return err
	}
	s.Version = d.Secret.Version
	return x.begin(s.Version + 1)
}

// rotate sends a request to a secret's rotation, and returns what that still waits for. The rotation of an API key may need the provider or a person.
func (x *attempt) rotate(s insight.Secret, fields map[string]any) (waits string, err error) {
	if err := x.write(s.Rotate, fields); err != nil || x.incident.Drill {
		return "", err
	}
	d, err := detailOf(x.ctx, x.API, s.Path)
	switch {
	case err != nil:
		return "", err
	case d.Secret.Waits == "", fields == nil && d.Secret.Version > s.Version, fields["end_grace"] != nil && d.Secret.Grace.IsZero():
		return "", nil
	}
	x.again = !strings.HasPrefix(d.Secret.Waits, "a person")
	return "for " + d.Secret.Waits, nil
}

// rotatedTo returns the version that the incident's rotation of a secret created. If there is none, any version may be the leaked
// one.
func (i *Incident) rotatedTo(secret string) uint64 {
	for _, s := range i.Steps {
		if s.Kind == Rotate && s.Target == secret && s.State == Done {
			return s.Version
		}
	}
	return math.MaxUint64
}

// Within returns a Pause that limits a run to d.
func Within(d time.Duration) func(context.Context) bool {
	end := time.Now().Add(d)
	return func(ctx context.Context) bool {
		backoff.Sleep(ctx, min(time.Second, time.Until(end)))
		return ctx.Err() == nil && time.Now().Before(end)
	}
}
