package conformance_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/catalogue"
)

var (
	sequences = flag.Int("sequences", 12, "how many sequences TestSequences runs")
	firstSeed = flag.Int("first-seed", 1, "the seed of the first one")
)

// An event is one step of a sequence. choice selects among its variants.
type event struct {
	name   string
	choice int
}

// A sequence runs on one fixture of an engine or auth method, and on one of a feature of sys/.
type sequence struct {
	entry            int
	fixture, feature string
	events           []event
}

func allFixtures() map[string]map[string]fixture {
	all := engineFixtures()
	maps.Copy(all, authFixtures())
	return all
}

func pick[V any](dice *rand.Rand, all map[string]V) string {
	return slices.Sorted(maps.Keys(all))[dice.IntN(len(all))]
}

func sequenceOf(seed int, features map[string]featureFixture) (s sequence) {
	dice, entries := rand.New(rand.NewPCG(uint64(seed), 0)), catalogue.Entries(catalogue.Limits{})
	for s.entry = dice.IntN(len(entries)); needsSockets(entries[s.entry]); {
		s.entry = dice.IntN(len(entries))
	}
	s.fixture, s.feature = pick(dice, allFixtures()[entries[s.entry].Path]), pick(dice, features)
	for range 3 + dice.IntN(4) {
		s.events = append(s.events, event{pick(dice, sequenceEvents), dice.IntN(840)})
	}
	if seed%2 == 0 { // most faults need these three kinds of events in this order, which chance seldom gives
		oneOf := func(names ...string) string { return names[dice.IntN(len(names))] }
		s.events[0].name, s.events[1].name = oneOf("create", "change", "change"), oneOf("delete", "disable", "disable", "move")
		s.events[2].name = oneOf("restore", "restore", "restore and keep access", "incident")
	}
	return s
}

// violation runs the sequence, and describes the first invariant that it breaks.
func (s sequence) violation(t *testing.T, features map[string]featureFixture) (found string) {
	inWorld(t, true, s.entry, allFixtures()[catalogue.Entries(catalogue.Limits{})[s.entry].Path][s.fixture], func(base *world) {
		w := newSequenceWorld(base, features[s.feature])
		before := w.observe()
		for _, e := range s.events {
			w.images = append(w.images, w.Snapshot())
			said := sequenceEvents[e.name](w, e.choice)
			w.work(time.Second)
			after := w.observe()
			if found = cmp.Or(w.broken, w.unnamed(before, after, said)); found != "" {
				found = fmt.Sprintf("in %s, %s. The responses: %s", w.entry.Path, found, said)
				return
			}
			before = after
		}
	})
	return found
}

// Whatever happens in whichever order: what stops working is named, and so is what becomes allowed. Nothing revoked works again. After
// an incident, each way in that its suspect has set up is closed, or has an unsettled step.
func TestSequences(t *testing.T) {
	t.Parallel()
	features := featureFixtures(t)
	for seed := *firstSeed; seed < *firstSeed+*sequences; seed++ {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			t.Parallel()
			s := sequenceOf(seed, features)
			t.Log(s)
			found := s.violation(t, features)
			for n := len(s.events) - 1; found != "" && n >= 0; n-- {
				shorter := s
				shorter.events = slices.Delete(slices.Clone(s.events), n, n+1)
				if still := shorter.violation(t, features); still != "" {
					s, found = shorter, still
				}
			}
			if found != "" {
				t.Errorf("%s\nThe shortest sequence: %v", found, s)
			}
		})
	}
}

// An observation is what real requests find.
type observation struct {
	subject, item bool            // the fixtures work
	readers       map[string]bool // by way in: it reads the protected secret
	revived       bool            // a revoked credential works
}

func (w *sequenceWorld) observe() observation {
	c, err := w.try()
	o := observation{subject: err == nil && w.works(c), item: w.succeeds(w.Exists), readers: map[string]bool{}}
	o.revived = o.subject && slices.ContainsFunc(w.revoked, w.works)
	for name, role := range w.ways {
		o.readers[name] = w.reads(role)
	}
	return o
}

func (w *sequenceWorld) unnamed(before, after observation, said string) string {
	names := func(words ...string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(said, word) })
	}
	expired := w.Minutes > 0 && w.Now().Sub(w.created).Minutes() >= w.Minutes
	switch {
	case after.revived:
		return "a revoked credential works again"
	case before.subject && !after.subject && !names(" "+w.path, " "+w.firstPath):
		return "the fixture has stopped working, and was not named"
	case before.item && !after.item && !expired && !names("item", " origin/", " cluster: "):
		return "the feature's item has stopped working, and was not named"
	}
	for name, reads := range after.readers {
		if reads && !before.readers[name] && !names(name, path.Base(w.ways[name])) {
			return name + " has gained access, and was not named"
		}
	}
	return ""
}
