package client_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/conclave-secrets/conclave/client"
)

// replies are the ways in which a node can fail, by name.
var replies = []struct {
	name string
	reply
}{
	{"sealed", sealed}, {"no leader", noLeader}, {"unknown", unknown}, {"internal", internalNotDone}, {"disk full", diskFull},
	{"denied", denied}, {"cas", casMismatch}, {"overloaded", overloaded(3 * time.Second)}, {"died", bare(codes.Unavailable)}, {"broken", bare(codes.Internal)},
}

// verdict returns the caller's result when the first attempts fail as given, the number of attempts, and the time waited.
func verdict(t *testing.T, nodes int, script []reply, do func(context.Context, *scene) error) string {
	t.Helper()
	scripts := make([][]reply, nodes)
	for i, r := range script {
		scripts[i%nodes] = append(scripts[i%nodes], r)
	}
	s := newScene(t, func(c *client.Config) { c.Entropy, c.Timeout = zeros{}, 20*time.Second }, scripts...)
	begun := s.clock.Now()
	err := do(t.Context(), s)
	var asked []string
	for i, n := range s.nodes {
		puts, gets := n.counts()
		n.mu.Lock()
		asked = append(asked, fmt.Sprint(puts+gets+n.seals))
		n.mu.Unlock()
		if err != nil {
			err = errors.New(strings.ReplaceAll(err.Error(), n.address, fmt.Sprint("node", i+1)) + details(err, n.address, i))
		}
	}
	return fmt.Sprintf("asked %s, waited %v: %v", strings.Join(asked, "+"), s.clock.Now().Sub(begun), err)
}

// details returns the structured fields of an error.
func details(err error, address string, i int) string {
	e := client.AsError(err)
	if e == nil {
		return ""
	}
	return strings.ReplaceAll(fmt.Sprintf(" [%s, %s, node %s, key %q; %s]", e.Reason, e.Outcome, e.Node, e.IdempotencyKey, e.Hint),
		address, fmt.Sprint("node", i+1))
}

// zeros generates the same keys each time.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// testdata/verdicts.txt records the caller's result for every way in which one or two attempts can fail. A write that may have
// been applied is never reported as not applied, and never retried if that could apply it twice.
func TestVerdicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := []struct {
			name string
			do   func(context.Context, *scene) error
		}{
			{"read", func(ctx context.Context, s *scene) error {
				_, err := s.Secrets.Get(ctx, "a", client.GetOptions{})
				return err
			}},
			{"write", func(ctx context.Context, s *scene) error {
				_, err := s.Secrets.Put(ctx, "a", nil, client.PutOptions{})
				return err
			}},
			{"write without a key", func(ctx context.Context, s *scene) error {
				_, err := s.Secrets.Put(ctx, "a", nil, client.PutOptions{NoIdempotencyKey: true})
				return err
			}},
			{"seal", func(ctx context.Context, s *scene) error { return s.Operator.Seal(ctx) }},
		}
		var got strings.Builder
		for _, call := range calls {
			for _, first := range replies {
				fmt.Fprintf(&got, "%s, %s: %s\n", call.name, first.name, verdict(t, 1, []reply{first.reply}, call.do))
				fmt.Fprintf(&got, "%s, %s for ever: %s\n", call.name, first.name, verdict(t, 1, repeated(first.reply, 60), call.do))
				for _, second := range replies {
					fmt.Fprintf(&got, "%s, %s and %s: %s\n", call.name, first.name, second.name,
						verdict(t, 2, append([]reply{first.reply, second.reply}, repeated(second.reply, 60)...), call.do))
				}
			}
		}
		golden(t, "testdata/verdicts.txt", got.String())
	})
}

func repeated(r reply, n int) (all []reply) {
	for range n {
		all = append(all, r)
	}
	return all
}

// golden compares a text with a file, line by line.
func golden(t *testing.T, file, got string) {
	t.Helper()
	if *update {
		if err := errors.Join(os.MkdirAll("testdata", 0o755), os.WriteFile(file, []byte(got), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	lines, want := strings.Split(got, "\n"), strings.Split(string(raw), "\n")
	for i := range min(len(lines), len(want)) {
		if lines[i] != want[i] {
			t.Errorf("%s, line %d:\n got %s\nwant %s", file, i+1, lines[i], want[i])
		}
	}
	if len(lines) != len(want) {
		t.Errorf("%s: %d lines, want %d", file, len(lines), len(want))
	}
}
