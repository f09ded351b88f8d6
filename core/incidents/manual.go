package incidents

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/leaked"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
	"github.com/conclave-secrets/conclave/policy"
)

// This file has the ways in which a user finishes a manual step: by replacing a value, by marking it as not secret, or by
// confirming that it is not secret.

func (s *secret) path() engine.Path { return strings.Split(s.Name, "/") }

func (l leak) mayBePublic() bool { return !l.secret }

// withoutMarked removes the leaks that are marked as not secret.
func (e *evaluation) withoutMarked(s *secret, leaks []leak) ([]leak, error) {
	if !slices.ContainsFunc(leaks, leak.mayBePublic) {
		return leaks, nil
	}
	defer unguarded.Read(e.tx.Tx, unguarded.TooMany)()
	m := e.table.ByID[s.Mount]
	marked, err := leaked.Marked(e.tx.Call(e.ctx, m), m, s.path(), credential.SplitAll(s.Values))
	if err != nil {
		return nil, err
	}
	exempt := func(l leak) bool { return l.mayBePublic() && marked[l.Field] }
	if !slices.ContainsFunc(leaks, exempt) {
		return leaks, nil
	}
	if trusted, err := e.trustsMarks(s); err != nil || !trusted {
		return leaks, err
	}
	return slices.DeleteFunc(leaks, exempt), nil
}

// noteOfMarks returns the note of a manual step without leaks, which names the values that stay because of their marks.
func (e *evaluation) noteOfMarks(s *secret) (string, error) {
	marked, err := e.matchesIn(s, s.Values)
	if err != nil {
		return "", err
	}
	marked = slices.DeleteFunc(marked, func(l leak) bool { return l.secret }) // a rotation replaces these
	if len(marked) == 0 {
		return "", nil
	}
	return "marked as not secret: " + e.listOf(marked), nil
}

// suspectAuthors returns the names that the incident's suspects have as authors of versions, in lower case.
func (e *evaluation) suspectAuthors() ([]string, error) {
	if e.authors != nil {
		return e.authors, nil
	}
	var logins []string
	for _, s := range e.Steps {
		if s.Kind == incident.Freeze || s.Kind == incident.Recheck {
			logins = append(logins, s.Target)
		}
	}
	if logins == nil {
		return nil, nil
	}
	persons, err := issuer.PersonNames(&people.Tx{Tx: e.tx.Tx, Cache: new(people.Cache)}, e.table)
	if err != nil {
		return nil, err
	}
	for _, login := range logins {
		e.authors = append(e.authors, strings.ToLower(login))
		if person, has := persons[login]; has {
			e.authors = append(e.authors, strings.ToLower(person))
		}
	}
	return e.authors, nil
}

// trustsMarks reports whether no suspect can have set the marks of a secret. Marks have no author, but setting one writes
// a version. So each version since the start of the leak must be known to be somebody else's.
func (e *evaluation) trustsMarks(s *secret) (bool, error) {
	defer unguarded.Read(e.tx.Tx, unguarded.TooMany)()
	c := e.tx.Call(e.ctx, e.table.ByID[s.Mount])
	suspects, err := e.suspectAuthors()
	if err != nil {
		return false, err
	}
	if len(suspects) == 0 {
		return true, nil
	}
	for n := s.Version; n > 0; n-- {
		v, err := c.Version(s.path(), n)
		if err != nil || v == nil {
			return false, err
		}
		if v.Created.Before(e.Since) {
			break
		}
		_, author := kvapi.CutAuthor(v.Value)
		if author == "" || slices.Contains(suspects, strings.ToLower(author)) {
			return false, nil
		}
	}
	return true, nil
}

// isConfirmed reports whether a user has declared that the remaining values of a manual step are not secret.
func isConfirmed(s incident.Step) bool {
	return s.Kind == incident.Replace && s.State == incident.Done && s.WasConfirmed()
}

// acceptAsNotSecret forgets the fingerprints of the values that a confirmed step still has, and adds their names to its
// note. Those of the replaced values stay, so the step is reopened if one of them returns.
func (e *evaluation) acceptAsNotSecret(n int) error {
	_, leaks, err := e.leaksOfStep(n)
	if err != nil || len(leaks) == 0 {
		return err
	}
	if secrets := slices.DeleteFunc(slices.Clone(leaks), leak.mayBePublic); len(secrets) > 0 {
		return engine.Invalid("step %d still has a leaked password or key in %s: replace that first, or skip the step", n+1, e.listOf(secrets))
	}
	for _, l := range leaks {
		for _, print := range l.prints {
			delete(e.Prints, print)
		}
	}
	e.Steps[n].Stamp.Note += "; not secret: " + e.listOf(leaks)
	return nil
}

