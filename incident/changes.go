package incident

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/audit/undoapi"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file turns the audit records of suspects into steps.

// A Change is what suspects have done to one setting, record or grant.
type Change struct {
	Path   string    `json:"path"`
	By     string    `json:"by"`
	At     time.Time `json:"at" doc:"of the first request"`
	What   string    `json:"what"`
	Advice string    `json:"advice,omitempty" doc:"why a person must review it, and the command that reverts it"`
	Ticket string    `json:"ticket,omitempty" doc:"from it, the cluster derives the request that reverts the change"`
}

// A subject is a Change that is being planned.
type subject struct {
	Change
	writes   []string // sealed
	last     audit.Brief
	caution  string // why it is not reverted without asking
	reversal undoapi.Reversal

	policies, grantees []string // those that its events name
	dependent          string   // the only identity that uses it, if there is one
}

// subjects are in the order of their first change.
type subjects struct {
	all  []*subject
	byID map[string]*subject
	// byName has them by all names under which someone else's change may reach them, in lower case and with a trailing slash.
	byName map[string][]*subject
}

// contentsOf returns the prefix of the paths that belong to what is at a path, which may be a mount.
func contentsOf(path string) string {
	path = strings.Replace(strings.TrimPrefix(path, "sys/mounts/"), "sys/auth/", "auth/", 1)
	return strings.TrimSuffix(path, "/") + "/"
}

// hasContents reports whether deleting what is at a path deletes what is below it. The name of a policy may have slashes.
func hasContents(path string) bool { return !strings.HasPrefix(path, "sys/polic") }

// undosOf returns what a request has changed. If its events do not say, it is a subject of its own.
func undosOf(r audit.Brief) (all []auditevent.Undo) {
	for _, e := range r.Events {
		all = append(all, e.Undo...)
	}
	if all == nil && slices.ContainsFunc(r.Events, func(e auditevent.Event) bool { return e.Kind != auditevent.Token }) { // tokens are revoked
		return []auditevent.Undo{{Subject: fmt.Sprint(r.Node, " ", r.Seq)}}
	}
	return slices.DeleteFunc(all, func(u auditevent.Undo) bool { return u.Subject == "" })
}

// namesOf returns the keys of subjects.byName. The items of an entity's or group's list are independent of the rest of it.
func namesOf(r audit.Brief, u auditevent.Undo) []string {
	names := []string{strings.ToLower(u.Subject) + "/"}
	if !strings.Contains(u.Subject, "#") {
		names = append(names, strings.ToLower(contentsOf(r.Path)))
	}
	for _, e := range r.Events {
		if e.Kind == auditevent.Policy {
			names = append(names, "policy "+url.PathEscape(e.Target)+"/")
		}
	}
	return names
}

// note adds a suspect's request.
func (all *subjects) note(r audit.Brief, caution string) {
	if all.byID == nil {
		all.byID, all.byName = map[string]*subject{}, map[string][]*subject{}
	}
	for _, u := range undosOf(r) {
		s := all.byID[u.Subject]
		if s == nil {
			s = &subject{Path: r.Path, By: r.Caller(), At: r.Time}
			all.byID[u.Subject], all.all = s, append(all.all, s)
			for _, name := range namesOf(r, u) {
				all.byName[name] = append(all.byName[name], s)
			}
		}
		for _, e := range r.Events {
			s.What = undoapi.Describe(s.What, e.String())
			s.policies = sliceops.SortedSet(append(s.policies, e.Policies...))
			s.grantees = sliceops.AppendNew(s.grantees, e.Target)
		}
		s.writes = append(s.writes, cmp.Or(u.Sealed, "unknown"))
		s.caution = cmp.Or(s.caution, caution)
		s.last = r
	}
}

// noteOther leaves to a person what somebody else has changed since, itself or a part of it.
func (all *subjects) noteOther(r audit.Brief) {
	var affected []*subject
	for _, u := range undosOf(r) {
		for _, name := range namesOf(r, u) {
			for end := range name {
				affected = append(affected, all.byName[name[:end+1]]...)
			}
		}
	}
	for _, s := range affected {
		s.caution = cmp.Or(s.caution, r.Caller()+" has changed it since")
	}
}

