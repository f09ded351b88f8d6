package insight

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/rule"
)

// A Secret is a secret or a role, without its values. All paths have the mount.
type Secret struct {
	Path         string          `json:"path"`
	Kind         engine.ItemKind `json:"kind" doc:"stored, rotated or dynamic"`
	Read         string          `json:"read_path"`
	Version      uint64          `json:"version,omitempty"`
	Changed      time.Time       `json:"changed,omitzero" doc:"when its oldest credential was written; without credentials, its current version"`
	Ends         time.Time       `json:"ends,omitzero"`
	Owner        string          `json:"owner,omitempty"`
	Rotate       string          `json:"rotate_path,omitempty"`
	NextRotation time.Time       `json:"next_rotation,omitzero"`
	Grace        time.Time       `json:"previous_valid_until,omitzero"`
	NoOverlap    bool            `json:"no_overlap,omitempty" doc:"a rotation revokes the old value at once"`
	Failure      string          `json:"rotation_failure,omitempty"`
	Waits        string          `json:"rotation_waits_for,omitempty"`
	System       string          `json:"system,omitempty"`
	LastRead     time.Time       `json:"last_read,omitzero"`
	LastUsed     time.Time       `json:"last_used,omitzero" doc:"when its external system has last shown a use of it; only rotations ask for that"`
	LastReader   string          `json:"last_reader,omitempty"`
	Readers      int             `json:"readers"`

	Written     time.Time `json:"written,omitzero" doc:"when its current version was written"`
	LastChange  time.Time `json:"last_change,omitzero" doc:"when its newest credential was written; absent if that is unknown"`
	OldestField string    `json:"oldest_field,omitempty" doc:"the name of its oldest credential"`
	AgeUnknown  bool      `json:"age_unknown,omitempty" doc:"a credential may be older than changed says"`
}

// A Credential is a password or key in a secret.
type Credential struct {
	Field      string    `json:"field"`
	Changed    time.Time `json:"changed" doc:"when the field got its current value"`
	AgeUnknown bool      `json:"age_unknown,omitempty" doc:"it may be older"`
	Rotated    bool      `json:"rotated,omitempty" doc:"a rotator replaces it"`
}

func (b Basis) ageOf(changed time.Time, unknown bool) string {
	if unknown {
		return "unknown, at least " + b.age(changed)
	}
	return b.age(changed)
}

func (s Secret) rotation() string {
	switch {
	case s.Kind == engine.KindDynamic:
		return "dynamic"
	case s.Failure != "":
		return "fails"
	case s.Kind == engine.KindStored:
		return "none"
	case s.NextRotation.IsZero():
		return "on demand"
	}
	return humanize.ShortStamp(s.NextRotation)
}

// A Summary is the overview report.
type Summary struct {
	Basis
	Counts
}

// Counts are of all secrets and roles.
type Counts struct {
	Kinds       map[engine.ItemKind]int `json:"secrets" doc:"by kind"`
	Older       map[int]int             `json:"older_than_days" doc:"secrets that have not changed for the given number of days"`
	Unread      int                     `json:"unread" doc:"secrets that nobody has read for 90 days"`
	Ownerless   int                     `json:"without_owner"`
	Copied      int                     `json:"with_copies"`
	Leaked      int                     `json:"with_findings"`
	Failing     int                     `json:"failing_rotations"`
	OutOfBounds int                     `json:"out_of_bounds" doc:"secrets that violate a rule without an exception"`
	Identities  int                     `json:"identities" doc:"identities that made a request within 90 days"`
	Broad       int                     `json:"broad_identities"`
	Unused      int                     `json:"unused_grants" doc:"rules that nobody has used for 90 days"`
	Tokens      int                     `json:"tokens"`
	Leases      int                     `json:"leases"`
}

// Total counts the stored and rotated secrets, and the roles for dynamic ones.
func (c *Counts) Total() (n int) {
	for _, count := range c.Kinds {
		n += count
	}
	return n
}

// Ages are the keys of Counts.Older.
var Ages = []int{30, 90, 365}

// Quarter is the time after which something counts as unused.
const Quarter = 90 * 24 * time.Hour

