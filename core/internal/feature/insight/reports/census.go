package reports

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/rule"
)

// This file examines single secrets, and counts the results. An inventory scan does that for all secrets, and an update for those that
// have changed.

// An examiner evaluates secrets at one time.
type examiner struct {
	settings     inventorySettings
	fingerprints *valueFingerprints
	checker      *ruleChecker
}

func newExaminer(settings inventorySettings, fingerprints *valueFingerprints, now, usesSince time.Time) *examiner {
	return &examiner{settings, fingerprints, newRuleChecker(&settings.rules.Book, now, usesSince)}
}

// An examinedSecret is what one secret adds to the figures and lists.
type examinedSecret struct {
	insight.Secret
	class    secretClass
	verdicts []rule.Verdict
	expiries []insight.Expiry
	// due is the earliest time at which that may change without a write; zero: never.
	due time.Time
	// readAt is the item's path in the usage records, if a read may change its verdicts.
	readAt string
}

// examine evaluates a secret. copied means that another secret has one of its values.
func (e *examiner) examine(l storeReader, p itemLocation, item *engine.Item, copied bool) (x examinedSecret, _ error) {
	secret, readers, err := l.describeItem(p, item, e.settings.owners)
	if err != nil {
		return x, err
	}
	x.Secret = secret
	wall := l.wallClockTime()
	x.expiries, err = l.credentialExpiries(p, item, nil, wall)
	if err != nil {
		return x, err
	}
	duplicates := func() map[string]int { return e.fingerprints.countDuplicates(item) }
	x.verdicts, err = e.checker.check(l, checkedSecret{secret, item, p, readers, duplicates})
	if err != nil {
		return x, err
	}
	x.class = e.classOf(x, copied)
	x.due = e.dueOf(x, wall)
	if slices.ContainsFunc(x.verdicts, func(v rule.Verdict) bool { return v.Check == rule.MaxUnread || v.Check == rule.Networks }) {
		x.readAt = item.Read
	}
	return x, nil
}

func (e *examiner) classOf(x examinedSecret, copied bool) secretClass {
	c := secretClass{kind: x.Kind, ownerless: x.Owner == "", copied: copied, failing: x.Failure != "", rotating: isRotating(x.Secret)}
	for _, days := range insight.Ages {
		if !x.Changed.IsZero() && e.checker.now.Sub(x.Changed) >= time.Duration(days)*day {
			c.olderThan = days
		}
	}
	for _, v := range x.verdicts {
		c.broken += oneIf(v.Outcome == rule.Broken)
		c.excepted += oneIf(v.Outcome == rule.Excepted)
	}
	if c.broken > 0 {
		c.violator = x.Owner
	}
	applying := e.checker.book.For(x.Path)
	if applying == nil {
		return c
	}
	outcomes := make([]byte, len(e.checker.book.Rules))
	for i, r := range e.checker.book.Rules {
		if slices.Contains(applying, r) {
			outcomes[i] = byte(1 + slices.Index(outcomesBySeverity, worstOutcome(r.Name, x.verdicts)))
		}
	}
	c.outcomes = string(outcomes)
	return c
}

func (e *examiner) dueOf(x examinedSecret, wall time.Time) time.Time {
	next := e.checker.next
	for _, days := range insight.Ages {
		next.note(x.Changed.Add(time.Duration(days) * day))
	}
	for _, credential := range x.expiries {
		next.note(next.now.Add(credential.Expires.Sub(wall)))
	}
	if !x.Ends.IsZero() { // the view's time may be behind, so that it still shows a version that has expired
		next.note(latestTime(x.Ends, next.now))
	}
	return next.at
}

// isRotating reports whether a secret is in the list of rotations.
func isRotating(x insight.Secret) bool { return x.Failure != "" || !x.NextRotation.IsZero() }

// A nextChange finds the earliest of some times that is not in the past.
type nextChange struct {
	now time.Time
	at  time.Time // zero: there is none
}

func (n *nextChange) note(t time.Time) {
	if !t.Before(n.now) && (n.at.IsZero() || t.Before(n.at)) {
		n.at = t
	}
}

// noteLimits notes the times at which a secret reaches the limits of a rule.
func (n *nextChange) noteLimits(r *rule.Rule, life *rule.Life) {
	if r.MaxAge > 0 {
		n.note(life.Changed.Add(r.MaxAge))
	}
	if r.MaxUnread > 0 {
		for _, since := range []time.Time{life.LastRead, life.Changed, life.UsesSince} {
			n.note(since.Add(r.MaxUnread))
		}
	}
	for _, v := range life.Validities {
		if v.Dated && r.MinValidity > 0 {
			n.note(n.now.Add(v.Left - r.MinValidity))
		}
	}
}

