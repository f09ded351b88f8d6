package surface

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// Every field and mount type that can be stored has a feature level. Package policy tests its keywords.
func TestEveryStoredConstructHasALevel(t *testing.T) {
	stored := slices.Clone(currentTree(t).stored)
	for _, e := range catalogue.Entries(catalogue.Limits{}) {
		stored = append(stored, levels.Mount+"."+e.LevelName())
	}
	listed := levels.All()
	for _, name := range Sorted(slices.Clone(stored)) {
		dot := strings.LastIndex(name, ".")
		if listed[name] == 0 {
			t.Errorf("stored without a feature level; add to internal/compat/levels/levels.txt: %d %s %s", testprocess.LastLevel+1, name[:dot], name[dot+1:])
		}
	}
	for name, level := range listed {
		owner, _, _ := strings.Cut(name, ".")
		if owner != levels.Policy && owner != levels.PasswordPolicy && owner != levels.Rule && !slices.Contains(stored, name) {
			t.Errorf("levels.txt lists %s, which is not stored; if it was renamed, keep its level", name)
		}
		if level > fsm.FeatureLevel {
			t.Errorf("%s has level %d, which this release never reaches", name, level)
		}
	}
}

// A released level gains no construct, because that release's nodes would accept the level and not know the construct. The test counts them,
// so that a type may be renamed. Level 1 still grows, by what every release may ignore.
func TestReleasedLevelsAreFrozen(t *testing.T) {
	released := map[uint64]int{6: 5, 7: 633, 8: 615, 9: 194, 10: 53}
	listed := map[uint64]int{}
	for _, level := range levels.All() {
		listed[level]++
	}
	for level := fsm.LevelFirst + 1; level <= testprocess.LastLevel; level++ {
		if listed[level] != released[level] {
			t.Errorf("levels.txt has %d constructs of level %d, which was released with %d; a new one needs level %d",
				listed[level], level, released[level], testprocess.LastLevel+1)
		}
	}
}
