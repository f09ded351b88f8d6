package noderoster

import (
	"fmt"
	"reflect"
	"testing"
)

// However many nodes come and go, each is listed or before the horizon, and the list keeps its limit.
func TestNoRemovalIsForgotten(t *testing.T) {
	const nodes = Limit + 50
	var r Roster
	for joined := uint64(1); joined <= nodes; joined++ {
		r = r.With(joined, []string{"first", fmt.Sprint(joined)}, false)
	}
	if len(r.Removed) != Limit || r.Lists("first") || r.Lists(fmt.Sprint(nodes)) {
		t.Errorf("the list has %d nodes, or a member", len(r.Removed))
	}
	for joined := uint64(1); joined < nodes; joined++ {
		if !r.Lists(fmt.Sprint(joined)) && joined > r.Horizon {
			t.Errorf("node %d is not listed, and the horizon is %d", joined, r.Horizon)
		}
	}
}

func TestHorizon(t *testing.T) {
	begun := Roster{}.With(10, []string{"b", "a"}, false)
	changed := begun.With(20, []string{"a"}, false)
	recovered := changed.With(30, []string{"a"}, true)
	if begun.Horizon != 10 || changed.Horizon != 10 || recovered.Horizon != 30 || begun.Lists("b") || !recovered.Lists("b") {
		t.Errorf("the rosters are %+v, %+v and %+v", begun, changed, recovered)
	}
}

func FuzzDecode(f *testing.F) {
	const stored = "\x0a\x01\x01a\x14\x01b"
	if got := (Roster{10, []string{"a"}, []Removal{{"b", 20}}}).Append(nil); string(got) != stored {
		f.Errorf("the stored form is %q", got)
	}
	f.Add([]byte(stored))
	f.Add([]byte("\x01\xff\xff\xff\xff\x0f"))
	f.Fuzz(func(t *testing.T, p []byte) {
		r, err := Decode(p)
		if err != nil {
			return
		}
		if again, err := Decode(r.Append(nil)); err != nil || !reflect.DeepEqual(again, r) {
			t.Errorf("%+v is read back as %+v, %v", r, again, err)
		}
	})
}