func (a *Summary) Sheet() *sheet.Sheet {
	s := a.sheet("Insight")
	if a.Pending { // nothing has been counted, so a table would show false zeros
		return s
	}
	if !a.Updated.IsZero() {
		s.Note("Only a scan counts unread and leaked secrets, identities, grants, tokens and leases. 'conclave report refresh' starts a new one.")
	}
	t := s.Add("", "", "what", "count", "details")
	row := func(what string, n int, command, label, page string) {
		t.Row(what, n, sheet.Link{Text: "conclave " + command, Label: label, URL: "/ui/" + page})
	}
	row("stored secrets", a.Kinds[engine.KindStored], "report changed", "Recent changes", "insight/changed")
	row("rotated secrets", a.Kinds[engine.KindRotated], "report rotations", "Coming rotations", "insight/rotations")
	row("roles for dynamic secrets", a.Kinds[engine.KindDynamic], "report token-sprawl", "Their leases", "insight/piles")
	for _, days := range Ages {
		row(fmt.Sprintf("secrets older than %d days", days), a.Older[days], fmt.Sprintf("report old --for %dd", days),
			"Old secrets", fmt.Sprintf("insight/old?for=%dd", days))
	}
	row("secrets unread for 90 days", a.Unread, "report unused", "Unused secrets", "insight/unused")
	row("secrets without an owner", a.Ownerless, "report owner list", "Secrets and their owners", "insight/old")
	row("duplicated secrets", a.Copied, "report duplicates", "Duplicates", "insight/copies")
	row("stored secrets found by a scan", a.Leaked, "report findings list", "Leaks", "leaks/?state=open,curing,accepted")
	row("failing rotations", a.Failing, "rotation status", "Failing rotations", "insight/rotations?within=1s")
	row("secrets in violation", a.OutOfBounds, "report violations", "Violations", "insight/bounds")
	row("active identities", a.Identities, "report active", "Active identities", "insight/active")
	row("over-privileged identities", a.Broad, "report over-privileged", "Over-privileged identities", "insight/broad")
	row("grants unused for 90 days", a.Unused, "report unused", "Unused grants", "insight/unused")
	row("tokens", a.Tokens, "report token-sprawl", "Tokens by identity", "insight/piles")
	row("leases", a.Leases, "report token-sprawl", "Leases by path", "insight/piles")
	return s
}

// Secrets are those that have not changed for the longest time.
type Secrets struct {
	Basis
	Secrets List[Secret] `json:"secrets" doc:"oldest first"`
}

func (a *Secrets) Sheet() *sheet.Sheet {
	s := a.sheet("Old secrets")
	a.secrets(s.Add("", "No secret is that old."), a.Secrets)
	return s
}

func (b Basis) secrets(t *sheet.Section, l List[Secret]) {
	t.Columns = []string{"secret", "age", "rotation", "owner", "last read", "by"}
	observed := slices.ContainsFunc(l.Rows, func(s Secret) bool { return !s.LastUsed.IsZero() })
	if observed {
		t.Columns = append(t.Columns, "last used")
	}
	l.fill(t, func(s Secret) []any {
		row := []any{sheet.Secret(s.Path), b.ageOf(s.Changed, s.AgeUnknown), s.rotation(), s.Owner, b.ago(s.LastRead), sheet.Identity(s.LastReader)}
		switch {
		case !s.LastUsed.IsZero():
			return append(row, b.ago(s.LastUsed))
		case observed:
			return append(row, "not seen")
		}
		return row
	})
}

// A Field is one location of a value.
type Field struct {
	Path  string `json:"path"`
	Field string `json:"field"`
}

// Copies lists duplicates: values that several secrets share.
type Copies struct {
	Basis
	Values List[List[Field]] `json:"values" doc:"the locations of each value"`
}

func (a *Copies) Sheet() *sheet.Sheet {
	s := a.sheet("Copies")
	none := "No two secrets have the same password or key."
	if !a.Surveyed.IsZero() {
		none = "The last inventory scan found no two secrets with the same password or key."
	}
	a.Values.fill(s.Add("", none, "secrets", "where"), func(places List[Field]) []any {
		var names []string
		for _, p := range places.Rows {
			names = append(names, p.Path+"#"+p.Field)
		}
		if places.Total > len(names) {
			names = append(names, "…")
		}
		return []any{places.Total, strings.Join(names, ", ")}
	})
	return s
}

