package coretest

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"

	//lint:ignore SA1019 released scanners match secrets with this function
	"github.com/cloudflare/circl/oprf"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/seal"
)

// Scanner is the client side of the match protocol. It records all traffic.
type Scanner struct {
	*Harness
	Caller  core.Caller
	Traffic bytes.Buffer
}

const ScanPolicy = `path "sys/match/*" { capabilities = ["read", "update"] } `

func (o *Harness) NewScanner(rules string) *Scanner {
	o.T.Helper()
	return &Scanner{Harness: o, Caller: o.CallerWith("scanner", ScanPolicy+rules)}
}

// Call sends a request and decodes the response data.
func (s *Scanner) Call(verb engine.Verb, path, body string, into any) error {
	s.T.Helper()
	r, err := s.Send(s.Caller, verb, path, body)
	if err != nil {
		return err
	}
	raw := r.Data.(json.RawMessage)
	fmt.Fprintln(&s.Traffic, body, string(raw))
	return json.Unmarshal(raw, into)
}

// Evaluate returns the OPRF outputs of values.
func (s *Scanner) Evaluate(values ...string) (outputs [][]byte, err error) {
	s.T.Helper()
	var inputs [][]byte
	for _, v := range values {
		inputs = append(inputs, []byte(v))
	}
	c, group := oprf.NewClient(oprf.SuiteRistretto255), oprf.SuiteRistretto255.Group()
	state, request, err := c.Blind(inputs)
	if err != nil {
		s.T.Fatal(err)
	}
	var blinded []byte
	for _, e := range request.Elements {
		raw, err := e.MarshalBinaryCompress()
		if err != nil {
			s.T.Fatal(err)
		}
		blinded = append(blinded, raw...)
	}
	var got struct{ Evaluated []byte }
	if err := s.Call(engine.VerbWrite, "sys/match/evaluate", `{"blinded": "`+base64.StdEncoding.EncodeToString(blinded)+`"}`, &got); err != nil {
		return nil, err
	}
	evaluation := &oprf.Evaluation{}
	for raw := range slices.Chunk(got.Evaluated, seal.BlindedSize) {
		e := group.NewElement()
		if err := e.UnmarshalBinary(raw); err != nil {
			s.T.Fatal(err)
		}
		evaluation.Elements = append(evaluation.Elements, e)
	}
	outputs, err = c.Finalize(state, evaluation)
	if err != nil {
		s.T.Fatal(err)
	}
	return outputs, nil
}

// Prefixes returns the prefixes of the stored values.
func (s *Scanner) Prefixes() (prefixes []string) {
	s.T.Helper()
	var got struct {
		Prefixes       []byte
		Count, Waiting int
	}
	if err := s.Call(engine.VerbRead, "sys/match/index", "", &got); err != nil {
		s.T.Fatal(err)
	}
	for p := range slices.Chunk(got.Prefixes, 8) {
		prefixes = append(prefixes, string(p))
	}
	if len(prefixes) != got.Count || got.Waiting != 0 || !slices.IsSorted(prefixes) {
		s.T.Errorf("%d prefixes, count %d, waiting %d", len(prefixes), got.Count, got.Waiting)
	}
	return prefixes
}

// Find returns "" if the value is not stored, and otherwise "kept" and its locations.
func (s *Scanner) Find(value string) string {
	s.T.Helper()
	outputs, err := s.Evaluate(value)
	if err != nil {
		s.T.Fatal(err)
	}
	indexed := slices.Contains(s.Prefixes(), string(outputs[0][:8]))
	var got struct {
		Matches []struct {
			Kept   bool
			Places []struct {
				Mount, Path, Field, Use string
				Version                 int
				Until                   string `json:"valid_until"`
				Rotate                  string
				Read                    string
			}
		}
	}
	if err := s.Call(engine.VerbWrite, "sys/match/tell", `{"outputs": "`+base64.StdEncoding.EncodeToString(outputs[0])+`"}`, &got); err != nil {
		s.T.Fatal(err)
	}
	m := got.Matches[0]
	if m.Kept != indexed {
		s.T.Errorf("%s is in the index: %v; the node tells of it: %v", value, indexed, m.Kept)
	}
	if !m.Kept {
		return ""
	}
	told := "kept"
	for _, p := range m.Places {
		told += fmt.Sprintf(" %s%s#%s@%d:%s", p.Mount, p.Path, p.Field, p.Version, p.Use)
		if p.Until != "" {
			told += " until " + p.Until
		}
		if p.Read == "" {
			told += " hidden"
		}
		if p.Rotate != "" {
			told += ", replaced by " + p.Rotate
		}
	}
	return told
}
