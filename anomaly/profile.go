package anomaly

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math/bits"
	"net/netip"
	"slices"
	"time"
)

// A Profile is one identity's baseline, and its activity today. The zero value is an empty profile. It holds no pointer, so its
// size is fixed.
type Profile struct{ s state }

// state is stored field by field, so any change to it is a new format. Times are Unix seconds, and days are UTC days. The
// baseline counts only active days, so that it survives a holiday.
type state struct {
	First, Last int64
	Day         int32
	Days        uint32 // active days before today
	OddDays     uint8  // how many of the latest active days in a row had a finding

	Tireless bool // active in nearly every hour, which no human is

	Places knownNetworks
	Hours  [24]uint32 // for each hour of the day, a bit for each of the last 32 active days
	Moves  uint32     // a bit for each of the last 32 active days on which it used a foreign network
	// Index 0 is the current period of periodDays, and 1 the previous one.
	Known [2]filter // secrets that it has read
	Most  [2]figures

	Today     today
	Hour      hour
	Yesterday uint32 // the most logins in an hour of the last active day
	Recent    recent
}

// The metrics of a day. The numbers are part of the format.
const (
	secretsRead  = iota // distinct secrets
	secretsNew          // secrets that it had not read before
	pathsRefused        // distinct paths
	hourRefusals        // the maximum in one hour, like the next two
	hourReads
	hourLogins
	hoursSilent // idle hours before the day's first use
	figureCount
)

type figures [figureCount]uint32

func (f *figures) raise(to figures) {
	for i := range f {
		f[i] = max(f[i], to[i])
	}
}

type today struct {
	Read, New, Refused counter
	Figures            figures
	Hours              uint32 // a bit for each hour in which it was active
	Moved              bool
	Told               [len(Kinds)]told
}

// told is the last reported finding of a kind.
type told struct {
	Points uint8
	Figure uint32
}

// hour counts the requests of the latest hour.
type hour struct {
	Number                  int64
	Reads, Logins, Refusals uint32
}

// recent records when the signals that no daily metric covers were last seen.
type recent struct {
	Foreign observation
	Near    observation // includes a network that was already in a finding
	OddHour int64
	Astray  observation // the first use from a foreign network, if it was at an unusual hour
	AtHome  int64       // the last use from a usual network at a usual hour
}

type observation struct {
	At       int64
	Network  network
	New, Old uint8 // see knownNetwork
}

const (
	hourSeconds = 3600
	daySeconds  = 24 * hourSeconds

	periodDays = 30
	// After this many consecutive active days with findings, the change is taken as permanent, and the baseline learns again.
	changedAfter = 5
)

// Observe records uses of one identity, and returns a finding, or nil if there is no anomaly that was not already reported today.
// Uses may arrive late or twice.
func (p *Profile) Observe(who Identity, uses []Use) *Finding {
	var seen examples
	for i := range uses {
		if u := &uses[i]; u.Act != Left && u.Last.Unix() > 0 {
			p.s.note(u, who.Program, &seen)
		}
	}
	if f := afterLeaving(who, uses); f != nil {
		return f
	}
	if seen.last == nil || p.s.learning() {
		return nil
	}
	return p.s.evaluate(who, &seen)
}

func (s *state) learning() bool { return s.Last-s.First < int64(Learning/time.Second) }

func (s *state) note(u *Use, program bool, seen *examples) {
	first, at := u.First.Unix(), u.Last.Unix()
	if s.First == 0 {
		s.First, s.Last, s.Day = at, at, int32(at/daySeconds)
	}
	if day := int32(at / daySeconds); day > s.Day {
		s.endDay()
		s.Day = day
	}
	if silent := (first - s.Last) / hourSeconds; silent > 0 {
		s.Today.Figures[hoursSilent] = max(s.Today.Figures[hoursSilent], plus(0, uint64(silent)))
	}
	s.Last = max(s.Last, at)
	newSecret := s.notePath(u)
	seen.note(u, s.noteNetwork(u, program || s.Tireless, newSecret), newSecret)
	s.count(u, first, at)
}

