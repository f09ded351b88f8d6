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
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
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
	return stored, r.API.Do(ctx, engine.VerbWrite, Mount, map[string]any{"incident": plan}, stored)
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
	for n := range i.Steps {
		if s := i.Steps[n]; s.Settled() || s.manual() || s.State == Failed && !retry {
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
	if i.Left() > 0 {
		return soon, nil
	}
	err = r.evaluate(ctx, i)
	return i.Left() > 0, err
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
	earlier := slices.IndexFunc(i.Steps[:n], func(before Step) bool {
		switch {
		case before.Settled() || before.awaitsRemoval() || i.Drill || s.LocksOut():
			return false
		case before.LocksOut(): // otherwise the attacker would get the new value
			return true
		}
		return before.Target == s.Target
	})
	if earlier < 0 && !i.Drill && (s.OnSecret() || s.OnCertificates()) { // a change may let the attacker back in
		earlier = slices.IndexFunc(i.Steps, Step.OpenChanges)
	}
	if earlier >= 0 || s.Kind != EndGrace || i.Drill {
		return earlier
	}
	return slices.IndexFunc(i.Steps, func(other Step) bool { return other.Of == s.Target && !other.Settled() })
}

// Set stores the state of a step, if it has changed.
func (r Runner) Set(ctx context.Context, i *Incident, n int, state State, note string) error {
	s := &i.Steps[n]
	if s.State == state && s.Stamp.Note == note && state != Begun {
		return nil
	}
	fields := map[string]any{"state": state, "note": note, "version": s.Version}
	var stored Progress
	if err := r.API.Do(ctx, engine.VerbWrite, fmt.Sprintf("%s/steps/%d", i.Path(), n+1), fields, &stored); err != nil {
		return err
	}
	s.Progress = stored
	if r.Tell != nil && state != Begun {
		r.Tell(n, *s)
	}
	return nil
}

// Adopt stores the states that Incident.With has changed.
func (r Runner) Adopt(ctx context.Context, i, changed *Incident) error {
	for n, s := range changed.Steps {
		if err := r.Set(ctx, i, n, s.State, s.Stamp.Note); err != nil {
			return err
		}
	}
	return nil
}

// Undo lifts the suspensions that the incident imposed, unless another open incident needs them. Nothing else can be undone:
// revoked tokens and rotated values are not restored.
func (r Runner) Undo(ctx context.Context, i *Incident) error {
	var all Lines
	if err := r.API.Do(ctx, engine.VerbRead, Mount, nil, &all); err != nil {
		return err
	}
	for n, s := range i.Steps {
		if s.Kind != Freeze || s.State == Undone || s.State == Skipped || i.Drill {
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

const offPath = "sys/identity/off/"

// The version of a Freeze step records whether the identity was already suspended.
const wasOn, wasOff = 1, 2

// bearer looks up an identity or an accessor.
func (r Runner) bearer(ctx context.Context, by, value string) (*Bearer, error) {
	b := &Bearer{}
	return b, r.API.Do(ctx, engine.VerbWrite, Mount+"/bearer", map[string]any{by: value, "unseen": true}, b)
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
	var may struct {
		Capabilities []string `json:"capabilities"`
	}
	if err := x.API.Do(x.ctx, engine.VerbWrite, "sys/capabilities-self", map[string]any{"paths": []string{path}}, &may); err != nil {
		return err
	}
	for _, c := range append(capabilities, "update") {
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
	case Freeze, RevokeToken, RevokeLeases:
		note, err = x.revokeAccess()
	case Revert:
		err = x.revert()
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

// revokeAccess revokes once, and then waits until external systems have removed the credentials. Other steps do not wait for that.
func (x *attempt) revokeAccess() (waits string, err error) {
	switch s := x.step; {
	case s.awaitsRemoval():
		_, x.result, _ = strings.Cut(s.Stamp.Note, "; ")
		x.again = true
	case s.Kind == Freeze:
		err = x.freeze()
	case s.Kind == RevokeToken:
		err = x.revokeToken()
	default:
		err = x.write("sys/leases/revoke-prefix/"+s.Target, nil, "sudo")
		x.again = err == nil && !x.incident.Drill
	}
	if err != nil || !x.again {
		return "", err
	}
	err = x.refresh(x.ctx, x.incident)
	if x.again = x.API.Passing(err) || err == nil && x.incident.StillValid != nil && len(x.incident.StillValid.Pending) > 0; x.again {
		waits = forRemoval
		if err == nil && x.incident.StillValid.OnCopy {
			waits += ", but " + x.incident.StillValid.PendingAdvice()
		}
		return strings.TrimSuffix(waits+"; "+x.result, "; "), nil
	}
	return "", err
}

// refresh updates Incident.StillValid.
func (r Runner) refresh(ctx context.Context, i *Incident) error {
	stored, err := r.Load(ctx, fmt.Sprint(i.ID))
	if err == nil {
		i.StillValid = stored.StillValid
	}
	return err
}

func (x *attempt) freeze() error {
	b, err := x.bearer(x.ctx, "identity", x.step.Target)
	if err != nil {
		return err
	}
	if err := x.begin(map[bool]uint64{true: wasOn, false: wasOff}[b.OffSince.IsZero()]); err != nil {
		return err
	}
	return x.revoke(offPath+pathname.Escape(b.Name), map[string]any{}, "sudo")
}

// revoke sends a revocation that includes everything issued since the leak, and records what remains valid.
func (x *attempt) revoke(path string, fields map[string]any, capabilities ...string) error {
	if x.incident.Drill {
		return x.write(path, nil, capabilities...)
	}
	fields["service_credentials"], fields["since"] = true, x.incident.Since.Format(time.RFC3339)
	var report issued.Report
	err := x.API.Do(x.ctx, engine.VerbWrite, path, fields, &report)
	var notes []string
	if n := len(report.Revoked); n > 0 {
		notes = append(notes, "revoked "+humanize.Count(n, "credential")+" that it issued")
	}
	if n := len(report.Left) + report.More; n > 0 {
		notes = append(notes, fmt.Sprintf("not revoked: %d, such as %.120s", n, report.Left[0]))
	}
	if n := len(report.Stopped); n > 0 {
		notes = append(notes, fmt.Sprintf("stopped: %d, such as %.120s", n, report.Stopped[0]))
	}
	x.result, x.again = strings.Join(notes, "; "), len(report.Pending) > 0
	if err != nil {
		return err
	}
	_, err = x.addLateChanges()
	return err
}

func (x *attempt) revokeToken() error {
	b, err := x.bearer(x.ctx, "accessor", x.step.Target)
	switch {
	case x.API.Missing(err): // the token is gone, but the credentials that it issued may still be valid
	case err != nil:
		return err
	case b.Own:
		return errOwn
	}
	return x.revoke("auth/token/revoke-accessor", map[string]any{"accessor": x.step.Target})
}

// recheck waits until the attacker's last reads are recorded, and adds steps for any new secrets.
func (x *attempt) recheck() (waits string, err error) {
	i := x.incident
	var all Lines
	if err := x.API.Do(x.ctx, engine.VerbRead, Mount, nil, &all); err != nil || i.Drill {
		return "", err
	}
	for _, s := range i.Steps {
		if x.again = s.LocksOut() && all.Now.Sub(s.Stamp.At) < insight.Lag; x.again {
			return forNodes, nil
		}
	}
	if err := x.refresh(x.ctx, i); err != nil {
		return "", err
	}
	if slices.ContainsFunc(i.Steps, func(s Step) bool { return s.LocksOut() && s.State == Skipped }) { // it may have been the last one
		if _, err := x.addLateChanges(); err != nil {
			return "", err
		}
	}
	more, err := beyond(x.ctx, x.API, i, &Bearer{Who: i.Steps[x.n].Target, Promoted: all.Promoted})
	if err != nil || len(more.Scope.Secrets)+len(more.Steps) == 0 {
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
	return x.refresh(x.ctx, i)
}

var errAdded = errors.New("someone else has added steps meanwhile: review them, and run the incident again")

const forNodes = "for the nodes to report recent reads"

// onSecret runs a step for a secret. It returns what the step waits for, or "" if it is done.
func (x *attempt) onSecret(d *insight.Detail) (waits string, err error) {
	s, kind := d.Secret, x.step.Kind
	if kind == Await {
		return x.lateReaders(d), nil
	}
	if kind != EndGrace {
		if err := x.begin(s.Version + 1); err != nil || s.Version >= x.step.Version && (kind != RotateNow || s.Waits == "") {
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
		return "for a person: " + d.Advice, nil
	case kind == Replace: // in a drill, or without fingerprints
		return "for a person: rotate the value at the provider, and write it with 'conclave kv put'", nil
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
