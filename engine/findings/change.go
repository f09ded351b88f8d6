package findings

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/authz"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

type findingRequest struct {
	Path string `path:"path" doc:"name of the source, a slash, and the id of the finding"`
}

type changeRequest struct {
	findingRequest
	State  string  `json:"state" doc:"open, accepted or curing; empty: as it is"`
	Until  string  `json:"until" doc:"with accepted: when the finding is open again, such as 2027-01-31T00:00:00Z"`
	Reason string  `json:"reason" doc:"why; an acceptance needs one"`
	Owner  *string `json:"owner" doc:"who is responsible for the finding; empty: unassigned"`
}

// split returns the source and the id in the path of a finding.
func (r *findingRequest) split() (source engine.Path, id string, err error) {
	name, id, ok := cutLast(r.Path)
	if !ok {
		return nil, "", engine.Invalid("the path of a finding is that of its source, a slash, and its id")
	}
	if source, err = parseSource(name); err != nil {
		return nil, "", err
	}
	if id, err = parseID("the id at the end of the path", id); err != nil {
		return nil, "", &engine.InvalidError{Why: err.Error()}
	}
	return source, id, nil
}

func cutLast(path string) (dir, name string, ok bool) {
	at := strings.LastIndexByte(path, '/')
	if at < 0 {
		return "", path, false
	}
	return path[:at], path[at+1:], true
}

func (b Backend) read(c *engine.Call, r *findingRequest) (*finding, error) {
	source, id, err := r.split()
	if err != nil {
		return nil, err
	}
	s, err := b.open(c, source)
	if err != nil {
		return nil, err
	}
	_, all, i, err := s.find(id)
	if err != nil {
		return nil, err
	}
	f := all[i].shown(source.String(), c.Now())
	return &f, f.hideSecret(c)
}

// change applies a user's triage decision, and returns the updated finding.
func (b Backend) change(c *engine.Call, r *changeRequest) (*finding, error) {
	source, id, err := r.split()
	if err != nil {
		return nil, err
	}
	done, err := r.decision(c)
	if err != nil {
		return nil, err
	}
	s, err := b.open(c, source)
	if err != nil {
		return nil, err
	}
	at, all, i, err := s.find(id)
	if err != nil {
		return nil, err
	}
	c.Timely()
	f := &all[i]
	if done.State != "" {
		if f.state(c.Now()) == stateGone {
			return nil, engine.Invalid("the finding is gone: the last complete scan of its source did not find it, so there is nothing to decide")
		}
		f.State, f.Until = done.State, done.Until
	}
	if done.Owner != nil {
		f.Owner = *done.Owner
	}
	f.note(done)
	shown := f.shown(source.String(), c.Now())
	if _, err := s.replace(at, all); err != nil {
		return nil, err
	}
	if err := shown.hideSecret(c); err != nil {
		return nil, err
	}
	return &shown, s.save()
}

// callerName prefers the name that the cluster has for the caller to that of their token.
func callerName(c *engine.Call) (string, error) {
	if t, ok := services.Of[authz.Named](c); ok {
		return t.CallerName()
	}
	return c.Caller.DisplayName, nil
}

// decision validates the requested change.
func (r *changeRequest) decision(c *engine.Call) (done change, err error) {
	invalid := func(why string) (change, error) { return change{}, &engine.InvalidError{Why: why} }
	done = change{Time: c.Now(), State: r.State, Owner: r.Owner, Why: strings.TrimSpace(r.Reason)}
	if done.Who, err = callerName(c); err != nil {
		return change{}, err
	}
	if problem := checkText(done.Why, maxWhy); problem != "" {
		return invalid("reason " + problem)
	}
	if r.Owner != nil {
		owner := strings.TrimSpace(*r.Owner)
		done.Owner = &owner
		if checkText(owner, maxText) != "" {
			return invalid("owner " + checkText(owner, maxText))
		}
	}
	switch {
	case r.State == "" && r.Owner == nil:
		return invalid("nothing is to be changed: send state or owner")
	case r.State != "" && !slices.Contains([]string{stateOpen, stateAccepted, stateRemediating}, r.State):
		return invalid("state must be open, accepted or curing")
	case r.State != stateAccepted && r.Until != "":
		return invalid("until requires the state accepted")
	case r.State != stateAccepted:
		return done, nil
	case done.Why == "":
		return invalid("reason is missing: say why the finding can be accepted")
	}
	if done.Until, err = time.Parse(time.RFC3339, r.Until); err != nil {
		return invalid("until is not a time, such as 2027-01-31T00:00:00Z")
	}
	if done.Until = done.Until.UTC(); !done.Until.After(c.Now()) {
		return invalid("until has passed already")
	}
	return done, nil
}

func (b Backend) sources(c *engine.Call, r *engine.ListRequest) (*engine.ListAnswer, error) {
	dir, err := engine.ParseDirectory(r.Path, maxSource)
	if err != nil {
		return nil, err
	}
	names, err := r.Page(c, maxSources, func(after string, limit int) ([]string, bool, error) {
		return c.Records(slices.Concat(engine.Path{dirSources}, dir), after, limit)
	})
	return &engine.ListAnswer{Keys: names}, err
}

// pagesPerCommit is how many pages one commit may remove.
const pagesPerCommit = 200

type forgetRequest struct {
	Source string `path:"source" doc:"name of the source"`
}

func (b Backend) forget(c *engine.Call, r *forgetRequest) (*struct{}, error) {
	source, err := parseSource(r.Source)
	if err != nil {
		return nil, err
	}
	s, err := b.open(c, source)
	if err != nil || !s.known {
		return nil, err
	}
	some := min(len(s.Pages), pagesPerCommit)
	for _, p := range s.Pages[:some] {
		if err := c.DeleteRecord(s.pagePath(p.Number)); err != nil {
			return nil, err
		}
	}
	if s.Pages = s.Pages[some:]; len(s.Pages) > 0 {
		c.Again()
		s.changed = true
		return nil, s.save()
	}
	return nil, c.DeleteRecord(slices.Concat(engine.Path{dirSources}, source))
}