// reversals asks the cluster how to revert changes. Each is a ticket, or the sealed values of its writes.
func reversals(ctx context.Context, api API, changes ...string) (all []undoapi.Reversal, _ error) {
	const maxBytes = 512 << 10
	for len(changes) > 0 {
		n := 1
		for size := len(changes[0]); n < min(len(changes), undoapi.MaxChanges) && size < maxBytes; n++ {
			size += len(changes[n])
		}
		var got undoapi.Reversals
		if err := api.Do(ctx, engine.VerbWrite, undoapi.Path, map[string]any{"changes": changes[:n]}, &got); err != nil {
			return nil, err
		} else if len(got.Reversals) != n {
			return nil, errors.New("the cluster has not answered for each change")
		}
		all, changes = append(all, got.Reversals...), changes[n:]
	}
	return all, nil
}

// compare finds out which subjects still differ from their earlier state.
func (p *planner) compare(all []*subject) error {
	var changes []string
	for _, s := range all {
		changes = append(changes, strings.Join(sliceops.First(s.writes, undoapi.MaxWrites), " "))
	}
	found, err := reversals(p.ctx, p.api, changes...)
	for n, r := range found {
		s := all[n]
		if len(s.writes) > undoapi.MaxWrites && !r.Created && r.Path != "" {
			r.Pending, r.Manual = true, "it was changed too often"
		}
		s.What = cmp.Or(r.What, s.What)
		s.Path = cmp.Or(r.Path, s.Path)
		s.reversal = r
	}
	return err
}

// maxChangeBytes leaves room for the rest of a plan.
const maxChangeBytes = 1400 << 10

// A treatment is the kind of step that a change gets.
type treatment struct {
	kind Kind
	asks bool
	// adds separates the fields that were added to a secret from its other changes, so that a person can keep them.
	adds bool
	// dependent is the only identity that uses the changes, so one decision covers them.
	dependent string
}

// addChangeSteps adds the steps for the subjects that still differ from their earlier state.
func (p *planner) addChangeSteps(all []*subject) error {
	var removed []string // what is inside these needs no step of its own
	for _, s := range all {
		if err := p.weigh(s); err != nil {
			return err
		}
		deleted := s.caution == "" && s.reversal.Manual == "" || !s.reversal.Pending
		if s.reversal.Created && deleted && hasContents(s.Path) {
			removed = append(removed, contentsOf(s.Path))
		}
	}
	changes, size := map[treatment][]Change{}, 0
	add := func(t treatment, c Change) {
		size += len(c.Path+c.By+c.What+c.Advice+c.Ticket) + 150
		if size < maxChangeBytes && !p.earlier.hasChange(c) {
			changes[t] = append(changes[t], c)
		}
	}
	for _, s := range slices.DeleteFunc(all, p.isKnown) {
		if s.reversal.Pending && !sliceops.HasAnyPrefix(s.Path, removed) {
			add(p.treat(s))
		}
		if advice := s.reversal.Afterwards; advice != "" {
			add(treatment{kind: Review}, Change{Path: s.Path, By: s.By, At: s.At, What: s.What, Advice: advice})
		}
	}
	if size >= maxChangeBytes {
		const advice = "review the later ones: conclave audit query --operation write"
		p.omit("the suspects' later changes", "The suspects have made more changes than an incident holds, so %s", advice)
		c := Change{Path: auditlog.RecordsPath, By: all[0].By, At: p.Since, What: "made more changes than an incident holds", Advice: advice}
		changes[treatment{kind: Review}] = append(changes[treatment{kind: Review}], c)
	}
	for _, t := range slices.SortedFunc(maps.Keys(changes), treatment.compare) {
		p.addGrouped(t, changes[t])
	}
	return nil
}

