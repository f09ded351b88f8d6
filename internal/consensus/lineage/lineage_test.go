package lineage

import (
	"reflect"
	"testing"
)

func TestFork(t *testing.T) {
	first, second := Start{1, 1, 100}, Start{50, 2, 200}
	own := Lineage{80, []Start{first, second}}
	for name, c := range map[string]struct {
		other Lineage
		want  uint64
	}{
		"no record":                          {Lineage{Applied: 90}, 0},
		"behind in an earlier term":          {Lineage{49, []Start{first}}, 0},
		"ahead in a later term":              {Lineage{99, []Start{first, second, {81, 3, 300}}}, 0},
		"the earlier terms are dropped":      {fullFrom(90), 0},
		"the same term with another mark":    {Lineage{50, []Start{first, {50, 2, 201}}}, 50},
		"the earlier term has lasted":        {Lineage{50, []Start{first}}, 50},
		"a term has begun within this one":   {Lineage{70, []Start{first, second, {60, 3, 300}}}, 60},
		"only that term is still on record":  {fullFrom(80), 80},
		"its record begins at another index": {Lineage{99, []Start{{90, 9, 900}}}, 1},
	} {
		if got, reversed := Fork(own, c.other), Fork(c.other, own); got != c.want || reversed != c.want {
			t.Errorf("%s: got %d and %d, want %d", name, got, reversed, c.want)
		}
	}
}

// fullFrom returns a lineage that has dropped all terms before an index.
func fullFrom(index uint64) (l Lineage) {
	for i := range uint64(Limit) {
		l = l.With(Start{Index: index + i, Term: 3 + i})
	}
	return l
}

func TestLimit(t *testing.T) {
	var l Lineage
	for term := uint64(1); term <= 2*Limit; term++ {
		l = l.With(Start{Index: term, Term: term})
	}
	again, err := Decode(l.Append(nil))
	if len(l.Starts) != Limit || l.Term() != 2*Limit || err != nil || !reflect.DeepEqual(again, l) {
		t.Errorf("%+v is read back as %+v, %v", l, again, err)
	}
}

func FuzzDecode(f *testing.F) {
	const stored = "\x09\x01\x02\x03"
	if got := (Lineage{9, []Start{{1, 2, 3}}}).Append(nil); string(got) != stored {
		f.Errorf("the stored form is %q", got)
	}
	f.Add([]byte(stored))
	f.Fuzz(func(t *testing.T, p []byte) {
		l, err := Decode(p)
		if err == nil && (len(l.Starts) > Limit || Fork(l, l) != 0) {
			t.Errorf("%+v is too long, or differs from itself", l)
		}
	})
}