// noteNetwork records where and when a use was made, and reports whether the network is new.
func (s *state) noteNetwork(u *Use, program, newSecret bool) bool {
	at, r := u.Last.Unix(), &s.Recent
	s.Today.Hours |= 1 << hourOf(at)
	oddHour := !s.learning() && s.oddHour(hourOf(at), program)
	if oddHour {
		r.OddHour = max(r.OddHour, at)
	}
	n := networkOf(u.Network)
	if n == (network{}) {
		return false
	}
	d, suspect := s.Places.distance(n), s.Places.suspect(n, s.Day)
	if d == foreign && !program && u.Network.Addr().IsPrivate() { // another office, or the VPN
		d = near
	}
	known := slices.ContainsFunc(s.Places[:], func(p knownNetwork) bool { return p.Network == n })
	place := s.Places.visit(n, s.Day)
	s.Today.Moved = s.Today.Moved || d == foreign && !known && s.Last > s.First
	switch {
	case s.learning():
		place.Days = usualAfter
		return false
	case d == usual:
		if !oddHour {
			r.AtHome = max(r.AtHome, at)
		}
		return false
	case d == near, suspect:
		r.Near = (observation{At: at, Network: n})
		if suspect && !known {
			place.Days = -suspectFor
		}
		return true
	case newSecret:
		place.New = min(place.New, 254) + 1
	case u.Act == Read:
		place.Old = min(place.Old, 254) + 1
	}
	r.Foreign = (observation{at, n, place.New, place.Old})
	if oddHour && !known {
		r.Astray = r.Foreign
	}
	return true
}

// notePath counts the path of a use, and reports whether it is a secret that the identity has not read before.
func (s *state) notePath(u *Use) (isNew bool) {
	t, hash := &s.Today, hashOf(cmp.Or(u.ID, u.Path))
	switch u.Act {
	case Refused:
		t.Refused.add(hash)
		t.Figures[pathsRefused] = t.Refused.count()
	case Read:
		if isNew = !s.Known[0].has(hash) && !s.Known[1].has(hash); isNew {
			t.New.add(hash)
		}
		if !isNew || !s.odd() {
			s.Known[0].add(hash)
		}
		t.Read.add(hash)
		t.Figures[secretsRead], t.Figures[secretsNew] = t.Read.count(), t.New.count()
	}
	return isNew
}

// count adds the requests of a use to their hour. It cannot do so for an earlier hour, whose requests arrive too late, or for a
// use that spans many hours, as a node delivers after an outage.
func (s *state) count(u *Use, first, at int64) {
	h := &s.Hour
	if number := at / hourSeconds; number > h.Number {
		*h = hour{Number: number}
	} else if number < h.Number {
		return
	}
	times := u.Times / uint64(max(at-first, 0)/hourSeconds+1)
	switch u.Act {
	case Read:
		h.Reads = plus(h.Reads, times)
	case Login:
		h.Logins = plus(h.Logins, times)
	case Refused:
		h.Refusals = plus(h.Refusals, times)
	}
	s.Today.Figures.raise(figures{hourReads: h.Reads, hourLogins: h.Logins, hourRefusals: h.Refusals})
}

// odd reports whether today has had a finding.
func (s *state) odd() bool { return s.Today.Told != [len(Kinds)]told{} }

// endDay updates the baseline with the finished day. A day with a finding is ignored, and no other day more than doubles a
// metric.
func (s *state) endDay() {
	t := &s.Today
	if s.odd() {
		s.OddDays = min(s.OddDays+1, changedAfter)
	} else {
		s.OddDays = 0
	}
	if s.OddDays == 0 || s.OddDays == changedAfter {
		s.learnDay()
	}
	s.Yesterday, *t = t.Figures[hourLogins], today{}
}

func (s *state) learnDay() {
	t := &s.Today
	for h := range s.Hours {
		s.Hours[h] = s.Hours[h]<<1 | t.Hours>>h&1
	}
	s.Moves <<= 1
	if t.Moved {
		s.Moves |= 1
	}
	for i := range s.Places {
		if p := &s.Places[i]; p.Seen == s.Day {
			p.learn()
		}
	}
	if s.Days == 0 { // on the first day every secret is new
		t.Figures[secretsNew] = 0
	}
	most, taught := s.most(), t.Figures
	if logins := taught[hourLogins]; logins >= burstLogins && logins/burstFactor > s.Yesterday {
		// The allowed volume already grows with the logins. If a burst raised the baseline too, one pod could read as much as a
		// thousand.
		taught[hourReads], taught[hourLogins] = 0, 0
	}
	for i, value := range taught {
		if !s.learning() {
			value = min(value, plus(most[i], uint64(max(most[i], leastStep[i]))))
		}
		s.Most[0][i] = max(s.Most[0][i], value)
	}
	s.Days++
	s.Tireless = s.activeHours(0, 24) >= 20*int(min(s.Days, 32))
	if s.Days%periodDays == 0 {
		s.Known, s.Most = [2]filter{1: s.Known[0]}, [2]figures{1: s.Most[0]}
	}
}