// A secretClass has everything by which a secret is counted. Many secrets share a class.
type secretClass struct {
	kind                                 engine.ItemKind
	olderThan                            int // the highest of insight.Ages that it has reached
	ownerless, copied, failing, rotating bool

	broken, excepted int    // verdicts
	violator         string // the owner, if it has a violation
	// outcomes has a byte for each rule: 0 if that does not apply, and otherwise 1 + an index of outcomesBySeverity. It is empty if no
	// rule applies.
	outcomes string
}

// A census counts secrets by class.
type census struct {
	numbers map[secretClass]uint32 // the indexes of the two slices
	classes []secretClass
	secrets []int
}

func newCensus() *census { return &census{numbers: map[secretClass]uint32{}} }

// add counts a secret, and returns the number of its class.
func (c *census) add(class secretClass) uint32 {
	number, known := c.numbers[class]
	if !known {
		number = uint32(len(c.classes))
		c.numbers[class] = number
		c.classes = append(c.classes, class)
		c.secrets = append(c.secrets, 0)
	}
	c.secrets[number]++
	return number
}

func (c *census) remove(number uint32) { c.secrets[number]-- }

// secretFigures are the totals of a census.
type secretFigures struct {
	Kinds       map[engine.ItemKind]int `json:"kinds"`
	Older       map[int]int             `json:"older"`
	Ownerless   int                     `json:"ownerless"`
	Copied      int                     `json:"copied"`
	Failing     int                     `json:"failing"`
	Rotating    int                     `json:"rotating"`
	OutOfBounds int                     `json:"out_of_bounds"`
	Violators   map[string]int          `json:"violators"` // secrets in violation, by owner
	Rules       []insight.Tally         `json:"rules"`
	Unruled     int                     `json:"unruled"`
	Broken      int                     `json:"broken"` // verdicts
	Excepted    int                     `json:"excepted"`
}

func (c *census) figures(book *rule.Book) secretFigures {
	f := secretFigures{Kinds: map[engine.ItemKind]int{}, Older: map[int]int{}, Violators: map[string]int{}, Rules: []insight.Tally{}}
	for _, r := range book.Rules {
		f.Rules = append(f.Rules, insight.Tally{Rule: r.Name, Demands: r.Demands()})
	}
	for number, class := range c.classes {
		if n := c.secrets[number]; n > 0 {
			f.add(class, n)
		}
	}
	for _, owner := range ownersByCount(f.Violators)[min(len(f.Violators), maxRows):] {
		delete(f.Violators, owner.Owner)
	}
	return f
}

func (f *secretFigures) add(c secretClass, n int) {
	f.Kinds[c.kind] += n
	for _, days := range insight.Ages {
		f.Older[days] += n * oneIf(c.olderThan >= days)
	}
	f.Ownerless += n * oneIf(c.ownerless)
	f.Copied += n * oneIf(c.copied)
	f.Failing += n * oneIf(c.failing)
	f.Rotating += n * oneIf(c.rotating)
	f.Unruled += n * oneIf(c.outcomes == "")
	f.Broken += n * c.broken
	f.Excepted += n * c.excepted
	if c.broken > 0 {
		f.OutOfBounds += n
		f.Violators[c.violator] += n
	}
	for i, outcome := range []byte(c.outcomes) {
		if outcome > 0 {
			countOutcome(&f.Rules[i], outcomesBySeverity[outcome-1], n)
		}
	}
}

// setCounts replaces those counts that the figures have.
func (f *secretFigures) setCounts(c *insight.Counts) {
	c.Kinds, c.Older = f.Kinds, f.Older
	c.Ownerless = f.Ownerless
	c.Copied = f.Copied
	c.Failing = f.Failing
	c.OutOfBounds = f.OutOfBounds
}

// setFigures replaces the parts of a survey that updates keep current.
func (s *Survey) setFigures(f secretFigures, rows secretRows) {
	f.setCounts(&s.Counts)
	s.Violators = f.Violators
	s.Bounds = insight.Judgement{
		Rules:    f.Rules,
		Broken:   insight.List[rule.Verdict]{Rows: rows.Broken, Total: f.Broken},
		Excepted: insight.List[rule.Verdict]{Rows: rows.Excepted, Total: f.Excepted},
		Seen:     s.Counts.Total(),
		Unruled:  f.Unruled,
	}
	s.Rotations = insight.List[insight.Secret]{Rows: rows.Rotations, Total: f.Rotating}
	s.Expiring = &rows.Expiring
}

// ownersByCount sorts owners, the one with the most secrets first.
func ownersByCount(counts map[string]int) []insight.OwnerCount {
	all := []insight.OwnerCount{}
	for owner, n := range counts {
		all = append(all, insight.OwnerCount{Owner: owner, Secrets: n})
	}
	slices.SortFunc(all, func(a, b insight.OwnerCount) int {
		return cmp.Or(b.Secrets-a.Secrets, cmp.Compare(a.Owner, b.Owner))
	})
	return all
}