// A Detail is all that is known of one secret.
type Detail struct {
	Basis
	Types   []Expiry      `json:"types,omitempty" doc:"the type and expiry of each credential"`
	Secret  Secret        `json:"secret"`
	Readers List[Reader]  `json:"readers" doc:"most recent first"`
	Copies  List[Field]   `json:"copies" doc:"other secrets that have one of its values"`
	Leaks   []engine.Leak `json:"findings"`

	Advice     string   `json:"advice,omitempty" doc:"of a key that was exported: how to replace it"`
	LeasePaths []string `json:"lease_paths,omitempty" doc:"of a role: the prefixes of its leases, if it has several"`
	Honeytoken bool     `json:"honeytoken,omitempty" doc:"only for callers who may list honeytokens; once it was read, also for those who may open incidents"`

	Violations  []rule.Verdict `json:"violations" doc:"violations of compliance rules, with or without an exception"`
	Credentials []Credential   `json:"credential_fields,omitempty" doc:"of a kv secret, the oldest first"`

	Destinations []Destination `json:"destinations,omitempty" doc:"where syncs copy it to"`
	Undelivered  []string      `json:"undelivered,omitempty" doc:"agents and runs that have not put its current version into effect; only a rotation that waits for its readers knows them"`
}

// A Destination is a place to which a sync copies a secret.
type Destination struct {
	Sync      string    `json:"sync"`
	Place     string    `json:"place"`
	Names     []string  `json:"names"`
	Author    string    `json:"author"`
	State     string    `json:"state" doc:"synced if it has the current version"`
	Delivered time.Time `json:"delivered,omitzero"`
}

// A Reader has read or watched a secret.
type Reader struct {
	Who      string         `json:"who"`
	Name     string         `json:"display_name,omitempty" doc:"in the audit log"`
	Role     string         `json:"role,omitempty"`
	First    time.Time      `json:"first,omitzero"`
	Last     time.Time      `json:"last,omitzero"`
	Times    uint64         `json:"times"`
	Policy   string         `json:"policy,omitempty"`
	Pattern  string         `json:"pattern,omitempty"`
	Networks []netip.Prefix `json:"networks,omitempty"`
	Person   bool           `json:"person,omitempty" doc:"it used an interactive login, or has a root token"`
	Tokens   int            `json:"tokens" doc:"its active tokens that have read or watched the secret"`
	Late     int            `json:"late_tokens" doc:"those of them that have not read it since it changed"`
	Learns   Learning       `json:"learns" doc:"how it learns of a change: watch, poll, start (only when restarted), or gone (no read for a month)"`
	Every    int64          `json:"reads_every,omitempty" doc:"with poll: seconds between two reads, of all its instances together"`

	Unconfirmed bool `json:"unconfirmed,omitempty" doc:"it has no valid token and has not read the current version, so it may still use an old value"`
}

// Learning is how a reader learns of a change.
type Learning string

const (
	Watches Learning = "watch"
	Polls   Learning = "poll"
	AtStart Learning = "start"
	Gone    Learning = "gone"
)

// Lag is the delay until reports show a use, as long as there is a leader.
const Lag = 20 * time.Second

// RepeatLag replaces Lag for repeated uses on a busy cluster, unless an incident is open.
const RepeatLag = 11 * time.Minute

// Month is how long after its last read a reader is still considered active.
const Month = 30 * 24 * time.Hour

// Judge determines how a reader learns of a change. watched is when it last started a watch. An application counts as polling if
// it has read several times, and has not stopped.
func (r *Reader) Judge(watched, now time.Time) {
	every := r.Last.Sub(r.First) / time.Duration(max(r.Times, 2)-1)
	switch {
	case !watched.IsZero() && (now.Sub(watched) < Month || now.Sub(r.Last) < Month):
		r.Learns = Watches
	case now.Sub(r.Last) >= Month:
		r.Learns = Gone
	case strings.HasPrefix(r.Who, "token/"+syncapi.ProjectOwner): // each change wakes a project's sync
		r.Learns = Watches
	case r.Times >= 5 && r.Last.Sub(r.First) >= time.Minute && every <= 24*time.Hour && now.Sub(r.Last) <= 3*every+time.Minute:
		r.Learns, r.Every = Polls, int64(max(every, time.Second)/time.Second)
	default:
		r.Learns = AtStart
	}
}

// How says how the reader learns of a change.
func (r Reader) How() string {
	if r.Person && r.Learns == AtStart {
		return "when they read it again"
	}
	switch r.Learns {
	case Watches:
		return "immediately: it watches"
	case Polls:
		return "at its next read, about every " + humanize.Age(time.Duration(r.Every)*time.Second)
	case AtStart:
		return "not automatically: restart it"
	}
	return "it has not read for a month"
}

