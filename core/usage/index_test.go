package usage

import "testing"

// Few first halves make many keys want the same slots, also those at the end.
func TestIndexFindsWhatAMapDoes(t *testing.T) {
	var x index
	want, p := map[actKey]*tally{}, seeded(1)
	for range 5000 {
		key := actKey{p.Uint64N(40) - 20, p.Uint64N(50)}
		if got := x.find(key); got != want[key] {
			t.Fatalf("among %d tallies, %v has %p, want %p", len(want), key, got, want[key])
		}
		if want[key] == nil {
			want[key] = &tally{key: key}
			x.add(want[key])
		}
	}
}

// Texts that run into each other, such as "a" and "b" against "ab" and "", make different keys.
func TestDifferentActsHaveDifferentKeys(t *testing.T) {
	acts := map[actKey]Act{}
	for _, u := range seeded(1).uses(100_000) {
		a := u.Act
		if a.Within, a.Beside = 0, false; u.Times%2 == 0 { // then acts differ in few fields
			a = Act{Who: a.Who, Operation: a.Operation}
		}
		if other, known := acts[keyOf(&a)]; known && other != a {
			t.Fatalf("%+v and %+v have one key", a, other)
		}
		acts[keyOf(&a)] = a
	}
}