// A burst is at least burstLogins logins in an hour, and burstFactor times those of the last active day.
const burstLogins, burstFactor = 100, 10

// leastStep is how much one day may raise a metric whose baseline is small.
var leastStep = figures{secretsRead: 5, secretsNew: 2, pathsRefused: 2, hourRefusals: 20, hourReads: 50, hourLogins: 10, hoursSilent: 7 * 24}

func (s *state) most() figures {
	most := s.Most[0]
	most.raise(s.Most[1])
	return most
}

func hourOf(at int64) int { return int(at % daySeconds / hourSeconds) }

// knowsHoursAfter is the number of active days needed to learn an identity's usual hours.
const knowsHoursAfter = 4

// usualHour reports whether an hour is usual. Adjacent hours count too, because working hours shift, as do clocks with daylight
// saving time.
func (s *state) usualHour(h int) bool {
	return bits.OnesCount32(s.Hours[(h+23)%24]|s.Hours[h]|s.Hours[(h+1)%24]) >= usualAfter
}

// activeHours counts the hours in a span of the day in which the identity was active, over its last 32 active days.
func (s *state) activeHours(from, n int) (sum int) {
	for h := from; h < from+n; h++ {
		sum += bits.OnesCount32(s.Hours[h%24])
	}
	return sum
}

// oddHour reports whether an hour is unusual. A user's hours are known only roughly, so the five hours before and after it must
// also have had little activity.
func (s *state) oddHour(h int, program bool) bool {
	return s.Days >= knowsHoursAfter && !s.usualHour(h) && (program || 8*s.activeHours(h+24-5, 11) < s.activeHours(0, 24))
}

func (s *state) usualHours() (mask uint32) {
	for h := range s.Hours {
		if s.usualHour(h) {
			mask |= 1 << h
		}
	}
	return mask
}

// Learn adds a finding's activity to the baseline.
func (p *Profile) Learn(l *Lesson) {
	s := &p.s
	for _, n := range l.Networks {
		s.Places.visit(networkOf(n), s.Day).Days = usualAfter
	}
	for h := range s.Hours {
		if l.Hours>>h&1 == 1 {
			s.Hours[h] |= 1<<usualAfter - 1
		}
	}
	s.Most[0].raise(l.Figures)
	s.Recent = recent{}
}

// Habits is a profile's baseline in readable form.
type Habits struct {
	First        time.Time      `json:"first" doc:"its first recorded use"`
	Last         time.Time      `json:"last" doc:"its last use, as of when the profile was stored"`
	JudgedFrom   time.Time      `json:"judged_from" doc:"the end of the learning period, before which no alerts are raised"`
	Networks     []netip.Prefix `json:"networks"`
	Hours        string         `json:"hours" doc:"in UTC; empty: not known yet"`
	SecretsADay  uint32         `json:"read_a_day" doc:"distinct secrets; this and the following fields are the usual maximums"`
	NewADay      uint32         `json:"new_a_day" doc:"secrets that it had not read before"`
	RefusedADay  uint32         `json:"refused_a_day" doc:"distinct paths"`
	ReadsAnHour  uint32         `json:"reads_an_hour"`
	LoginsAnHour uint32         `json:"logins_an_hour"`
	SilentAtMost uint32         `json:"silent_hours"`
}

// Habits returns the baseline.
func (p *Profile) Habits() Habits {
	s, most := &p.s, p.s.most()
	first := time.Unix(s.First, 0).UTC()
	return Habits{first, time.Unix(s.Last, 0).UTC(), first.Add(Learning), s.Places.usual(), formatHours(s.usualHours()),
		most[secretsRead], most[secretsNew], most[pathsRefused], most[hourReads], most[hourLogins], most[hoursSilent]}
}

// Empty reports whether the profile has seen no use.
func (p *Profile) Empty() bool { return p.s.First == 0 }

const format = 1

// MarshalBinary implements encoding.BinaryMarshaler.
func (p *Profile) MarshalBinary() ([]byte, error) {
	return binary.Append([]byte{format}, binary.BigEndian, &p.s)
}

// ErrFormat means that a stored profile is corrupt, or from a later release.
var ErrFormat = errors.New("reading a profile: unknown format")

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (p *Profile) UnmarshalBinary(data []byte) error {
	var s state
	if len(data) != 1+binary.Size(&s) || data[0] != format {
		return ErrFormat
	}
	if _, err := binary.Decode(data[1:], binary.BigEndian, &s); err != nil || max(s.Today.Read.N, s.Today.New.N, s.Today.Refused.N) > exactBelow {
		return ErrFormat
	}
	p.s = s
	return nil
}
