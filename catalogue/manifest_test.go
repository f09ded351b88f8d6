package catalogue_test

import (
	"os"
	"regexp"
	"strconv"
	"testing"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core/sys"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanifest"
)

func TestManifestsAreComplete(t *testing.T) {
	for _, e := range catalogue.Entries(catalogue.Limits{}) {
		if err := testmanifest.Check(e.Backend, e.Options); err != nil {
			t.Errorf("%s:\n%v", e.Path, err)
		}
	}
}

func TestEachKeySpaceIsDeclaredOnce(t *testing.T) {
	source, err := os.ReadFile("../core/txn/spaces.go")
	if err != nil {
		t.Fatal(err)
	}
	declared := map[byte]int{}
	for _, d := range (sys.Backend{}).Manifest(nil).Data {
		for _, space := range d.Spaces {
			declared[space]++
		}
	}
	spaces := regexp.MustCompile(`(\w+) +fsm.Space = (0x\w+)`).FindAllStringSubmatch(string(source), -1)
	for _, space := range spaces {
		if n, err := strconv.ParseUint(space[2], 0, 8); err != nil || declared[byte(n)] != 1 {
			t.Errorf("%d features of sys/ declare txn.%s, want 1", declared[byte(n)], space[1])
		}
	}
	if len(spaces) != len(declared) {
		t.Errorf("found %d spaces, and %d are declared", len(spaces), len(declared))
	}
}
