package rule

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
)

// A Secret is the input of a compliance check: a secret's values and metadata.
type Secret struct {
	Path   string // including the mount
	Kind   engine.ItemKind
	Values map[string][]byte
	// Copies is the number of other secrets with the same value, by field, or nil if unknown.
	Copies map[string]int
	// Reused has the fields with a credential that the secret had replaced before. ReuseKnown means that there are no others.
	Reused     []string
	ReuseKnown bool
	// Life is nil for values that are not stored yet.
	Life *Life
}

// Life is the lifecycle and usage metadata of a secret.
type Life struct {
	Changed   time.Time // of its oldest credential; zero for a dynamic secret
	Scheduled bool      // a rotation is scheduled
	Failing   bool      // its rotation is stuck
	Owner     string
	UsesSince time.Time // start of read tracking
	LastRead  time.Time
	Visits    []Visit
	// MoreVisits means that the list of readers and networks is truncated.
	MoreVisits bool

	OldestField string // the credential that Changed refers to, or empty for the whole secret
	AgeUnknown  bool   // a credential may be older than Changed

	Validities []Validity
}

// A Validity is the remaining lifetime of one credential.
type Validity struct {
	Field string // empty: the whole secret
	Dated bool   // its expiry is known
	Left  time.Duration
}

// A Visit is a recent read of a secret by one reader from one network.
type Visit struct {
	Who     string
	Network netip.Prefix
	Address netip.Addr // one of the reader's addresses in that network, or zero if unknown
}

// An Outcome is the result of a check.
type Outcome string

// The outcomes.
const (
	Kept     Outcome = "kept"
	Broken   Outcome = "broken"
	Excepted Outcome = "excepted" // violated, but covered by an exception
	Unknown  Outcome = "unknown"
)

// A Verdict is the result of one check of one rule for a secret.
type Verdict struct {
	Path    string  `json:"path"`
	Rule    string  `json:"rule"`
	Check   Check   `json:"check"`
	Field   string  `json:"field,omitempty"`
	Outcome Outcome `json:"outcome" doc:"kept, broken, excepted or unknown"`
	Why     string  `json:"why"`
	Owner   string  `json:"owner,omitempty" doc:"the secret's owner"`
	// Exception and Until are set if the outcome is Excepted.
	Exception int       `json:"exception,omitempty" doc:"the exception's ID"`
	Until     time.Time `json:"excepted_until,omitzero"`
}

// Judge evaluates all rules that apply to a secret. A check of values yields one verdict for each field that violates it.
func (b *Book) Judge(s *Secret, now time.Time) (all []Verdict) {
	for _, r := range b.For(s.Path) {
		for _, c := range Checks {
			if !r.has(c) {
				continue
			}
			verdicts := r.check(c, s, now)
			var excuse *Exception
			if verdicts[0].Outcome == Broken {
				excuse = b.Excuse(r.Name, c, s.Path, now)
			}
			for _, v := range verdicts {
				v.Path, v.Rule, v.Check = s.Path, r.Name, c
				if s.Life != nil {
					v.Owner = s.Life.Owner
				}
				if excuse != nil {
					v.Outcome, v.Exception, v.Until = Excepted, excuse.ID, excuse.Until
				}
				all = append(all, v)
			}
		}
	}
	return all
}

func verdict(o Outcome, format string, args ...any) []Verdict {
	return []Verdict{{Outcome: o, Why: fmt.Sprintf(format, args...)}}
}

// check returns one verdict, or several that are all Broken.
func (r *Rule) check(c Check, s *Secret, now time.Time) []Verdict {
	dynamic := s.Kind == engine.KindDynamic
	switch {
	case dynamic && (c == Dynamic || c == MaxAge || c == Unique || c == NoReuse || c == MinValidity || c == MustExpire):
		return verdict(Kept, "each reader gets a new credential")
	case dynamic && (c == MinLength || c == MinStrength):
		return verdict(Unknown, "its passwords are generated for each reader, by its database's password policy")
	case c == Dynamic:
		return verdict(Broken, "it is %s, and must be dynamic", s.Kind)
	case c == MinLength:
		return r.checkPasswords(s, fmt.Sprintf("shorter than %d characters", r.MinLength),
			func(text string) bool { return utf8.RuneCountInString(text) < r.MinLength })
	case c == MinStrength:
		return r.checkPasswords(s, fmt.Sprintf("weaker than %d bits", r.MinStrength),
			func(text string) bool { return Strength(text, r.MinStrength) < r.MinStrength })
	case c == Unique:
		return checkUnique(s.Copies)
	case c == NoReuse:
		return checkReuse(s)
	case s.Life == nil:
		return verdict(Unknown, "this check applies only to secrets stored in the cluster")
	case c == MaxAge:
		return r.checkAge(s.Life, now)
	case c == MustRotate:
		return checkRotation(s)
	case c == MaxUnread:
		return r.checkReads(s.Life, now)
	case c == MinValidity, c == MustExpire:
		return r.checkValidity(c, s.Life.Validities)
	case c == Networks:
		return r.checkNetworks(s.Life)
	case s.Life.Owner == "":
		return verdict(Broken, "it has no owner")
	}
	return verdict(Kept, "its owner is %s", s.Life.Owner)
}

func (r *Rule) checkPasswords(s *Secret, flaw string, has func(string) bool) (broken []Verdict) {
	all := r.passwords(s.Values)
	for _, p := range all {
		if (len(broken) == 0 || broken[len(broken)-1].Field != p.Field) && has(p.Text) {
			broken = append(broken, Verdict{Field: p.Field, Outcome: Broken, Why: fmt.Sprintf("the field %s is %s", shortened(p.Name), flaw)})
		}
	}
	switch {
	case broken != nil:
		return broken
	case all == nil:
		return verdict(Kept, "it has no field that counts as a password")
	}
	return verdict(Kept, "no password in it is %s", flaw)
}

