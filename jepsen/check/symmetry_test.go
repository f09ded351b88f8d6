package check

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/conclave-secrets/conclave/jepsen/history"
)

func TestLateUnknownPutIsFoundAmongMany(t *testing.T) {
	var ops []*history.Op
	for i := range 40 {
		ops = append(ops, &history.Op{Kind: history.Put, Key: "k", Called: time.Duration(i), Value: fmt.Sprint(i), Outcome: history.Unknown})
	}
	for number, bad := range map[uint64]int{1: 0, 17: 0, 41: 1} {
		get := &history.Op{Kind: history.Get, Key: "k", Called: 50, Returned: 51, Read: "38", Number: number, Outcome: history.Done}
		if v := Search(append(ops, get)); v.Undecided != 0 || len(v.Bad) != bad {
			t.Errorf("read as version %d: %+v", number, v)
		}
	}
}

func TestSymmetryChangesNoVerdict(t *testing.T) {
	verdicts := map[bool]int{}
	for seed := range uint64(3000) {
		all := byKey(randomHistory(rand.New(rand.NewPCG(seed, 0))))["k"]
		want := porcupine.CheckOperations(modelOf(all), all)
		if porcupine.CheckOperations(withoutSymmetry(modelOf(all), all), all) != want {
			t.Fatalf("seed %d: the full search says %v for\n%s", seed, want, listing(all))
		}
		verdicts[want]++
	}
	if min(verdicts[true], verdicts[false]) < 100 {
		t.Errorf("too few histories have one of the verdicts: %v", verdicts)
	}
}

// randomHistory returns four puts of unknown outcome, one acknowledged put and one read, at random times.
func randomHistory(rng *rand.Rand) (ops []*history.Op) {
	for i := range 6 {
		at := time.Duration(rng.IntN(20))
		o := &history.Op{Kind: history.Put, Key: "k", Called: at, Returned: at + 8, Value: fmt.Sprint(i), Outcome: history.Unknown}
		if i >= 4 {
			o.Outcome, o.Number = history.Done, 1+rng.Uint64N(4)
		}
		if i == 5 {
			o.Kind, o.Value, o.Read = history.Get, "", fmt.Sprint(rng.IntN(5))
		} else if cas := rng.Uint64N(12); cas < 3 {
			o.CAS = &cas
		}
		ops = append(ops, o)
	}
	return ops
}
