package client_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/client"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Each verb is sent as such, with all its arguments.
func TestPathsOnTheWire(t *testing.T) {
	s := newScene(t, nil, nil)
	ctx := context.Background()
	plain := client.PathOptions{}
	for _, do := range []func() (*client.Answer, error){
		func() (*client.Answer, error) {
			return s.Paths.Read(ctx, "a/b", client.PathOptions{Consistency: client.Local(), Parameters: map[string][]string{"version": {"3"}}})
		},
		func() (*client.Answer, error) { return s.Paths.List(ctx, "a/", plain) },
		func() (*client.Answer, error) { return s.Paths.Scan(ctx, "a/", plain) },
		func() (*client.Answer, error) {
			return s.Paths.Write(ctx, "a", map[string]any{"k": "<v>", "n": 1}, client.PathOptions{WrapTTL: time.Minute})
		},
		func() (*client.Answer, error) { return s.Paths.Write(ctx, "a", nil, plain) },
		func() (*client.Answer, error) { return s.Paths.Patch(ctx, "a", map[string]any{"k": nil}, plain) },
		func() (*client.Answer, error) { return s.Paths.Delete(ctx, "a", plain) },
		func() (*client.Answer, error) { return s.Paths.Help(ctx, "a") },
	} {
		if _, err := do(); err != nil {
			t.Fatal(err)
		}
	}
	none := &conclavev1.ReadOptions{}
	want := []*conclavev1.CallPathRequest{
		{Verb: conclavev1.Verb_VERB_READ, Path: "a/b", Parameters: map[string]*conclavev1.PathParameter{"version": {Values: []string{"3"}}},
			Read: &conclavev1.ReadOptions{Consistency: conclavev1.Consistency_CONSISTENCY_LOCAL}},
		{Verb: conclavev1.Verb_VERB_LIST, Path: "a/", Read: none},
		{Verb: conclavev1.Verb_VERB_SCAN, Path: "a/", Read: none},
		{Verb: conclavev1.Verb_VERB_WRITE, Path: "a", Body: []byte(`{"k":"<v>","n":1}`), WrapTtl: durationpb.New(time.Minute), Read: none},
		{Verb: conclavev1.Verb_VERB_WRITE, Path: "a", Read: none},
		{Verb: conclavev1.Verb_VERB_PATCH, Path: "a", Body: []byte(`{"k":null}`), Read: none},
		{Verb: conclavev1.Verb_VERB_DELETE, Path: "a", Read: none},
		{Verb: conclavev1.Verb_VERB_READ, Path: "a", Help: true, Read: none},
	}
	keys := map[string]bool{}
	for i, got := range s.nodes[0].calls {
		if key := got.GetWrite().GetIdempotencyKey(); !got.Help && (key == "" || keys[key]) {
			t.Errorf("call %d has the idempotency key %q", i, key)
		} else {
			keys[key] = true
		}
		got.Write = nil
		if !proto.Equal(got, want[i]) {
			t.Errorf("call %d was %v, want %v", i, got, want[i])
		}
	}
	if len(s.nodes[0].calls) != len(want) {
		t.Errorf("%d calls, want %d", len(s.nodes[0].calls), len(want))
	}
}

