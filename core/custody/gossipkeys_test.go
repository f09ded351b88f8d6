package custody

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

var today = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// ringOf returns a key ring whose newest key has the given age and holders: "n1 n2/20s" means n1 got it long ago, and n2 20 s
// ago.
func ringOf(t *testing.T, age time.Duration, holders string) GossipRing {
	t.Helper()
	r := GossipRing{GossipKeys: &storev1.GossipKeys{Current: &storev1.GossipKey{Key: []byte("present"), MadeAt: timestamppb.New(today.Add(-age))}}}
	for h := range strings.FieldsSeq(holders) {
		id, ago, since := strings.Cut(h, "/")
		given := time.Hour
		if since {
			var err error
			if given, err = time.ParseDuration(ago); err != nil {
				t.Fatal(err)
			}
		}
		r.Holders = append(r.Holders, &storev1.GossipHolder{NodeId: id, Since: timestamppb.New(today.Add(-given))})
	}
	return r
}

// The gossip key is rotated when it is too old, and as soon as a non-member may have it. A node that has just received it gets
// time to become a member.
func TestWhenTheGossipKeyChanges(t *testing.T) {
	for name, c := range map[string]struct {
		age     time.Duration
		holders string
		want    Step
	}{
		"all members have it":                    {time.Hour, "n1 n2 n3", NoStep},
		"a moment before its end":                {GossipKeyLife - 1, "n1 n2 n3", NoStep},
		"at its end":                             {GossipKeyLife, "n1 n2 n3", DrawNext},
		"somebody was removed":                   {time.Hour, "n1 n2 n3 gone", DrawNext},
		"a member has it, and nobody noted it":   {time.Hour, "n1 n2", DrawNext},
		"somebody joins":                         {time.Hour, "n1 n2 n3 late/5s", NoStep},
		"somebody joins, at the last moment":     {time.Hour, "n1 n2 n3 late/19999ms", NoStep},
		"somebody never joined":                  {time.Hour, "n1 n2 n3 late/20s", DrawNext},
		"one joins, and another one was removed": {time.Hour, "n1 n2 n3 late/5s gone", DrawNext},
	} {
		r, members := ringOf(t, c.age, c.holders), []string{"n1", "n2", "n3"}
		if got := r.Due(members, r.Joining(members, today), today); got != c.want {
			t.Errorf("%s: the next step is %q, want %q", name, got, c.want)
		}
	}
}

// A rotation gives the next key only to members and joining nodes. Each key is accepted for one step longer than it is used, and
// rotations do not overlap.
func TestStepsOfTheGossipKey(t *testing.T) {
	r, members := ringOf(t, GossipKeyLife, "n1 n2 gone late/5s"), []string{"n1", "n2", "n3"}
	joining := r.Joining(members, today)
	if !slices.Equal(joining, []string{"late"}) {
		t.Fatalf("%q join, want only late", joining)
	}
	keys := func() (all []string) {
		for _, k := range r.All() {
			if !bytes.Equal(k, []byte("present")) {
				if len(k) != gossipKeySize {
					t.Errorf("a key has %d bytes, want %d", len(k), gossipKeySize)
				}
				k = []byte("next")
			}
			all = append(all, string(k))
		}
		return all
	}
	for _, s := range []struct {
		step Step
		keys string
	}{{DrawNext, "[present next]"}, {useNext, "[next present]"}, {DropLast, "[next]"}, {NoStep, "[next]"}} {
		if due := r.Due(members, joining, today); due != s.step {
			t.Fatalf("with %v, the next step is %q, want %q", keys(), due, s.step)
		}
		if err := r.Take(s.step, members, joining, rand.Reader, today); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(keys()); got != s.keys {
			t.Errorf("after the step %q: %s, want %s", s.step, got, s.keys)
		}
	}
	var holders []string
	for _, h := range r.Holders {
		holders = append(holders, h.NodeId)
	}
	slices.Sort(holders)
	if fmt.Sprint(holders) != "[late n1 n2 n3]" {
		t.Errorf("%v have the new key, want the members and who joins", holders)
	}
	if late := r.Joining(members, today.Add(JoiningTime)); len(late) > 0 {
		t.Errorf("%v join for longer than they may, because the key has changed", late)
	}
}
