package anomaly

import (
	"cmp"
	"fmt"
	"math/bits"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// enough is the score that a finding needs.
const enough = 3

// A signal is one deviation from an identity's baseline.
type signal struct {
	kind   Kind
	points int
	figure uint32 // a finding is reported again when this has doubled
	lesson Lesson
	words  func() string // the text that follows the identity's name
}

// A scale scores a metric with 1, 2 or 3 points. For each score, the value must reach a floor and exceed the baseline by a
// factor. A floor of 0 means that the metric never gets that score.
type scale struct {
	floors  [enough]uint32
	factors [enough]float64
}

func (c scale) points(value uint32, usual float64) (points int) {
	for i, floor := range c.floors {
		if floor > 0 && value >= floor && float64(value) > c.factors[i]*usual {
			points = i + 1
		}
	}
	return points
}

type scales [figureCount]scale

var (
	userScale = scales{
		secretsNew:   {[enough]uint32{10, 15, 48}, [enough]float64{1, 1, 2}},
		secretsRead:  {[enough]uint32{0, 0, 200}, [enough]float64{2: 3}},
		pathsRefused: {[enough]uint32{5, 8, 15}, [enough]float64{1, 1.5, 3}},
		hourRefusals: {[enough]uint32{0, 0, 100}, [enough]float64{2: 10}},
		hourReads:    {[enough]uint32{0, 500, 1000}, [enough]float64{0, 3, 3}},
	}
	applicationScale = scales{
		secretsNew:   {[enough]uint32{1, 4, 8}, [enough]float64{0, 1, 2}},
		secretsRead:  {[enough]uint32{0, 0, 50}, [enough]float64{2: 3}},
		pathsRefused: {[enough]uint32{3, 5, 10}, [enough]float64{1, 1.5, 3}},
		hourRefusals: {[enough]uint32{100, 0, 0}, [enough]float64{10}},
		hourReads:    {[enough]uint32{0, 500, 1000}, [enough]float64{0, 5, 10}},
	}
)

// An evaluation scores an identity at one point in time.
type evaluation struct {
	*state
	program bool
	scales  *scales
	most    figures
}

// How long a network or time-of-day signal counts.
const signSeconds = 2 * hourSeconds

// Impossible travel: nobody uses a usual network by day and, within this time, a foreign one by night.
const travelSeconds = 12 * hourSeconds

func (s *state) evaluate(who Identity, seen *examples) *Finding {
	j := evaluation{state: s, program: who.Program || s.Tireless, scales: &userScale, most: s.most()}
	if j.program || s.roams() {
		j.scales = &applicationScale
	}
	signs, points := [...]signal{j.paths(), j.refusals(), j.volume(), j.silence(), j.network(), j.hour()}, 0
	for _, one := range signs {
		points += one.points
	}
	if points < enough {
		return nil
	}
	slices.SortStableFunc(signs[:], func(a, b signal) int { return cmp.Compare(b.points, a.points) })
	for i, one := range signs {
		if i > 0 && one.points < enough {
			break
		}
		last := &s.Today.Told[slices.Index(Kinds[:], one.kind)]
		if last.Points == 0 || points > enough && last.Points == enough || one.figure/2 >= max(last.Figure, 1) {
			*last = told{uint8(points), one.figure}
			signs[0], signs[i] = one, signs[0]
			f := findingOf(who, signs[:], points, seen)
			s.suspect(f.Lesson.Networks)
			return f
		}
	}
	return nil
}

func findingOf(who Identity, signs []signal, points int, seen *examples) *Finding {
	f := &Finding{Kind: signs[0].kind, Grave: points > enough, Time: seen.last.Last, Address: cmp.Or(seen.strange, seen.last.Address),
		Paths: seen.paths(signs[0].kind), Lesson: &Lesson{}}
	var parts []string
	for _, one := range signs {
		if one.points > 0 {
			parts = append(parts, one.words())
			f.Lesson.Add(&one.lesson)
		}
	}
	if n := len(parts); n > 1 {
		parts[n-1] = "and " + parts[n-1]
	}
	f.Sentence = who.Name + " " + strings.Join(parts, ", ") + "."
	return f
}

// roams reports whether new networks are normal for the identity, as for CI jobs on hosted runners.
func (s *state) roams() bool {
	moves := bits.OnesCount32(s.Moves)
	return moves >= 3 && 4*moves >= 3*int(min(s.Days, 32))
}

func (j *evaluation) lately(at int64) bool { return at > 0 && j.Last-at < signSeconds }

// twoPlaces reports whether a user was on a foreign network by night, and close to that time on a usual one by day.
func (j *evaluation) twoPlaces() bool {
	r := &j.Recent
	return !j.program && r.Astray.At > 0 && j.lately(max(r.Astray.At, r.AtHome)) && r.apart() < travelSeconds
}

func (r *recent) apart() int64 { return max(r.Astray.At-r.AtHome, r.AtHome-r.Astray.At) }

// takesOnlyNew reports whether almost only new secrets were read from a network. A travelling user would continue their usual
// work.
func (s observation) takesOnlyNew() bool { return s.New >= 6 && s.New/6 >= s.Old }

func (j *evaluation) network() signal {
	r := j.Recent
	seen, points, more, number := r.Foreign, 0, "", 0
	switch {
	case j.roams():
	case j.lately(seen.At) && j.program && j.Days >= knowsHoursAfter:
		points = enough
	case j.lately(seen.At) && seen.takesOnlyNew():
		points, more, number = enough, " for %d secrets that were new to it", int(seen.New)
	case j.twoPlaces():
		seen, points, more, number = r.Astray, 2, " within %d h of a request from a usual one", int(r.apart()/hourSeconds+1)
	case j.lately(seen.At):
		points = 1
	case j.lately(r.Near.At) && j.program:
		seen, points = r.Near, 1
	}
	if points == 0 {
		return signal{}
	}
	s, from := j.state, seen.Network.prefix()
	return signal{kind: NewNetwork, points: points, lesson: Lesson{Networks: []netip.Prefix{from}}, words: func() string {
		words := fmt.Sprintf("came from the new network %v (usual: %s)", from, formatNetworks(s.Places.usual()))
		if more != "" {
			words += fmt.Sprintf(more, number)
		}
		return words
	}}
}

// suspect marks the networks in a finding. They take longer to become usual, and are not reported again while they stay in use.
func (s *state) suspect(named []netip.Prefix) {
	for _, n := range named {
		s.Places.visit(networkOf(n), s.Day).Days = -suspectFor
		s.Recent.Astray = observation{}
	}
}

// An application runs on a schedule if it has at most punctualHours usual hours after punctualAfter active days.
const punctualHours, punctualAfter = 6, 21

func (j *evaluation) hour() signal {
	at := j.Recent.OddHour
	if j.twoPlaces() {
		at = j.Recent.Astray.At
	} else if !j.lately(at) {
		return signal{}
	}
	hours, points := j.usualHours(), 1
	if n := bits.OnesCount32(hours); n == 0 { // no usual hours are known
		return signal{}
	} else if strays := j.strays(hours); j.program && n <= punctualHours && 8*strays <= j.activeHours(0, 24) {
		points = 2
		if j.Days >= punctualAfter && strays == 0 {
			points = enough
		}
	}
	return signal{kind: UnusualHour, points: points, lesson: Lesson{Hours: 1 << hourOf(at)}, words: func() string {
		return fmt.Sprintf("was active at %s UTC (usual: %s)", time.Unix(at, 0).UTC().Format("15:04"), formatHours(hours))
	}}
}

// strays counts the active hours outside of the usual ones.
func (s *state) strays(usual uint32) (n int) {
	for h, days := range s.Hours {
		if usual>>h&1 == 0 {
			n += bits.OnesCount32(days)
		}
	}
	return n
}

// measure scores one of today's metrics. words is a format for its value and the baseline.
func (j *evaluation) measure(kind Kind, figure int, usual float64, words string) signal {
	value, most := j.Today.Figures[figure], j.most[figure]
	points := j.scales[figure].points(value, usual)
	if points == 0 {
		return signal{}
	}
	one := signal{kind: kind, points: points, figure: value, words: func() string {
		about := ""
		if figure <= pathsRefused && value >= exactBelow {
			about = "about "
		}
		return fmt.Sprintf(words+" (usual: at most %d)", fmt.Sprint(about, value), most)
	}}
	one.lesson.Figures[figure] = value
	return one
}

func (j *evaluation) plainly(kind Kind, figure int, words string) signal {
	return j.measure(kind, figure, float64(j.most[figure]), words)
}

func stronger(a, b signal) signal {
	a.lesson.Add(&b.lesson)
	b.lesson = a.lesson
	if b.points > a.points {
		return b
	}
	return a
}

func (j *evaluation) paths() signal {
	return stronger(j.plainly(MorePaths, secretsNew, "read secrets that it had not read before, %s in a day"),
		j.plainly(MorePaths, secretsRead, "read %s different secrets in a day"))
}

func (j *evaluation) refusals() signal {
	return stronger(j.plainly(Refusals, pathsRefused, "was denied at %s different paths in a day"),
		j.plainly(Refusals, hourRefusals, "was denied %s times in an hour"))
}

// volume scores the number of reads. It allows an application more if more instances have logged in, so that scaling from 10 pods
// to 1,000 is not an anomaly.
func (j *evaluation) volume() signal {
	usual := float64(j.most[hourReads])
	if j.scales == &applicationScale {
		usual *= max(1, float64(max(j.Today.Figures[hourLogins], j.Yesterday))/float64(max(j.most[hourLogins], 1)))
	}
	return j.measure(Volume, hourReads, usual, "read secrets %s times in an hour")
}

// Days of inactivity that produce a signal, and that alone are enough for a finding.
const silentDays, forgottenDays = 10, 45

func (j *evaluation) silence() signal {
	hours, most, points := j.Today.Figures[hoursSilent], j.most[hoursSilent], 1
	switch {
	case hours < silentDays*24 || hours/2 < most:
		return signal{}
	case hours >= forgottenDays*24, j.program && j.Days >= knowsHoursAfter && most < 2*24:
		points = enough
	}
	return signal{kind: LongSilent, points: points, lesson: Lesson{Figures: figures{hoursSilent: hours}}, words: func() string {
		return fmt.Sprintf("is active again after %d idle days (usual: at most %d h)", hours/24, uint64(most)+1)
	}}
}

// afterLeaving reports the use of a suspended identity's credentials. It needs no profile, because nobody should have them.
func afterLeaving(who Identity, uses []Use) *Finding {
	var (
		last  *Use
		times uint32
		paths []string
	)
	for i := range uses {
		if u := &uses[i]; u.Act == Left {
			times, paths = plus(times, u.Times), withPath(paths, u.Path)
			if last == nil || u.Last.After(last.Last) {
				last = u
			}
		}
	}
	if last == nil {
		return nil
	}
	return &Finding{Kind: AfterLeaving, Grave: true, Paths: paths, Address: last.Address, Time: last.Last,
		Sentence: fmt.Sprintf("%s is suspended, and someone tried its token or login %s; access was denied.", who.Name,
			Circumstances(times, last.Address, last.Last))}
}
