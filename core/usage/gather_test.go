package usage

import "testing"

// Strings with the same concatenation, such as "a" and "b" versus "ab" and "", give different keys.
func TestDifferentActsHaveDifferentKeys(t *testing.T) {
	acts := map[actKey]Act{}
	for _, u := range seeded(1).uses(100_000) {
		a := u.Act
		a.Within, a.Beside = 0, false
		if u.Times%2 == 0 { // then the uses differ in few fields
			a = Act{Who: a.Who, Operation: a.Operation}
		}
		if other, known := acts[keyOf(&a)]; known && other != a {
			t.Fatalf("%+v and %+v have one key", a, other)
		}
		acts[keyOf(&a)] = a
	}
}
