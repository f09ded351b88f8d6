package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"
)

// restoreRig is a state machine that holds a snapshot, in records under "snap".
type restoreRig struct {
	*rig
	count uint64
}

// snapshot writes the current state as chunks, which a lease owns.
func (r *restoreRig) snapshot() {
	r.t.Helper()
	image := imageOf(r.t, r.machine)
	r.must(Operation{Kind: OpGrantLease, Key: []byte("restore"), TTL: time.Hour, State: LeaseActive})
	r.count = 0
	for piece := range bytesOf(image, 1000) {
		r.must(Operation{Kind: OpPutRecord, Key: PieceKey([]byte("restore"), r.count), Value: piece, Lease: []byte("restore")})
		r.count++
	}
}

func (r *restoreRig) must(ops ...Operation) {
	r.t.Helper()
	if got := r.do(ops...); got.Code != Applied {
		r.t.Fatalf("%+v: %+v", ops[0], got)
	}
}

// goBack restores the snapshot and checks that the rows are consistent.
func (r *restoreRig) goBack(stay []Staying, then ...Operation) {
	r.t.Helper()
	r.must(append([]Operation{{Kind: OpRestore, Key: []byte("restore"), Number: r.count, Value: EncodeStaying(stay)}}, then...)...)
	if err := r.machine.Verify(nil); err != nil {
		r.t.Error(err)
	}
	audit(r.t, r.machine.store)
}

func newReturning(t *testing.T) *restoreRig {
	r := &restoreRig{rig: newRig(t)}
	r.must(Operation{Kind: OpSetFeatureLevel, Number: LevelPresent})
	return r
}

func lease(id string, change func(*Operation)) Operation {
	op := Operation{Kind: OpGrantLease, Key: []byte(id), TTL: time.Hour, State: LeaseActive}
	if change != nil {
		change(&op)
	}
	return op
}

func outside(o *Operation) {
	o.Effect, o.Tally, o.Groups = []byte("db"), []byte("n"), []Key{[]byte("g")}
}

