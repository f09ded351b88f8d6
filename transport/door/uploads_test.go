package door

import (
	"container/list"
	"errors"
	"slices"
	"testing"
)

// When there are too many uploads, the oldest one from the address with the most is aborted. One that cannot be aborted stays,
// and the new one is rejected.
func TestWhoGivesWay(t *testing.T) {
	a := &uploads{limit: 4, byHost: map[string]*list.List{}}
	var cut []string
	all := map[string]*upload{}
	enter := func(name string) bool {
		all[name] = &upload{host: name[:1], cut: func() error {
			if name == "a3" {
				return errors.New("it cannot be")
			}
			cut = append(cut, name)
			return nil
		}}
		return a.enter(all[name])
	}
	for _, name := range []string{"b1", "a1", "a2", "a3", "c1", "c2"} {
		if !enter(name) {
			t.Errorf("%s is refused", name)
		}
	}
	if want := []string{"a1", "a2"}; !slices.Equal(cut, want) {
		t.Errorf("cut off: %v, want %v", cut, want)
	}
	if a.leave(all["a1"]) || !a.leave(all["b1"]) || !a.leave(all["c1"]) || !a.leave(all["c2"]) || a.count != 1 {
		t.Errorf("%d are left, want a3", a.count)
	}
	a.limit = 1
	if enter("d1") {
		t.Error("there was no room")
	}
}
