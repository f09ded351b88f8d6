package incident

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/audit/undoapi"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/pathname"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file has the steps that end a suspect's access: its tokens, its logins, and what it has issued.

const (
	offPath            = "sys/identity/off/"
	revokeAccessorPath = "auth/token/revoke-accessor"
)

// The version of a Freeze step records whether the identity was already suspended.
const wasOn, wasOff = 1, 2

// noteLockedOut is the note of a step that Plan has begun.
const noteLockedOut = "it was locked out before the search"

// LockedOut reports whether the step has ended its target's access, or Plan has.
func (s Step) LockedOut() bool {
	return s.LocksOut() && (s.HasRevoked() || s.Stamp.Note == noteLockedOut)
}

// lockOutFirst offers to run the steps so far, before the search. They leave what the suspect has issued for applications.
func (p *planner) lockOutFirst(b *Bearer) {
	first := slices.DeleteFunc(slices.Clone(p.Steps), func(s Step) bool { return s.Kind != Freeze && s.Kind != RevokeToken })
	if p.request.LockOut == nil || p.Drill || len(first) == 0 || !p.request.LockOut(first) {
		return
	}
	for n := range p.Steps {
		s := &p.Steps[n]
		var err error
		switch s.Kind {
		case Freeze:
			s.Version = stateOf(b)
			err = p.api.Do(p.ctx, engine.VerbWrite, offPath+pathname.Escape(b.Name), map[string]any{}, nil)
		case RevokeToken:
			err = p.api.Do(p.ctx, engine.VerbWrite, revokeAccessorPath, map[string]any{"accessor": s.Target}, nil)
		default:
			continue
		}
		if err != nil { // the step tries again, and then shows the error
			continue
		}
		s.Stamp.Note = noteLockedOut
	}
}

func stateOf(b *Bearer) uint64 {
	if b.OffSince.IsZero() {
		return wasOn
	}
	return wasOff
}

// addIssued adds the steps for what a bearer has issued. revoked is the target of the step that locks it out.
func (p *planner) addIssued(b *Bearer, revoked string) {
	for _, line := range b.Issued {
		p.gap("%s", line)
	}
	p.Scope.Tokens += b.Tokens
	p.Scope.Leases = append(p.Scope.Leases, b.Leases...)
	if b.Root {
		p.gap("A root token may have created users, policies and other tokens. The report lists what it has done.")
	}
	if p.cluster.Decides && !p.request.Force {
		if needed := slices.DeleteFunc(slices.Clone(b.Services), p.isUnused); len(needed) > 0 {
			p.add(Step{Kind: RevokeIssued, Target: revoked, Asks: describeServices(needed)})
		}
	}
	for _, user := range b.Passwords {
		p.addRevokeLogin(user)
	}
}

// isUnused reports whether some secret IDs belong to a role that is known not to be in use.
func (p *planner) isUnused(service issued.Item) bool {
	if service.Kind != issued.SecretID {
		return false
	}
	role, err := p.lookUp("identity", accountDir.ReplaceAllString(strings.TrimPrefix(service.Path, "auth/"), "/"))
	if err != nil {
		return false
	}
	inUse, err := p.applicationInUse(role)
	return err == nil && inUse == ""
}

// describeServices says why revoking service credentials needs a decision.
func describeServices(all []issued.Item) string {
	var names []string
	for _, item := range all {
		if item.Kind == issued.Token && strings.HasSuffix(item.Path, "/login") {
			names = append(names, "the tokens of logins at "+path.Dir(item.Path))
		} else {
			names = append(names, "each "+string(item.Kind)+" of "+item.Path)
		}
	}
	text := humanize.Clip("the attacker may have them, and so may applications: "+someOf(names), undoapi.MaxWhat) +
		". Give your applications new ones, restart them, and then approve"
	n := slices.IndexFunc(all, func(item issued.Item) bool { return item.Kind == issued.SecretID && len(item.Path) < undoapi.MaxWhat/2 })
	if n >= 0 {
		text += ". This issues a secret ID: conclave api write " + humanize.ShellWord(all[n].Path+"/secret-id")
	}
	return text
}

func (p *planner) addRevokeLogin(who string) {
	if p.cluster.Decides {
		p.add(Step{Kind: RevokeLogin, Target: who})
		return
	}
	p.omit(subjectLogins, "No step revokes the password or secret IDs of %s until all nodes have feature level 11. Replace them yourself.", who)
}

// bearer looks up an identity or an accessor.
func (r Runner) bearer(ctx context.Context, by, value string) (*Bearer, error) {
	b := &Bearer{}
	return b, r.API.Do(ctx, engine.VerbWrite, Mount+"/bearer", map[string]any{by: value, "unseen": true}, b)
}