// instructions returns the note of a manual step that still has leaked values.
func (e *evaluation) instructions(n int, s *secret, leaks []leak) (string, error) {
	if s.advice != "" {
		return e.instructionsForMount(n, s), nil
	}
	if s.Rotate != "" && slices.ContainsFunc(leaks, func(l leak) bool { return s.rotates(l.Value) }) { // below levels.Decisions
		rotation := humanize.ShellWord(e.table.ByID[s.Mount].Path + s.Rotate)
		return "manual step: rotate " + e.Steps[n].Leaked + ": conclave api write " + rotation + " now=true", nil
	}
	flags, protected, err := e.environmentOf(s)
	if err != nil {
		return "", err
	}
	note := "manual step: rotate " + e.Steps[n].Leaked + " at the provider"
	if at := e.rotationFor(n); at >= 0 {
		note += fmt.Sprintf(", or take the new value from %s after step %d. If its user name has changed too, write both in one command", e.Steps[at].Target, at+1)
	}
	if slices.ContainsFunc(leaks, leak.mayBePublic) {
		exemption, err := e.exemption(n, s, flags)
		if err != nil {
			return "", err
		}
		note += ". " + exemption
	}
	if protected {
		note += ". The environment is protected, so each change needs an approval"
	}
	return note + ". Write each new value like this: " + e.writeCommand(s, leaks, flags, protected), nil
}

// rotationFor returns the step that rotates another secret with the values of step n, or -1.
func (e *evaluation) rotationFor(n int) int {
	own := e.Steps[n]
	source := cmp.Or(own.Of, own.Target)
	return slices.IndexFunc(e.Steps, func(s incident.Step) bool {
		return rotates(s) && s.Target != own.Target && cmp.Or(s.Of, s.Target) == source
	})
}

// exemption says how to settle the values that are not secret.
func (e *evaluation) exemption(n int, s *secret, flags string) (string, error) {
	text := fmt.Sprintf("Once only values remain that are not secret, confirm that with 'conclave incident run %d --confirm %d --note TEXT'", e.ID, n+1)
	if flags == "" {
		return text, nil
	}
	trusted, err := e.trustsMarks(s)
	if err != nil {
		return "", err
	}
	if !trusted {
		return text + ". Marks as not secret do not count here, because a suspect may have set them", nil
	}
	return text + ", or mark them with 'conclave env mark VARIABLE " + flags + "'", nil
}

// writeCommand returns the command that reads a new value for one of the leaked fields from standard input.
func (e *evaluation) writeCommand(s *secret, leaks []leak, flags string, protected bool) string {
	first := max(slices.IndexFunc(leaks, func(l leak) bool { return l.secret }), 0)
	assignment, m := leaks[first].Field+"=-", e.table.ByID[s.Mount]
	switch {
	case protected:
		return fmt.Sprintf("conclave env set %s --reason 'incident %d' %s", flags, e.ID, humanize.ShellArguments(assignment))
	case flags != "" && kvapi.IsMain(s.path()):
		return "conclave env set " + flags + " " + humanize.ShellArguments(assignment)
	case m.Manifest.Versioned:
		return "conclave kv patch --mount " + humanize.ShellWord(strings.TrimSuffix(m.Path, "/")) + " " + humanize.ShellArguments(s.Name, assignment)
	}
	return "conclave api write " + humanize.ShellArguments(m.Path+s.Name, "@FILE.json") // it replaces all fields
}

// instructionsForMount is instructions for a credential that a mount uses itself.
func (e *evaluation) instructionsForMount(n int, s *secret) string {
	m := e.table.ByID[s.Mount]
	note := "manual step: " + m.Path + " uses the leaked " + e.Steps[n].Leaked + " itself; " + s.advice
	rotation := "rotate-root/" + path.Base(s.Name)
	if m.Routes == nil {
		return note
	}
	if match, _ := m.Routes.Find(engine.VerbWrite, rotation); match.Route != nil {
		note += ", or rotate it: conclave api write " + humanize.ShellWord(m.Path+rotation)
	}
	return note
}

// environmentOf returns the flags that select the environment of a secret, or "" if it is in none.
func (e *evaluation) environmentOf(s *secret) (flags string, protected bool, _ error) {
	m, path := e.table.ByID[s.Mount], s.path()
	if len(path) < 3 {
		return "", false, nil
	}
	defer unguarded.Read(e.tx.Tx, unguarded.Informational)()
	rights := feature.Tx(e.tx.Call(e.ctx, m)).Rights
	project, _, err := rights.Project(path[0])
	if err != nil || project.Mount != m.Path || !slices.Contains(project.Environments, path[1]) {
		return "", false, err
	}
	acl, err := rights.Protection()
	if err != nil {
		return "", false, err
	}
	flags = "--env " + humanize.ShellWord(path[0]+"/"+path[1])
	if len(path) > 3 && environments.IsService(path[2]) {
		flags += " --service " + humanize.ShellWord(path[2])
	}
	decision := acl.Decide(policy.Request{Path: kvapi.DataPath(m.Path, s.Name), Capability: policy.CapabilityUpdate})
	return flags, decision.Why == policy.ApprovalRequired, nil
}
