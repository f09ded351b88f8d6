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
	manual   string   // why it is not reverted
	reversal undoapi.Reversal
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
func (all *subjects) note(r audit.Brief, manual string) {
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
		}
		s.writes, s.manual = append(s.writes, cmp.Or(u.Sealed, "unknown")), cmp.Or(s.manual, manual)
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
		s.manual = cmp.Or(s.manual, r.Caller()+" has changed it since")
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
		s.reversal, s.Path, s.manual = r, cmp.Or(r.Path, s.Path), cmp.Or(s.manual, r.Manual)
	}
	return err
}

// maxChangeBytes leaves room for the rest of a plan.
const maxChangeBytes = 1400 << 10

func (p *planner) addChangeSteps(all []*subject) error {
	if err := p.compare(all); err != nil {
		return err
	}
	var removed []string // what is inside these needs no step of its own
	for _, s := range all {
		if s.reversal.Created && (s.manual == "" || !s.reversal.Pending) && !strings.HasPrefix(s.Path, "sys/polic") {
			removed = append(removed, contentsOf(s.Path))
		}
	}
	byKind, size := map[Kind][]Change{}, 0
	add := func(kind Kind, c Change, advice, ticket string) {
		c.Advice, c.Ticket = advice, ticket
		if size += len(c.Path+c.By+c.What+advice+ticket) + 150; size < maxChangeBytes {
			byKind[kind] = append(byKind[kind], c)
		}
	}
	for _, s := range all {
		r := s.reversal
		switch {
		case !r.Pending, sliceops.HasAnyPrefix(s.Path, removed):
		case s.manual == "":
			add(Revert, Change{Path: r.Path, By: r.By, At: r.At, What: r.What}, "", r.Ticket)
		default:
			add(Review, s.Change, adviceFor(s.manual, r), "")
		}
		if r.Afterwards != "" {
			add(Review, s.Change, r.Afterwards, "")
		}
	}
	if size >= maxChangeBytes {
		byKind[Review] = append(byKind[Review], Change{Path: auditlog.RecordsPath, By: all[0].By, At: all[len(all)-1].At,
			What: "made more changes than an incident holds", Advice: "review the later ones: conclave audit query --event config,policy,access,variable"})
	}
	p.addGrouped(Revert, byKind[Revert])
	p.addGrouped(Review, byKind[Review])
	return nil
}

func (p *planner) addGrouped(kind Kind, all []Change) {
	groups := grouped(all)
	for _, target := range slices.Sorted(maps.Keys(groups)) {
		p.add(Step{Kind: kind, Target: target, Changes: new(groups[target])})
	}
}

func adviceFor(manual string, r undoapi.Reversal) string {
	return strings.TrimSuffix("not reverted, because "+manual+": "+r.Command, ": ")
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
	if len(all) != 1 {
		return fmt.Sprintf("%d changes at %s", len(all), s.Target)
	}
	first, _, _ := strings.Cut(all[0].What, "; ")
	return "a change: " + all[0].By + " " + first
}