// A response arrives complete, with its numbers unparsed, and prints no secret unless revealed.
func TestAnswerOfAPath(t *testing.T) {
	s := newScene(t, nil, nil)
	s.nodes[0].answer = &conclavev1.CallPathResponse{
		RequestId: "r", LeaseId: "l", Renewable: true, LeaseDuration: durationpb.New(time.Hour), Data: []byte(`{"n":12345678901234567890,"s":"swordfish"}`),
		Warnings: []string{"w"}, Missing: true, MountType: "kv", Index: 77,
		Auth: &conclavev1.PathAuth{ClientToken: "hvs.swordfish", Accessor: "a", Policies: []string{"p"}, Metadata: map[string]string{"k": "v"},
			LeaseDuration: durationpb.New(time.Minute), Renewable: true, EntityId: "e", TokenType: "batch", Orphan: true, NumUses: 3},
		WrapInfo: &conclavev1.PathWrapInfo{Token: "hvs.swordfish-w", Accessor: "wa", Ttl: durationpb.New(time.Second),
			CreatedAt: timestamppb.New(time.Unix(1e9, 0)), CreationPath: "p", WrappedAccessor: "x"},
	}
	got, err := s.Paths.Read(context.Background(), "a", client.PathOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var data map[string]any
	if err := got.Decode(&data); err != nil || fmt.Sprint(data["n"]) != "12345678901234567890" {
		t.Errorf("decoded %v, %v", data["n"], err)
	}
	if got.Auth.Token.Reveal() != "hvs.swordfish" || got.Wrap.Token.Reveal() != "hvs.swordfish-w" || s.LastIndex() != 77 {
		t.Errorf("tokens or index are lost; index %d", s.LastIndex())
	}
	if shown := fmt.Sprintf("%v %+v %#v %v %v", got, got, got, got.Auth, got.Wrap); strings.Contains(shown, "swordfish") {
		t.Errorf("a secret is shown in %s", shown)
	}
	got.Auth.Token, got.Wrap.Token, got.Data = client.Token{}, client.Token{}, client.Value{}
	want := &client.Answer{RequestID: "r", LeaseID: "l", Renewable: true, LeaseDuration: time.Hour, Warnings: []string{"w"},
		Missing: true, MountType: "kv", Index: 77,
		Auth: &client.Auth{Accessor: "a", Policies: []string{"p"}, Metadata: map[string]string{"k": "v"}, LeaseDuration: time.Minute,
			Renewable: true, EntityID: "e", Type: "batch", Orphan: true, NumUses: 3},
		Wrap: &client.WrapInfo{Accessor: "wa", TTL: time.Second, CreatedAt: time.Unix(1e9, 0).UTC(), CreationPath: "p", WrappedAccessor: "x"}}
	if d := cmp.Diff(want, got, cmp.Comparer(func(a, b client.Token) bool { return a == b }),
		cmp.Comparer(func(a, b client.Value) bool { return a.IsZero() == b.IsZero() })); d != "" {
		t.Error(d)
	}
	if err := got.Decode(&data); err == nil {
		t.Error("an answer without data was decoded")
	}
}

// A request by path is retried with the same key until its outcome is known. Without a key, a write with an unknown outcome is
// not retried.
func TestRequestsByPathAreRepeatedUnderTheirKey(t *testing.T) {
	ctx := context.Background()
	for name, do := range map[string]func(s *scene, o client.PathOptions) error{
		"write":  func(s *scene, o client.PathOptions) error { _, err := s.Paths.Write(ctx, "a", nil, o); return err },
		"patch":  func(s *scene, o client.PathOptions) error { _, err := s.Paths.Patch(ctx, "a", nil, o); return err },
		"delete": func(s *scene, o client.PathOptions) error { _, err := s.Paths.Delete(ctx, "a", o); return err },
		"read":   func(s *scene, o client.PathOptions) error { _, err := s.Paths.Read(ctx, "a", o); return err },
	} {
		for what, failure := range map[string]reply{"said": unknown, "broken": bare(codes.Unavailable)} {
			s := newScene(t, nil, []reply{failure}, nil)
			if err := do(s, client.PathOptions{}); err != nil || len(s.nodes[0].calls) != 1 || len(s.nodes[1].calls) != 1 {
				t.Fatalf("%s, %s: sent %d and %d times: %v", name, what, len(s.nodes[0].calls), len(s.nodes[1].calls), err)
			}
			if first, again := s.nodes[0].calls[0], s.nodes[1].calls[0]; !proto.Equal(first, again) {
				t.Errorf("%s, %s: sent %v and then %v", name, what, first, again)
			}
			if name == "read" {
				continue
			}
			s = newScene(t, nil, []reply{failure}, nil)
			err := do(s, client.PathOptions{NoIdempotencyKey: true})
			if !errors.Is(err, client.ErrUnknownOutcome) || len(s.nodes[0].calls) != 1 || len(s.nodes[1].calls) != 0 {
				t.Errorf("%s without a key, %s: sent %d and %d times: %v", name, what, len(s.nodes[0].calls), len(s.nodes[1].calls), err)
			}
		}
		s := newScene(t, nil, []reply{sealed}, []reply{noLeader}, nil)
		if err := do(s, client.PathOptions{}); err != nil || len(s.nodes[2].calls) != 1 {
			t.Errorf("%s: %v", name, err)
		}
	}
	behind := refusal(codes.Unavailable, "not there yet",
		&conclavev1.ErrorDetail{Reason: conclavev1.Reason_REASON_INDEX_NOT_REACHED, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE})
	s := newScene(t, nil, []reply{behind}, nil)
	if _, err := s.Paths.Write(ctx, "a", nil, client.PathOptions{}); err != nil {
		t.Errorf("a node that is behind was not left for another: %v", err)
	}
}

// During an upgrade, some nodes do not support idempotency keys for requests by path. They are used only if no other is
// available, and never to retry a write that may have been applied.
func TestNodesWithoutKeysByPath(t *testing.T) {
	ctx := context.Background()
	write := func(s *scene) error { _, err := s.Paths.Write(ctx, "a", nil, client.PathOptions{}); return err }
	count := func(s *scene, want ...int) {
		t.Helper()
		for i, n := range s.nodes {
			if len(n.calls) != want[i] {
				t.Errorf("node %d was asked %d times, want %d", i, len(n.calls), want[i])
			}
		}
	}
	s := newScene(t, nil, nil, nil)
	s.nodes[0].older = true
	if err := write(s); err != nil {
		t.Error(err)
	}
	count(s, 0, 1)

	s = newScene(t, nil, nil, nil)
	s.nodes[0].older, s.nodes[1].older = true, true
	if err := write(s); err != nil {
		t.Error(err)
	}
	if _, err := s.Paths.Read(ctx, "a", client.PathOptions{}); err != nil {
		t.Error(err)
	}
	count(s, 2, 0)
	if _, err := s.Paths.Write(ctx, "a", nil, client.PathOptions{IdempotencyKey: "k"}); err == nil ||
		!strings.Contains(err.Error(), "release") {
		t.Errorf("under a key that may have been used before: %v", err)
	}
	count(s, 2, 0)
	if len(s.clock.waits) != 0 {
		t.Errorf("waited %v for nodes to be upgraded", s.clock.waits)
	}

	s = newScene(t, nil, []reply{unknown}, nil)
	s.nodes[0].older, s.nodes[1].older = true, true
	if err := write(s); !errors.Is(err, client.ErrUnknownOutcome) {
		t.Errorf("got %v", err)
	}
	count(s, 1, 0)

	s = newScene(t, nil, []reply{unknown, unknown}, nil)
	s.nodes[1].older = true
	if err := write(s); err != nil {
		t.Error(err)
	}
	count(s, 3, 0)
}

// A body that cannot be encoded as JSON is the caller's error, which shows no value.
func TestBodiesThatCannotBeSent(t *testing.T) {
	s := newScene(t, nil, nil)
	for _, body := range []any{math.NaN(), map[string]any{"swordfish": func() {}}, badJSON{}} {
		_, err := s.Paths.Write(context.Background(), "a", body, client.PathOptions{})
		if !errors.Is(err, client.ErrInvalid) || errors.Is(err, client.ErrUnknownOutcome) || strings.Contains(err.Error(), "swordfish") {
			t.Errorf("got %v", err)
		}
	}
	if len(s.nodes[0].calls) != 0 {
		t.Error("it was sent")
	}
}

type badJSON struct{}

func (badJSON) MarshalJSON() ([]byte, error) { return nil, errors.New("swordfish") }

// The reason is sent with every call, whatever its characters. The token can be changed on the same connection.
func TestReasonAndTokenOfACall(t *testing.T) {
	s := newScene(t, func(c *client.Config) { c.Reason = "TICKET-1" }, nil)
	check := func(c *client.Client, token, reason string) {
		t.Helper()
		if _, err := c.Secrets.Get(context.Background(), "a", client.GetOptions{}); err != nil {
			t.Fatal(err)
		}
		n := s.nodes[0]
		if got := strings.Join(n.authorization, "|"); got != token {
			t.Errorf("token %q, want %q", got, token)
		}
		if got := strings.Join(n.reasons, "|"); got != reason {
			t.Errorf("reason %q, want %q", got, reason)
		}
	}
	derive := func(c *client.Client, err error) *client.Client {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	check(s.Client, "Bearer root-token", "TICKET-1")
	other := derive(s.WithToken(client.NewToken("other")))
	check(other, "Bearer other", "TICKET-1")
	check(derive(other.WithReason("größer")), "Bearer other", "größer")
	check(derive(s.WithToken(client.Token{})), "", "TICKET-1")
	check(derive(s.WithReason("")), "Bearer root-token", "")
	check(s.Session(), "Bearer root-token", "TICKET-1")

	for _, bad := range []string{"a\nb", "\x00", "\xff", strings.Repeat("x", 513)} {
		if _, err := s.WithReason(bad); err == nil {
			t.Errorf("reason %.10q was taken", bad)
		}
		if _, err := client.New(client.Config{Addresses: []string{"host"}, Reason: bad}); err == nil {
			t.Errorf("reason %.10q was taken", bad)
		}
	}
	if _, err := s.WithToken(client.NewToken("sword fish")); err == nil || strings.Contains(err.Error(), "fish") {
		t.Errorf("got %v", err)
	}
}