func shortened(name string) string {
	return strings.ToValidUTF8(name[:min(len(name), credential.MaxName)], "")
}

func checkUnique(copies map[string]int) (broken []Verdict) {
	for _, field := range slices.Sorted(maps.Keys(copies)) {
		broken = append(broken, Verdict{Field: field, Outcome: Broken,
			Why: fmt.Sprintf("the value of the field %s is also in %s", shortened(field), humanize.Count(copies[field], "other secret"))})
	}
	switch {
	case broken != nil:
		return broken
	case copies == nil:
		return verdict(Unknown, "it was not compared with all other secrets")
	}
	return verdict(Kept, "no other secret has one of its credentials")
}

func checkReuse(s *Secret) (broken []Verdict) {
	for _, field := range sliceops.SortedSet(s.Reused) {
		broken = append(broken, Verdict{Field: field, Outcome: Broken,
			Why: fmt.Sprintf("the field %s reuses a value that this secret had replaced", shortened(field))})
	}
	switch {
	case broken != nil:
		return broken
	case !s.ReuseKnown:
		return verdict(Unknown, "not all of its earlier values are known")
	}
	return verdict(Kept, "it reuses none of its recent values")
}

func (r *Rule) checkAge(l *Life, now time.Time) []Verdict {
	changed := l.Changed
	switch age := now.Sub(changed); {
	case changed.IsZero():
		return verdict(Unknown, "it has no value yet")
	case age <= r.MaxAge && l.AgeUnknown:
		return verdict(Unknown, "its age is unknown: it is at least %s old, and its earlier versions have no fingerprints", humanize.Age(age))
	case age > r.MaxAge && l.OldestField != "":
		return verdict(Broken, "it is %s old, and the limit is %s (field %s)", humanize.Age(age), humanize.Age(r.MaxAge), l.OldestField)
	case age > r.MaxAge:
		return verdict(Broken, "it is %s old, and the limit is %s", humanize.Age(age), humanize.Age(r.MaxAge))
	}
	return verdict(Kept, "it must change by %s", humanize.ShortStamp(changed.Add(r.MaxAge)))
}

func (r *Rule) checkValidity(c Check, all []Validity) (broken []Verdict) {
	for _, v := range all {
		what, flaw := "it", ""
		if v.Field != "" {
			what = "the field " + shortened(v.Field)
		}
		switch {
		case c == MustExpire && !v.Dated:
			flaw = "has no expiry: state one with 'conclave report set-expiry'"
		case c == MinValidity && v.Dated && v.Left <= 0:
			flaw = "has expired"
		case c == MinValidity && v.Dated && v.Left < r.MinValidity:
			flaw = "expires in less than " + humanize.Age(r.MinValidity)
		default:
			continue
		}
		broken = append(broken, Verdict{Field: v.Field, Outcome: Broken, Why: what + " " + flaw})
	}
	switch {
	case broken != nil:
		return broken
	case c == MustExpire:
		return verdict(Kept, "no credential in it lacks an expiry")
	case all != nil && !slices.ContainsFunc(all, func(v Validity) bool { return v.Dated }):
		return verdict(Unknown, "none of its credentials has a known expiry")
	}
	return verdict(Kept, "no credential in it is known to expire within %s", humanize.Age(r.MinValidity))
}

func checkRotation(s *Secret) []Verdict {
	switch {
	case s.Kind != engine.KindRotated:
		return verdict(Broken, "it is %s, and must be rotated by the cluster", s.Kind)
	case s.Life.Failing:
		return verdict(Broken, "its rotation is failing")
	case !s.Life.Scheduled:
		return verdict(Broken, "it is rotated only on demand")
	}
	return verdict(Kept, "the cluster rotates it")
}

// checkReads measures from the last read, or from the last change if the secret was never read.
func (r *Rule) checkReads(l *Life, now time.Time) []Verdict {
	switch {
	case now.Sub(l.LastRead) <= r.MaxUnread:
		return verdict(Kept, "it was read %s ago", humanize.Age(now.Sub(l.LastRead)))
	case l.LastRead.IsZero() && now.Sub(l.Changed) <= r.MaxUnread:
		return verdict(Unknown, "no reader is known, but it was written only %s ago", humanize.Age(now.Sub(l.Changed)))
	case l.UsesSince.IsZero() || now.Sub(l.UsesSince) < r.MaxUnread:
		return verdict(Unknown, "no reader is known, but reads have been recorded for less than %s", humanize.Age(r.MaxUnread))
	}
	return verdict(Broken, "nobody has read it for %s", humanize.Age(r.MaxUnread))
}

func (r *Rule) checkNetworks(l *Life) []Verdict {
	var doubt []Verdict
	for _, v := range l.Visits {
		switch {
		case slices.ContainsFunc(r.Networks, func(n netip.Prefix) bool { return n.Overlaps(v.Network) && n.Bits() <= v.Network.Bits() }):
		case v.Address.IsValid() && !r.Admits(v.Address):
			return verdict(Broken, "%s has read it from %s", v.Who, v.Address)
		case !slices.ContainsFunc(r.Networks, v.Network.Overlaps):
			return verdict(Broken, "%s has read it from %s", v.Who, v.Network)
		default:
			doubt = verdict(Unknown, "%s has read it from %s, which the rule allows only in part", v.Who, v.Network)
		}
	}
	switch {
	case doubt != nil:
		return doubt
	case l.MoreVisits:
		return verdict(Unknown, "it has more readers or networks than are recorded")
	}
	return verdict(Kept, "no recent read from another network is known")
}