// What was revoked stays revoked, live leases keep their current expiry and uses, and external effects are not forgotten, even if
// the change came just before the restore.
func TestEndsStayEnds(t *testing.T) {
	r := newReturning(t)
	token := func(id string) []Operation {
		return []Operation{lease(id, func(o *Operation) { o.Groups = []Key{[]byte("g")} }),
			{Kind: OpPutRecord, Key: []byte(id), Lease: []byte(id), Value: []byte("5 uses")},
			{Kind: OpPutRecord, Key: []byte("cubby " + id), Lease: []byte(id), Value: []byte("v")}}
	}
	for _, id := range []string{"revoked", "used", "renewed", "short", "parent", "reused"} {
		r.must(token(id)...)
	}
	r.must(lease("child", func(o *Operation) { o.Lease = []byte("parent") }))
	r.must(lease("user gone", outside))
	r.must(lease("user stays", outside))
	r.must(lease("user ends", outside))
	r.snapshot()

	r.must(Operation{Kind: OpRevokeLease, Key: []byte("revoked")}, Operation{Kind: OpRevokeLease, Key: []byte("reused")})
	r.must(token("reused")...)
	r.must(Operation{Kind: OpPutRecord, Key: []byte("used"), Lease: []byte("used"), Value: []byte("4 uses")})
	r.must(Operation{Kind: OpRenewLease, Key: []byte("renewed"), TTL: 50 * time.Hour})
	r.must(Operation{Kind: OpReleaseLease, Key: []byte("parent")})
	r.must(Operation{Kind: OpRevokeLease, Key: []byte("user gone")}, Operation{Kind: OpEndLease, Key: []byte("user gone")})
	r.must(Operation{Kind: OpRevokeLease, Key: []byte("user ends")})
	r.must(token("new token")...)
	r.must(lease("new user", func(o *Operation) { outside(o); o.Lease = []byte("new token") }))
	r.must(lease("intended", func(o *Operation) { outside(o); o.State = LeasePending }))
	r.goBack(nil)

	view := r.view()
	for id, want := range map[string]string{"revoked": "gone", "reused": "gone", "used": "usable", "renewed": "usable",
		"short": "usable", "parent": "gone", "child": "usable",
		"user gone": "gone", "user stays": "usable", "user ends": "revoking", "new token": "gone", "new user": "usable",
		"intended": "usable", "restore": "gone"} {
		l, usable, err := view.Lease([]byte(id))
		got := "gone"
		if usable {
			got = "usable"
		} else if l != nil {
			got = l.State.String()
		}
		if err != nil || got != want {
			t.Errorf("lease %q is %s, want %s: %v", id, got, want, err)
		}
	}
	for key, want := range map[string]string{"revoked": "", "reused": "", "cubby revoked": "", "used": "4 uses", "cubby used": "v",
		"renewed": "5 uses", "new token": "", "cubby new token": ""} {
		if got, err := view.Record([]byte(key)); err != nil || (got == nil) != (want == "") || got != nil && string(got.Value) != want {
			t.Errorf("record %q: %+v, want %q: %v", key, got, want, err)
		}
	}
	if l, _, err := view.Lease([]byte("renewed")); err != nil || l.Expires != r.now.Add(50*time.Hour) {
		t.Errorf("a renewed lease: %+v, %v", l, err)
	}
	if n, err := view.Tally([]byte("n")); err != nil || n != 3 {
		t.Errorf("%d users are counted, want 3: %v", n, err)
	}
	if n, err := view.Undone([]byte("db")); err != nil || n != 1 {
		t.Errorf("%d users wait to be removed, want 1: %v", n, err)
	}
	// An earlier intent can still be confirmed, and a pending revocation can still be finished.
	r.must(Operation{Kind: OpConfirmLease, Key: []byte("intended"), TTL: time.Hour})
	r.must(Operation{Kind: OpEndLease, Key: []byte("user ends")})
	r.must(Operation{Kind: OpRevokeGroup, Key: []byte("g")})
	for range 5 {
		r.must(Operation{Kind: OpExpireLeases, Number: 10})
	}
	audit(t, r.machine.store)
	if l, usable, err := r.view().Lease([]byte("used")); err != nil || usable {
		t.Errorf("a lease whose group has ended: %+v, %v", l, err)
	}
}