func (a *Detail) Sheet() *sheet.Sheet {
	x := a.Secret
	s := a.sheet(x.Path)
	t := s.Add("", "")
	for _, row := range [][2]any{{"secret", x.Path}, {"kind", string(x.Kind)}, {"version", x.Version}, {"changed", x.Changed},
		{"age", a.ageOf(x.Changed, x.AgeUnknown)}, {"ends", x.Ends},
		{"owner", cmp.Or(x.Owner, "nobody")}, {"rotation", x.rotation()}, {"failure", x.Failure}, {"waits for", x.Waits}, {"system", x.System},
		{"last read", x.LastRead}, {"by", x.LastReader}, {"last used", x.LastUsed}} {
		if at, is := row[1].(time.Time); row[1] != "" && row[1] != uint64(0) && !(is && at.IsZero()) {
			t.Row(row[:]...)
		}
	}
	if len(a.Credentials) > 0 {
		t = s.Add("Credentials", "", "field", "age")
		for _, c := range a.Credentials {
			t.Row(c.Field, a.ageOf(c.Changed, c.AgeUnknown))
		}
	}
	if len(a.Types) > 0 {
		t = s.Add("Types and expiry", "", "field", "type", "expires", "state")
		for _, e := range a.Types {
			t.Row(e.Field, e.Type, e.Expires, string(e.State))
		}
	}
	if len(a.Violations) > 0 {
		verdicts(s, "Violations", "", a.Violations)
	}
	s.Add("Impact of a rotation", "").Note = a.Impact()
	a.Readers.fill(s.Add("Readers", "No reads are recorded.", "who", "role", "times", "last", "tokens",
		"late", "policy", "from", "learns of a change"), func(r Reader) []any {
		return []any{sheet.Identity(r.Who), r.Role, r.Times, a.ago(r.Last), r.Tokens, r.Late, r.Policy, networks(r.Networks), r.How()}
	})
	if len(a.Destinations) > 0 {
		t = s.Add("Synced to", "", "sync", "destination", "names", "author", "state", "delivered")
		for _, d := range a.Destinations {
			t.Row(d.Sync, d.Place, strings.Join(d.Names, " "), sheet.Identity(d.Author), d.State, d.Delivered)
		}
	}
	if a.Copies.Total > 0 {
		a.Copies.fill(s.Add("Duplicates of its values", "", "secret", "field"), func(f Field) []any { return []any{sheet.Secret(f.Path), f.Field} })
	} else if a.Copies.More {
		s.Note("The cluster has more duplicates than an inventory scan records, so this secret may have some.")
	}
	if len(a.Leaks) > 0 {
		List[engine.Leak]{Rows: a.Leaks}.fill(s.Add("Findings", "", "id", "source", "risk", "state", "value"), func(l engine.Leak) []any {
			return []any{l.ID, l.Source, l.Risk, l.State, l.Value}
		})
	}
	return s
}

// Impact says what breaks if the secret is rotated.
func (a *Detail) Impact() string {
	if a.Secret.Kind == engine.KindDynamic {
		return "Nothing breaks: each reader has its own credential, which is revoked with its lease."
	}
	n := map[Learning]int{}
	for _, r := range a.Readers.Rows {
		n[r.Learns]++
	}
	var said []string
	if all := n[Watches] + n[Polls] + n[AtStart]; all == 0 {
		said = append(said, "No reader is recorded in the last month. An application that read it earlier may still use it.")
	} else {
		said = append(said, fmt.Sprintf("It had %s in the last month: %d will get a new value immediately, %d at the next read, and %d only after a restart.",
			humanize.Count(all, "reader"), n[Watches], n[Polls], n[AtStart]))
	}
	if a.Copies.Total > 0 {
		said = append(said, fmt.Sprintf("The old value stays in %s.", humanize.Count(a.Copies.Total, "other place")))
	}
	if a.Secret.Kind == engine.KindStored {
		said = append(said, "The cluster cannot rotate it: rotate it at the provider, and write the new value here.")
	}
	return strings.Join(said, " ")
}

func networks(all []netip.Prefix) string {
	names := sliceops.Strings(all)
	return strings.Join(names, " ")
}
