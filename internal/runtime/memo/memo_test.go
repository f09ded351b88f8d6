package memo

import "testing"

func TestFullMapForgetsAllButTheNewest(t *testing.T) {
	var m Map[int, int]
	known := func() (n int) {
		for key := range 4 {
			if v, there := m.Find(key); there && v == 10+key {
				n++
			}
		}
		return n
	}
	for key, want := range []int{1, 2, 3, 1} {
		m.Keep(key, 10+key, 3)
		if _, there := m.Find(key); !there || known() != want {
			t.Errorf("after %d values it knows %d, want %d with the last one", key+1, known(), want)
		}
	}
}