// Records below the named prefixes keep their current values and owning leases; all others come from the snapshot.
func TestNamedRecordsStay(t *testing.T) {
	r := newReturning(t)
	put := func(key, value string) { r.must(Operation{Kind: OpPutRecord, Key: []byte(key), Value: []byte(value)}) }
	for _, dir := range []string{"a/", "b/", "c/"} {
		put(dir+"deleted", "old")
		put(dir+"changed", "old")
	}
	r.snapshot()
	for _, dir := range []string{"a/", "b/", "c/"} {
		r.must(Operation{Kind: OpDeleteRecord, Key: []byte(dir + "deleted")})
		put(dir+"changed", "now")
		put(dir+"new", "now")
		r.must(lease("of "+dir, nil), Operation{Kind: OpPutRecord, Key: []byte(dir + "owned"), Lease: []byte("of " + dir), Value: []byte("now")})
		r.must(Operation{Kind: OpPutRecord, Key: []byte(dir + "mark"), Lease: []byte("restore"), Value: []byte("now")})
	}
	r.goBack([]Staying{{Prefix: []byte("a/")}, {Prefix: []byte("b/"), Deleted: true}}, Operation{Kind: OpPutRecord, Key: []byte("then"), Value: []byte("set")},
		lease("woken", outside))

	want := map[string]string{"a/changed": "now", "a/new": "now", "a/owned": "now", "b/deleted": "old", "b/changed": "now", "b/new": "now", "b/owned": "now",
		"c/deleted": "old", "c/changed": "old", "then": "set"}
	got := map[string]string{}
	view := r.view()
	keys, err := view.Keys(Records, nil)
	if err != nil {
		t.Fatal(err)
	}
	for keys.Next() {
		record, err := view.Record(keys.Key())
		if err != nil || record == nil {
			t.Fatalf("%q: %v, %v", keys.Key(), record, err)
		}
		got[string(keys.Key())] = string(record.Value)
	}
	if err := keys.Close(); err != nil {
		t.Fatal(err)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	for id, there := range map[string]bool{"of a/": true, "of b/": true, "of c/": false, "woken": true} {
		if _, usable, err := view.Lease([]byte(id)); err != nil || usable != there {
			t.Errorf("lease %q is usable: %v, want %v, %v", id, usable, there, err)
		}
	}
}

// sealOf returns a seal configuration with the fields that the state machine reads.
func sealOf(generation, threshold byte, keys int) []byte {
	p := make([]byte, sealHeaderSize+32*int(threshold)+36*keys)
	p[0], p[20], p[21], p[22] = 1, generation, 5, threshold
	return p
}

// The cluster's keys are never rolled back, by a write or by a restore.
func TestSealNeverGetsOlder(t *testing.T) {
	r := newReturning(t)
	write := func(config []byte) Operation { return Operation{Kind: OpPutRecord, Key: Key(SealKey), Value: config} }
	r.must(write(sealOf(1, 3, 1)))
	r.snapshot()
	r.must(write(sealOf(1, 3, 2)))
	r.must(write(sealOf(2, 2, 2))) // a rekey with a smaller threshold
	r.must(write(sealOf(2, 2, 3)))
	other := sealOf(2, 2, 3)
	other[len(other)-1] = 1
	for what, op := range map[string]Operation{"other shares": write(sealOf(1, 3, 3)), "fewer keys": write(sealOf(2, 2, 2)),
		"fewer keys after a rekey":       write(sealOf(3, 5, 2)),
		"another key of the same number": write(other), "no configuration": write([]byte("hello")), "none": {Kind: OpDeleteRecord, Key: Key(SealKey)}} {
		if got := r.do(op); got.Code != Refused || got.Reason != RefusedOlderSeal {
			t.Errorf("%s: %+v", what, got)
		}
	}
	r.must(write(sealOf(2, 2, 3))) // the same again
	for what, op := range map[string]Operation{"an older one": write(sealOf(1, 3, 1)),
		"a lease that is owned": lease("x", func(o *Operation) { o.Lease = []byte("restore") }),
		"an end":                {Kind: OpRevokeLease, Key: []byte("restore")}} {
		got := r.do(Operation{Kind: OpRestore, Key: []byte("restore"), Number: r.count, Value: EncodeStaying(nil)}, op)
		if got.Code != Refused || got.Reason != RefusedMalformed {
			t.Errorf("a restore with %s behind it: %+v", what, got)
		}
	}
	if got := r.do(Operation{Kind: OpRestore, Key: []byte("restore"), Number: r.count}); got.Code != Refused {
		t.Errorf("a restore as earlier releases ask for it: %+v", got)
	}
	r.goBack(nil)
	if got, err := r.view().Record(Key(SealKey)); err != nil || string(got.Value) != string(sealOf(2, 2, 3)) {
		t.Errorf("%+v, %v", got, err)
	}
}

// Thousands of leases and records are carried over or revoked like a few, however many steps that takes.
func TestManyStay(t *testing.T) {
	r := newReturning(t)
	const many = 3*rowsPerStep + 7
	each := func(what func(i int) []Operation) {
		t.Helper()
		for i := 0; i < many; {
			var ops []Operation
			for ; i < many && len(ops) < MaxOperations-3; i++ {
				ops = append(ops, what(i)...)
			}
			r.must(ops...)
		}
	}
	name := func(kind string, i int) Key { return fmt.Appendf(nil, "%s/%05d", kind, i) }
	each(func(i int) []Operation {
		return []Operation{lease(string(name("t", i)), nil), {Kind: OpPutRecord, Key: name("t", i), Lease: name("t", i), Value: []byte("old")},
			{Kind: OpPutRecord, Key: name("r", i), Value: []byte("old")}}
	})
	r.snapshot()
	each(func(i int) []Operation {
		ops := []Operation{lease(string(name("u", i)), outside), {Kind: OpPutRecord, Key: name("r", i), Value: []byte("now")}}
		if i%2 == 0 {
			ops = append(ops, Operation{Kind: OpRevokeLease, Key: name("t", i)})
		}
		return ops
	})
	r.goBack([]Staying{{Prefix: []byte("r/")}})
	view := r.view()
	for i := range many {
		_, token, terr := view.Lease(name("t", i))
		_, user, uerr := view.Lease(name("u", i))
		own, oerr := view.Record(name("t", i))
		record, rerr := view.Record(name("r", i))
		if lives := i%2 == 1; terr != nil || uerr != nil || oerr != nil || rerr != nil || token != lives || (own != nil) != lives ||
			!user || string(record.Value) != "now" {
			t.Fatalf("%d: token %v, its record %v, user %v, record %q, %v, %v, %v, %v", i, token, own, user, record.Value, terr, uerr, oerr, rerr)
		}
	}
	if n, err := view.Tally([]byte("n")); err != nil || n != many {
		t.Errorf("%d users are counted, want %d: %v", n, many, err)
	}
}

// Selected secrets keep all their current versions, even if they take several steps. Below their feature level, they are rolled back.
func TestSelectedSecretsStay(t *testing.T) {
	for level, want := range map[uint64]string{
		LevelFastSums:    "a/changed=1 a/deleted=1 a/purged=1-3 b=1 b/below=1 other=1",
		LevelKeptSecrets: "a/changed=1-4 a/deleted=1 a/new=1 a/purged=1 b=1-2 b/below=1 other=1",
	} {
		r := newReturning(t)
		r.must(Operation{Kind: OpSetFeatureLevel, Number: level})
		next := map[string]uint64{}
		write := func(size int, keys ...string) {
			for _, key := range keys {
				next[key]++
				r.must(Operation{Kind: OpAppendVersion, Key: []byte(key), Number: next[key], Value: bytes.Repeat([]byte{byte(next[key])}, size)})
			}
		}
		write(1, "a/changed", "a/deleted", "a/purged", "a/purged", "a/purged", "b", "b/below", "other")
		r.snapshot()
		r.must(Operation{Kind: OpPurgeSecret, Key: []byte("a/deleted")}, Operation{Kind: OpPurgeSecret, Key: []byte("a/purged")})
		delete(next, "a/purged")
		write(bytesPerStep/2-1000, "a/changed", "a/changed", "a/changed")
		write(1, "a/new", "a/purged", "b", "b/below", "other")
		r.goBack([]Staying{{Prefix: []byte("a/"), Secrets: true}, {Prefix: []byte("b"), Secrets: true, Exact: true},
			{Prefix: []byte("missing"), Secrets: true, Exact: true}})

		var got []string
		view := r.view()
		for _, key := range []string{"a/changed", "a/deleted", "a/new", "a/purged", "b", "b/below", "other", "missing"} {
			h, err := view.Head([]byte(key))
			if err != nil {
				t.Fatal(err)
			} else if h == nil {
				continue
			}
			if v, err := view.Version([]byte(key), h.Current); err != nil || v.Value[0] != byte(h.Current) {
				t.Errorf("%s has a wrong version: %v", key, err)
			}
			got = append(got, strings.TrimSuffix(fmt.Sprintf("%s=%d-%d", key, h.Oldest, h.Current), "-1"))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("level %d:\ngot  %s\nwant %s", level, strings.Join(got, " "), want)
		}
	}
}
