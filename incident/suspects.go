package incident

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/wildcard"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file reads the audit logs, and decides who is a suspect from when on.

// incomplete begins each sentence about audit records that could not be examined.
const incomplete = "The list of changes is incomplete: "

const missingLog = " is missing"

const (
	maxExamined = 200_000 // records
	maxSuspects = 100
)

// A history is audit records of all nodes, the oldest first.
type history struct {
	records   []audit.Brief
	last      map[string]uint64 // by node
	gaps      []string
	lacksNode bool // a later search may be complete
}

func readHistory(ctx context.Context, api API, since time.Time, events, path string) history {
	h := history{last: map[string]uint64{}}
	gap := func(text string) { h.gaps = append(h.gaps, incomplete+text+".") }
	for after, more := "", true; more; more = after != "" {
		var page auditlog.Records
		query := map[string]any{"since": since.Format(time.RFC3339), "event": events, "path": path, "after": after, "limit": 200}
		if err := api.Do(ctx, engine.VerbRead, auditlog.RecordsPath, query, &page); err != nil {
			gap("reading " + auditlog.RecordsPath + " has failed: " + err.Error())
			break
		}
		for _, n := range page.Nodes {
			h.last[n.ID] = 0
			if n.Error != "" {
				gap("the audit log of the node " + n.Name + missingLog)
				h.lacksNode = true
			}
		}
		if !page.Begins.IsZero() {
			gap(auditlog.NotSearched(page.Begins))
		}
		if page.Damaged > 0 {
			gap("the audit log has damaged lines, which 'conclave audit verify' finds")
		}
		if h.records, after = append(h.records, page.Records...), page.Next; len(h.records) > maxExamined {
			gap("the period has too many, so choose a later --since")
			break
		}
	}
	for _, r := range h.records {
		h.last[r.Node] = max(h.last[r.Node], r.Seq)
	}
	h.followMoves()
	slices.Reverse(h.records)
	h.gaps = sliceops.SortedSet(h.gaps)
	return h
}

// followMoves gives the records, the newest first, the names that their identities have after later moves of auth methods.
func (h history) followMoves() {
	var moves []map[string]string
	follow := func(name *string) {
		for _, move := range slices.Backward(moves) {
			if rest, moved := strings.CutPrefix("auth/"+*name, move["from"]); moved {
				*name = strings.TrimPrefix(move["to"], "auth/") + rest
			}
		}
	}
	for n := range h.records {
		r := &h.records[n]
		follow(&r.User)
		for i, e := range r.Events {
			for u := range e.Undo {
				follow(&e.Undo[u].Creates)
			}
			if e.Kind == auditevent.User || e.Kind == auditevent.Role {
				follow(&r.Events[i].Target)
			} else if e.Target == "sys/remount" {
				move := map[string]string{"from": "/"}
				for _, c := range e.Changes {
					move[c.Field] = strings.Trim(c.To, "/") + "/"
				}
				moves = append(moves, move)
			}
		}
	}
}

// incompleteLogs returns what the plan and the steps say about records that they could not examine.
func (i *Incident) incompleteLogs() (all []string) {
	texts := slices.Clone(i.Scope.Gaps)
	for _, s := range i.Steps {
		texts = append(texts, s.Stamp.Note)
	}
	if slices.ContainsFunc(i.Steps, func(s Step) bool { return s.searches() && s.Stamp.Note == searched }) {
		texts = slices.DeleteFunc(texts, func(text string) bool { return strings.HasSuffix(text, missingLog+".") })
	}
	for _, text := range texts {
		if _, why, found := strings.Cut(text, incomplete); found && !slices.Contains(all, incomplete+why) {
			all = append(all, incomplete+why)
		}
	}
	return all
}

// suspects has, by each name in the audit log, why a person must review that identity's changes; "": they can be reverted.
type suspects map[string]string

func (s suspects) add(manual string, names ...string) {
	for _, name := range names {
		if name = strings.ToLower(name); name != "" {
			s[name], s[strings.ReplaceAll(name, "/", "-")] = manual, manual
		}
	}
}

// made reports whether a suspect has made a request, or a token that derives from a suspect's login.
func (s suspects) made(r audit.Brief) (manual string, is bool) {
	if manual, is = s[strings.ToLower(r.User)]; is {
		return manual, true
	}
	_, is = s[strings.ToLower(cmp.Or(r.IssuedBy, r.Who))]
	return "only its display name is a suspect's, which another identity may share", is
}

// An investigation goes through a history in order, so an identity's changes count from its promotion on.
type investigation struct {
	*planner
	suspects suspects
	spared   map[string]string // why an identity that a suspect has set up is none itself
	found    []*Bearer
}

