package match

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	//lint:ignore SA1019 released scanners match secrets with this function
	"github.com/cloudflare/circl/oprf"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/secret/candidate"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
)

// store is a node that keeps values. It may be unwilling at first.
type store struct {
	*testing.T
	mu      sync.Mutex // guards the fields below
	server  oprf.Server
	outputs []string
	waiting int // so many requests are answered with: wait
	lost    int // the outcome of so many evaluations is unknown
	allowed int // so many evaluations succeed
	told    int
	short   bool   // it answers fewer than it was asked
	living  string // a token
}

func newStore(t *testing.T, kept ...string) *store {
	key, err := oprf.GenerateKey(suite, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	s := &store{T: t, server: oprf.NewServer(suite, key), allowed: 1000}
	for _, v := range kept {
		output, err := s.server.FullEvaluate([]byte(v))
		if err != nil {
			t.Fatal(err)
		}
		s.outputs = append(s.outputs, string(output))
	}
	slices.Sort(s.outputs)
	return s
}

func (s *store) Read(_ context.Context, path string, _ client.PathOptions) (*client.Answer, error) {
	if path != "sys/match/index" {
		s.Errorf("read %s", path)
	}
	if s.waiting > 0 {
		s.waiting--
		return s.answer(map[string]any{"prefixes": "", "waiting": 7})
	}
	var prefixes []byte
	for _, o := range s.outputs {
		prefixes = append(prefixes, o[:8]...)
	}
	a, err := s.answer(map[string]any{"prefixes": prefixes, "waiting": 0})
	a.Warnings = []string{"careful"}
	return a, err
}

func (s *store) answer(v any) (*client.Answer, error) {
	raw, err := json.Marshal(v)
	if err != nil {
		s.Error(err)
	}
	return &client.Answer{Data: client.JSON(raw)}, nil
}

func (s *store) Write(_ context.Context, path string, body any, _ client.PathOptions) (*client.Answer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sent := body.(map[string]string)
	switch path {
	case "sys/match/evaluate":
		if s.lost > 0 {
			s.lost--
			return nil, fmt.Errorf("the node died: %w", client.ErrUnknownOutcome)
		}
		if s.allowed--; s.allowed < 0 {
			return nil, fmt.Errorf("too many: %w", client.ErrQuota)
		}
		raw, err := base64.StdEncoding.DecodeString(sent["blinded"])
		if err != nil {
			s.Error(err)
		}
		var evaluated []byte
		for one := range slices.Chunk(raw, 32) {
			e := suite.Group().NewElement()
			if err := e.UnmarshalBinary(one); err != nil {
				s.Error(err)
			}
			out, err := s.server.Evaluate(&oprf.EvaluationRequest{Elements: []oprf.Blinded{e}})
			if err != nil {
				s.Error(err)
			}
			encoded, err := out.Elements[0].MarshalBinaryCompress()
			if err != nil {
				s.Error(err)
			}
			evaluated = append(evaluated, encoded...)
		}
		if s.short {
			evaluated = evaluated[32:]
		}
		return s.answer(map[string]any{"evaluated": evaluated})
	case "sys/match/tell":
		s.told++
		raw, err := base64.StdEncoding.DecodeString(sent["outputs"])
		if err != nil || len(raw)/64 > 100 {
			s.Errorf("%d outputs in one request, %v", len(raw)/64, err)
		}
		var matches []any
		for one := range slices.Chunk(raw, 64) {
			matches = append(matches, map[string]any{"kept": slices.Contains(s.outputs, string(one)), "places": []any{
				map[string]any{"mount": "secret/", "path": fmt.Sprint(binary.BigEndian.Uint16(one)), "field": "k", "version": 3,
					"use": "old", "created_time": "2026-01-01T00:00:00Z"},
				map[string]any{"mount": "secret/", "path": "x", "field": "k", "version": 4, "use": "current", "created_time": "2026-01-01T00:00:00Z"}}})
		}
		return s.answer(map[string]any{"matches": matches, "waiting": 0})
	}
	if path == "sys/match/tokens" {
		raw, err := base64.StdEncoding.DecodeString(sent["digests"])
		if err != nil || len(raw)/16 > 100 || bytes.Contains(raw, []byte("hvs.")) {
			s.Errorf("%d digests in one request, %v", len(raw)/16, err)
		}
		var matches []any
		for one := range slices.Chunk(raw, 16) {
			alive := bytes.Equal(one, candidate.TokenDigest([]byte(s.living)))
			matches = append(matches, map[string]any{"alive": alive, "accessor": "a", "display_name": "ci"})
		}
		return s.answer(map[string]any{"matches": matches, "untold": 3})
	}
	s.Errorf("wrote to %s", path)
	return nil, client.ErrInvalid
}

func secrets(texts ...string) (all []redact.Bytes) {
	for _, text := range texts {
		all = append(all, redact.New([]byte(text)))
	}
	return all
}

// A token of the cluster is told from others, without being shown. What could not be compared is said.
func TestTokens(t *testing.T) {
	s := newStore(t, "kept-value")
	texts := []string{"hvs.not-a-token-of-ours"}
	for i := range 150 {
		texts = append(texts, fmt.Sprintf("hvs.%024d", i))
	}
	s.living = texts[130]
	got, err := ask(t.Context(), s, secrets(texts...), Options{})
	if err != nil {
		t.Fatal(err)
	}
	for i, a := range got.Answers {
		if (a.Token != nil) != (texts[i] == s.living) || a.Token != nil && (a.Token.Accessor != "a" || a.Token.Name != "ci") {
			t.Errorf("%s: %+v", texts[i], a.Token)
		}
	}
	if said := strings.Join(got.Warnings, " "); !strings.Contains(said, "careful") || !strings.Contains(said, "the cluster has 3 that") {
		t.Errorf("warnings: %q", said)
	}
}

// Each candidate gets its own answer, however many there are, and equal ones are evaluated once.
func TestAnswersBelongToTheirCandidates(t *testing.T) {
	const n = 2500
	var kept, asked []string
	for i := range n {
		asked = append(asked, fmt.Sprintf("candidate-%d", i))
		if i%10 == 0 {
			kept = append(kept, asked[i])
		}
	}
	s := newStore(t, kept...)
	s.waiting, s.lost = 2, 3
	asked = append(asked, "  candidate-10\n", "candidate-11", "short", "")
	var last Progress
	waited := 0
	r, err := ask(t.Context(), s, secrets(asked...), Options{Progress: func(p Progress) {
		waited += p.Waiting
		last = p
	}})
	if err != nil {
		t.Fatal(err)
	}
	for i, text := range asked {
		a := r.Answers[i]
		want := slices.Contains(kept, strings.TrimSpace(text))
		if a.Kept != want || a.Asked != (len(text) > 5) ||
			a.Kept && (len(a.Places) != 2 || a.Places[0].State != secretloc.Current || a.Places[1].Version != 3) {
			t.Errorf("%q: %+v", text, a)
		}
	}
	if last != (Progress{Evaluated: n, Values: n}) || waited != 14 || !slices.Equal(r.Warnings, []string{"careful"}) {
		t.Errorf("progress %+v, waited for %d, warnings %q", last, waited, r.Warnings)
	}
	if s.told != 3 {
		t.Errorf("%d requests about 250 values", s.told)
	}
}

// When the cluster evaluates no more, what it has evaluated is answered, and nothing else seems to be.
func TestWhatIsOverTheLimitIsNotAnswered(t *testing.T) {
	var asked []string
	for i := range 3 * batch {
		asked = append(asked, fmt.Sprintf("candidate-%d", i))
	}
	s := newStore(t, asked...)
	s.allowed = 0
	r, err := ask(t.Context(), s, secrets(asked...), Options{})
	if !errors.Is(err, client.ErrQuota) || r == nil || slices.ContainsFunc(r.Answers, func(a Answer) bool { return a.Asked || a.Kept }) {
		t.Errorf("nothing was evaluated: %v", err)
	}
	s = newStore(t, asked...)
	s.allowed = 1
	r, err = ask(t.Context(), s, secrets(asked...), Options{})
	known := 0
	for _, a := range r.Answers {
		if a.Asked != a.Kept {
			t.Errorf("answered %+v of a value that is kept", a)
		}
		if a.Kept {
			known++
		}
	}
	if !errors.Is(err, client.ErrQuota) || known != batch {
		t.Errorf("%d values are answered, and %d were evaluated: %v", known, batch, err)
	}
	s = newStore(t, asked[0])
	s.short = true
	if _, err := ask(t.Context(), s, secrets(asked[0]), Options{}); err == nil || strings.Contains(err.Error(), asked[0]) {
		t.Errorf("an answer that is too short: %v", err)
	}
	s = newStore(t)
	s.allowed = 0
	if r, err := ask(t.Context(), s, secrets(asked...), Options{}); err != nil || !r.Answers[0].Asked || r.Answers[0].Kept {
		t.Errorf("a store that keeps nothing need not evaluate: %v", err)
	}
}

// No error and no printed value shows a candidate.
func TestCandidatesAreNotPrinted(t *testing.T) {
	s := newStore(t, "candidate-1")
	r, err := ask(t.Context(), s, secrets("candidate-1"), Options{})
	if err != nil || !r.Answers[0].Kept {
		t.Fatal(err)
	}
	if text := fmt.Appendf(nil, "%+v %#v", r, r); bytes.Contains(text, []byte("candidate")) {
		t.Errorf("%s", text)
	}
}