// compare puts the steps that need no decision first, and the removal of added fields before the other changes of their secret.
func (t treatment) compare(other treatment) int {
	rank := func(t treatment) string { return fmt.Sprint(t.kind, t.asks, !t.adds, t.dependent) }
	return strings.Compare(rank(t), rank(other))
}

// weigh completes the reason why a change is not reverted without asking.
func (p *planner) weigh(s *subject) error {
	if p.listsOnly(s.last.Path) || p.listsOnly(s.Path) {
		s.caution = askedFor
	}
	if s.caution != "" || !s.reversal.Pending || s.reversal.Manual != "" {
		return nil
	}
	dependents, err := p.dependentsOf(s)
	s.caution = dependents
	if p.lacksRecords {
		s.caution = cmp.Or(s.caution, "a missing record may show that somebody has changed it since")
	}
	return err
}

const notReverted = "not reverted, because "

// treat returns the change of a subject as its step shows it.
func (p *planner) treat(s *subject) (treatment, Change) {
	r, caution := s.reversal, cmp.Or(s.caution, p.lateness())
	c := Change{Path: r.Path, By: r.By, At: r.At, What: r.What, Ticket: r.Ticket}
	switch {
	case r.Manual != "" || caution == askedFor || caution != "" && !p.cluster.Decides:
		c = s.Change
		c.Advice = adviceFor(cmp.Or(caution, r.Manual), r)
		return treatment{kind: Review}, c
	case caution != "":
		c.Advice = adviceFor(caution, r)
	}
	return treatment{Revert, caution != "", r.Request != "" && strings.HasPrefix(r.What, "added "), s.dependent}, c
}

func (p *planner) addGrouped(t treatment, all []Change) {
	groups := grouped(all)
	if t.dependent != "" && len(all) > 1 {
		groups = map[string][]Change{t.dependent: all}
	}
	for _, target := range slices.Sorted(maps.Keys(groups)) {
		s := Step{Kind: t.kind, Target: target, Changes: new(groups[target])}
		if t.asks {
			why, _, _ := strings.Cut(strings.TrimPrefix(groups[target][0].Advice, notReverted), ": conclave ")
			s.Asks = humanize.Clip(why, undoapi.MaxWhat)
		}
		p.add(s)
	}
}

func adviceFor(why string, r undoapi.Reversal) string {
	return strings.TrimSuffix(notReverted+why+": "+r.Command, ": ")
}

// maxGroups is about how many steps of one kind a person can work through.
const maxGroups = 20

// grouped returns changes by path. If there are too many, it uses the longest directories that are few enough.
func grouped(all []Change) (groups map[string][]Change) {
	for depth := 8; depth > 0 && (groups == nil || len(groups) > maxGroups); depth-- {
		groups = map[string][]Change{}
		for _, c := range all {
			segments := strings.SplitAfter(c.Path, "/")
			if len(all) > maxGroups {
				segments = segments[:max(min(len(segments)-1, depth), 1)]
			}
			target := humanize.Clip(strings.Join(segments, ""), undoapi.MaxWhat)
			groups[target] = append(groups[target], c)
		}
	}
	return groups
}

func (s Step) changes() []Change { return *cmp.Or(s.Changes, new([]Change)) }

// changeList identifies the step's changes. Their tickets differ from plan to plan.
func (s Step) changeList() (all []string) {
	for _, c := range s.changes() {
		all = append(all, fmt.Sprintf("%q %q %d", c.Path, c.What, c.At.UnixNano()))
	}
	return all
}

func (s Step) describeChanges() string {
	all := s.changes()
	if len(all) != 1 && !slices.ContainsFunc(all, func(c Change) bool { return strings.HasPrefix(c.Path, strings.TrimSuffix(s.Target, "…")) }) {
		return fmt.Sprintf("%d changes that give %s access", len(all), s.Target)
	}
	if len(all) != 1 {
		return fmt.Sprintf("%d changes at %s", len(all), s.Target)
	}
	first, _, _ := strings.Cut(all[0].What, "; ")
	return "a change: " + all[0].By + " " + first
}