// addChanges adds the steps for what the attacker has changed, and returns the further suspects.
func (p *planner) addChanges(b *Bearer) ([]*Bearer, error) {
	if !b.FollowsChanges {
		p.changesNotFollowed(b.Who)
		return nil, nil
	}
	v := &investigation{planner: p, suspects: suspects{}, spared: map[string]string{}}
	v.suspect(b)
	if b.Login && b.Logins == nil { // a token's requests are recorded under its owner's name, which may be another login
		owner, err := p.lookUp("identity", b.Who)
		v.suspects.add("", owner.Who)
		if p.api.Passing(err) {
			return nil, err
		}
	}
	h := readHistory(p.ctx, p.api, p.Since, auditevent.Changing, "")
	p.Scope.Gaps, p.Scope.Examined = append(p.Scope.Gaps, h.gaps...), h.last
	if len(h.last) == 0 {
		p.changesNotFollowed(b.Who)
	}
	if h.lacksNode {
		p.add(searchStep(b.Who))
	}
	var changed subjects
	for _, r := range h.records {
		manual, is := v.suspects.made(r)
		if !is {
			changed.noteOther(r)
			continue
		}
		if slices.ContainsFunc(p.request.Review, func(pattern string) bool { return wildcard.Match(pattern, r.Path) }) {
			manual = askedFor
		}
		if manual == "" {
			var err error
			if manual, err = v.follow(r); err != nil {
				return nil, err
			}
		}
		if h.gaps != nil {
			manual = cmp.Or(manual, "a missing record may show that somebody has changed it since")
		}
		changed.note(r, manual)
	}
	return v.found, p.addChangeSteps(changed.all)
}

const askedFor = "you have asked to review it"

func (v *investigation) suspect(b *Bearer) {
	const shared = "others use the same identity, so whoever has gained access by it is no suspect"
	manual := shared
	if b.Login {
		manual = ""
	}
	v.suspects.add(shared, b.Through...)
	v.suspects.add(manual, append([]string{b.Who, b.LogName}, b.Logins...)...)
}

// follow makes suspects of the identities that a request has created or promoted. If it spares one, it returns the reason.
func (v *investigation) follow(r audit.Brief) (manual string, _ error) {
	for _, name := range v.setUpBy(r) {
		if _, known := v.spared[name]; !known {
			why, err := v.examine(name, r)
			if err != nil {
				return "", err
			}
			v.spared[name] = why
		}
		manual = cmp.Or(manual, v.spared[name])
	}
	return manual, nil
}

// setUpBy names those identities, including all who have logged in at an auth method that the request has enabled.
func (v *investigation) setUpBy(r audit.Brief) (names []string) {
	for _, e := range r.Events {
		promotes := e.Action == auditevent.AccessJoin || e.Action == auditevent.AccessGrant && e.Until.IsZero()
		if promotes && (e.Kind == auditevent.User || e.Kind == auditevent.Role) {
			names = append(names, e.Target)
		}
		for _, u := range e.Undo {
			names = append(names, u.Creates)
		}
		if e.Action == auditevent.ConfigWrite && strings.HasPrefix(e.Target, "sys/auth/") && !strings.HasSuffix(e.Target, "/tune") {
			logins := readHistory(v.ctx, v.api, r.Time, string(auditevent.LoginSuccess), contentsOf(e.Target))
			for _, login := range logins.records {
				names = append(names, login.User)
			}
			for _, gap := range logins.gaps {
				v.gap("%s", gap)
			}
		}
	}
	return sliceops.Remove(names, "")
}

// accountDir is the part of a role's name in an event that its name as an identity lacks.
var accountDir = lazyregexp.New(`/(role|certs)/`)

// examine adds the suspension of an identity, or returns why not.
func (v *investigation) examine(name string, r audit.Brief) (spared string, _ error) {
	name = accountDir.ReplaceAllString(name, "/")
	switch {
	case slices.ContainsFunc(v.request.Review, func(pattern string) bool { return wildcard.Match(pattern, name) }):
		return askedFor, nil
	case len(v.found) == maxSuspects:
		return "the incident has too many suspects, and " + name + " needs one of its own; to revert it", nil
	}
	b, err := v.lookUp("identity", name)
	switch {
	case v.api.Missing(err): // it is a mapping or a setting, or nothing is left of it
		return "", nil
	case v.api.Passing(err):
		return "", err
	case err != nil:
		return name + " is no suspect, because looking it up has failed: " + err.Error(), nil
	case b.Own:
		return "your own access depends on it", nil
	}
	if step := (Step{Kind: Freeze, Target: b.Who}); b.Login && !v.has(step) {
		v.add(step)
		v.addIssued(b)
		v.suspect(b)
		v.found = append(v.found, b)
		v.gap("%s is a suspect too, because %s has created or promoted it.", b.Who, r.Caller())
	}
	return "", nil
}