// revokeAccess revokes once, and then waits until external systems have removed the credentials. Other steps do not wait for that.
func (x *attempt) revokeAccess() (waits string, err error) {
	switch s := x.step; {
	case s.awaitsRemoval():
		_, x.result, _ = strings.Cut(s.Stamp.Note, "; ")
		x.again = true
	case s.Kind == RevokeLeases:
		err = x.write("sys/leases/revoke-prefix/"+s.Target, map[string]any{"sync": false}, "sudo") // the step itself waits
		x.again = err == nil && !x.incident.Drill
	case x.incident.has(Step{Kind: RevokeToken, Target: s.Target}):
		err = x.revokeToken()
	default:
		err = x.freeze()
	}
	if err != nil || !x.again {
		return "", err
	}
	err = x.refresh(x.ctx, x.incident)
	x.again = x.API.Passing(err) || err == nil && x.incident.StillValid != nil && len(x.incident.StillValid.Pending) > 0
	if !x.again {
		return "", err
	}
	waits = forRemoval
	if err == nil && x.incident.StillValid.OnCopy {
		waits += ", but " + x.incident.StillValid.PendingAdvice()
	}
	return strings.TrimSuffix(waits+"; "+x.result, "; "), nil
}

func (x *attempt) freeze() error {
	lifted := slices.IndexFunc(x.incident.Steps, func(s Step) bool { return s.Kind == Freeze && s.Target == x.step.Target && s.State == Undone })
	if lifted >= 0 { // Undo would not know of the new suspension
		return fmt.Errorf("this needs the suspension that was lifted: conclave incident run %d --repeat %d", x.incident.ID, lifted+1)
	}
	b, err := x.bearer(x.ctx, "identity", x.step.Target)
	if err != nil {
		return err
	}
	if err := x.begin(stateOf(b)); err != nil {
		return err
	}
	return x.revoke(offPath+pathname.Escape(b.Name), map[string]any{}, "sudo")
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
	return x.revoke(revokeAccessorPath, map[string]any{"accessor": x.step.Target})
}

// revoke sends a revocation, and records what remains valid. It includes what was issued for applications since the leak, unless
// another step asks about that.
func (x *attempt) revoke(path string, fields map[string]any, capabilities ...string) error {
	if x.incident.Drill {
		return x.write(path, nil, capabilities...)
	}
	if x.step.Kind == RevokeIssued || !x.incident.has(Step{Kind: RevokeIssued, Target: x.step.Target}) {
		fields["service_credentials"] = true
		fields["since"] = x.incident.Since.Format(time.RFC3339)
	}
	var report issued.Report
	if err := x.API.Do(x.ctx, engine.VerbWrite, path, fields, &report); err != nil {
		return err
	}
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
	x.result = strings.Join(notes, "; ")
	x.again = len(report.Pending) > 0
	_, err := x.addLateChanges()
	return err
}

// forPerson begins the note of a step that only a person can continue.
const forPerson = "for a person: "

// revokeLogin revokes credentials until the cluster knows no more. It returns what a person must do about the others.
func (x *attempt) revokeLogin() (waits string, _ error) {
	var sent []undoapi.Revocation
	for {
		var b Bearer
		err := x.API.Do(x.ctx, engine.VerbWrite, Mount+"/bearer", map[string]any{"identity": x.step.Target, "unseen": true, "revocations": true}, &b)
		if err != nil {
			return "", err
		}
		var manual []string
		before := len(sent)
		for _, r := range b.Revocations {
			if r.Manual != "" {
				manual = sliceops.AppendNew(manual, r.Login+": "+r.Manual)
				continue
			}
			if slices.ContainsFunc(sent, r.Equal) {
				return "", fmt.Errorf("a credential of %s is still valid after %s", r.Login, r.Path)
			}
			if err := x.send(r); err != nil {
				return "", err
			}
			sent = append(sent, r)
		}
		if len(sent) > before && !x.incident.Drill {
			continue
		}
		if len(sent) > 0 {
			x.result = "revoked " + humanize.Count(len(sent), "credential")
		}
		if manual == nil {
			return "", nil
		}
		return forPerson + strings.Join(manual, "; "), nil
	}
}

func (x *attempt) send(r undoapi.Revocation) error {
	switch {
	case r.Deletes && x.incident.Drill:
		return x.check(r.Path, "delete")
	case r.Deletes:
		return x.API.Do(x.ctx, engine.VerbDelete, r.Path, nil, nil)
	}
	fields := map[string]any{}
	for name, value := range r.Fields {
		fields[name] = value
	}
	return x.write(r.Path, fields)
}
