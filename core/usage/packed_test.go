package usage

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
)

// parts draws from few values, so that neighbours share much, little or nothing.
type parts struct{ *rand.Rand }

func seeded(seed uint64) parts { return parts{rand.New(rand.NewPCG(seed, 37))} }

func (p parts) text() string {
	return []string{"", "a", "ab", "abc", "b", "äö", "äü", "\x00"}[p.IntN(8)]
}

func (p parts) time() time.Time {
	return []time.Time{{}, time.UnixMilli(p.Int64N(1 << 42)).UTC()}[p.IntN(2)]
}

func (p parts) flag() bool     { return p.IntN(2) == 0 }
func (p parts) number() uint64 { return p.Uint64() >> p.IntN(64) }

func (p parts) address() netip.Addr {
	return []netip.Addr{{}, netip.MustParseAddr("10.1.2.3"), netip.MustParseAddr("::ffff:10.1.2.3"), netip.MustParseAddr("fe80::1%eth0")}[p.IntN(4)]
}

func (p parts) network() netip.Prefix { return NetworkOf(p.address()) }

func (p parts) token() Token {
	return (&Mark{Key: [8]byte{byte(p.IntN(256)), 7: byte(p.IntN(2))}, Ends: fsm.LogTime(p.Int64() * p.Int64N(2))}).at(p.time())
}

func (p parts) bearer() Bearer {
	return Bearer{Name: p.text(), Role: p.text(), Entity: p.text(), Policies: some(p, p.text)}
}

func some[T any](p parts, one func() T) (all []T) {
	for range p.IntN(4) {
		all = append(all, one())
	}
	return all
}

func (p parts) uses(n int) (uses []Use) {
	for range n {
		u := Use{Who: p.text(), Operation: p.text(), Path: p.text(), Mount: p.text(), Beside: p.flag(),
			Outcome: Outcome(p.text()), Policy: p.text(), Pattern: p.text(),
			First: p.time(), Last: p.time(), Times: p.number(), Address: p.address(), Bearer: p.bearer(), Tokens: some(p, p.token)}
		u.Within, u.Network = p.IntN(1+len(u.Path)), NetworkOf(u.Address)
		uses = append(uses, u)
	}
	return uses
}

// records returns one record of each kind, except chunks and repeat batches.
func (p parts) records() []txn.Packer {
	readers := Readers{More: p.flag(), List: some(p, func() Reader {
		return Reader{Who: p.text(), Name: p.text(), Role: p.text(), First: p.time(), Last: p.time(), Times: p.number(), Watched: p.time(), Policy: p.text(),
			Pattern: p.text(), Address: p.address(), Networks: some(p, p.network), Tokens: some(p, func() Token {
				k := p.token()
				k.Told = p.time()
				return k
			})}
	})}
	identity := Identity{Who: p.text(), Bearer: p.bearer(), First: p.time(), Last: p.time(), More: p.flag(),
		Networks: some(p, func() Network { return Network{p.network(), p.time()} }),
		Rules:    some(p, func() Rule { return Rule{p.text(), p.text(), p.time(), p.time()} }),
		Paths:    some(p, func() Path { return Path{p.text(), p.text(), p.flag(), p.time()} })}
	counts := recount(some(p, func() count { return []count{{}, {p.number(), 1 + p.Int64N(1<<42)}}[p.IntN(2)] }))
	return []txn.Packer{&readers, &identity, &counts}
}

// empty returns a new record of the same kind.
func empty(r txn.Packer) txn.Packer {
	return reflect.New(reflect.TypeOf(r).Elem()).Interface().(txn.Packer)
}

func unpacked(data []byte) (uses []Use, err error) {
	err = unpack(data, func(u *Use) { uses = append(uses, *u) })
	return uses, err
}

func TestPackingLosesNothing(t *testing.T) {
	for seed := range uint64(300) {
		want := seeded(seed).uses(1 + int(seed%20))
		if got, err := unpacked(pack(want)); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: got %+v, %v\nwant %+v", seed, got, err, want)
		}
		for _, want := range seeded(seed).records() {
			data, got := want.Pack(nil), empty(want)
			if err := got.Unpack(data); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d: got %+v, %v\nwant %+v", seed, got, err, want)
			}
			if got.Unpack(data[:len(data)-1]) == nil || got.Unpack(append(data, 0)) == nil {
				t.Fatalf("seed %d: a %T with a byte less or more was read", seed, want)
			}
		}
	}
}

// The test above does not cover a field that parts leaves empty. So a new field fails here until it is packed too.
func TestEveryFieldIsPacked(t *testing.T) {
	set := map[string]bool{}
	var look func(reflect.Value)
	look = func(v reflect.Value) {
		switch v = reflect.Indirect(v); {
		case v.Kind() == reflect.Slice:
			for i := range v.Len() {
				look(v.Index(i))
			}
		case v.Kind() == reflect.Struct && v.Type().PkgPath() == reflect.TypeFor[Use]().PkgPath():
			for field, value := range v.Fields() {
				name := v.Type().Name() + "." + field.Name
				set[name] = set[name] || !value.IsZero()
				look(value)
			}
		}
	}
	for seed := range uint64(100) {
		look(reflect.ValueOf(seeded(seed).uses(1)))
		for _, r := range seeded(seed).records() {
			look(reflect.ValueOf(r))
		}
	}
	if !set["Token.Told"] {
		t.Fatalf("the search has not reached all fields: %v", set)
	}
	for name, is := range set {
		if !is {
			t.Errorf("%s is never set", name)
		}
	}
}

func TestRepeatsPackSmall(t *testing.T) {
	var uses []Use
	rng, now := rand.New(rand.NewPCG(1, 37)), time.Unix(1e9, 0)
	for i := range 3000 {
		app, last := fmt.Sprint("app", i/3), now.Add(time.Duration(rng.Int64N(int64(repeatInterval))))
		uses = append(uses,
			Use{Who: "approle/" + app, Operation: Read, Path: fmt.Sprint("secret/data/teams/", app, "/s", i%3), Mount: "mount", Within: 7,
				Policy: app, Pattern: "secret/data/teams/" + app + "/*", First: last.Add(-time.Second), Last: last, Times: 5,
				Address: netip.MustParseAddr("10.1.2.3"),
				Name:    "approle-" + app, Role: app, Policies: []string{"default", app},
				Tokens: []Token{(&Mark{Key: [8]byte{byte(i / 3)}}).at(last)}})
	}
	size := 0
	for _, load := range new(Baler).Loads(uses, now) {
		size += len(pack(load.Uses()))
	}
	if each := size / len(uses); each > 55 {
		t.Errorf("a repeat takes %d bytes in a bale, want 55 at most", each)
	}
}

// Whatever unpacks can be packed again, and no offset points outside its path.
func FuzzUnpack(f *testing.F) {
	whole := pack(seeded(1).uses(3))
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

// Whatever unpacks as a table record or as a recount can be packed again.
func FuzzUnpackRecords(f *testing.F) {
	for seed := range uint64(10) {
		for _, r := range seeded(seed).records() {
			f.Add(r.Pack(nil))
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, r := range []txn.Packer{&Readers{}, &Identity{}, &recount{}} {
			if r.Unpack(data) != nil {
				continue
			}
			if again := empty(r); again.Unpack(r.Pack(nil)) != nil || !reflect.DeepEqual(again, r) {
				t.Errorf("got %+v\nwant %+v", again, r)
			}
		}
	})
}
