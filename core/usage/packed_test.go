package usage

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/fsm"
)

// someUses are made of few parts, so that neighbours have much, little or nothing in common.
func someUses(rng *rand.Rand, n int) (uses []Use) {
	text := func() string { return []string{"", "a", "ab", "abc", "b", "äö", "äü", "\x00"}[rng.IntN(8)] }
	at := func() time.Time { return []time.Time{{}, time.UnixMilli(rng.Int64N(1 << 42)).UTC()}[rng.IntN(2)] }
	addresses := []netip.Addr{{}, netip.MustParseAddr("10.1.2.3"), netip.MustParseAddr("::ffff:10.1.2.3"), netip.MustParseAddr("fe80::1%eth0")}
	for range n {
		u := Use{Act: Act{Who: text(), Operation: text(), Path: text(), Mount: text(), Beside: rng.IntN(2) == 0, Outcome: Outcome(text()), Policy: text(), Pattern: text()},
			First: at(), Last: at(), Times: rng.Uint64() >> rng.IntN(64), Address: addresses[rng.IntN(4)], Bearer: Bearer{Name: text(), Role: text(), Entity: text()}}
		u.Within, u.Network = rng.IntN(1+len(u.Path)), NetworkOf(u.Address)
		for range rng.IntN(3) {
			u.Policies = append(u.Policies, text())
		}
		for range rng.IntN(3) {
			u.Tokens = append(u.Tokens, Mark{Key: [8]byte{byte(rng.IntN(256)), 7: byte(rng.IntN(2))}, Ends: fsm.LogTime(rng.Int64() * rng.Int64N(2))}.at(at()))
		}
		uses = append(uses, u)
	}
	return uses
}

func unpacked(data []byte) (uses []Use, err error) {
	err = unpack(data, func(u *Use) { uses = append(uses, *u) })
	return uses, err
}

func TestPackingLosesNothing(t *testing.T) {
	for seed := range uint64(300) {
		want := someUses(rand.New(rand.NewPCG(seed, 37)), 1+int(seed%20))
		if got, err := unpacked(pack(want)); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: got %+v, %v\nwant %+v", seed, got, err, want)
		}
	}
}

// The test above says nothing of a field that someUses leaves empty. So a new field fails here until it is packed, too.
func TestEveryFieldIsPacked(t *testing.T) {
	uses := someUses(rand.New(rand.NewPCG(1, 37)), 100)
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Use]()) {
		set := !field.IsExported()
		for _, u := range uses {
			set = set || !reflect.ValueOf(u).FieldByIndex(field.Index).IsZero()
		}
		if !set {
			t.Errorf("no use has a %s", field.Name)
		}
	}
}

func TestRepeatsPackSmall(t *testing.T) {
	var uses []Use
	rng, now := rand.New(rand.NewPCG(1, 37)), time.Unix(1e9, 0)
	for i := range 3000 {
		app, last := fmt.Sprint("app", i/3), now.Add(time.Duration(rng.Int64N(int64(repeatPace))))
		uses = append(uses, Use{Act: Act{Who: "approle/" + app, Operation: Read, Path: fmt.Sprint("secret/data/teams/", app, "/s", i%3), Mount: "mount", Within: 7,
			Policy: app, Pattern: "secret/data/teams/" + app + "/*"}, First: last.Add(-time.Second), Last: last, Times: 5, Address: netip.MustParseAddr("10.1.2.3"),
			Bearer: Bearer{Name: "approle-" + app, Role: app, Policies: []string{"default", app}}, Tokens: []Token{Mark{Key: [8]byte{byte(i / 3)}}.at(last)}})
	}
	if each := len(pack(Shelve(uses))) / len(uses); each > 50 {
		t.Errorf("a repeat takes %d bytes, want 50 at most", each)
	}
}

// Whatever is read can be packed again, and none of it points outside of its path.
func FuzzUnpack(f *testing.F) {
	whole := pack(someUses(rand.New(rand.NewPCG(1, 37)), 3))
	for cut := range len(whole) + 1 {
		f.Add(whole[:cut])
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		uses, err := unpacked(data)
		if err != nil {
			return
		}
		for _, u := range uses {
			_ = u.secret() // it panics then
		}
		if again, err := unpacked(pack(uses)); err != nil || !reflect.DeepEqual(again, uses) {
			t.Errorf("got %+v, %v\nwant %+v", again, err, uses)
		}
	})
}
