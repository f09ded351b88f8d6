// Package match asks a cluster which values found elsewhere, such as in source code, are stored secrets. The cluster does not
// learn the values, and the caller does not learn the secrets. DESIGN.md has the protocol.
//
// The package neither finds values nor remediates leaks. Start at Ask.
package match

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	//lint:ignore SA1019 released scanners match secrets with this function
	"github.com/cloudflare/circl/oprf"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/secret/candidate"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
)

// Options configures Ask. The zero value is valid.
type Options struct {
	// Progress is called periodically, never concurrently.
	Progress func(Progress)
}

// Progress reports the progress of Ask.
type Progress struct {
	Evaluated, Values int // equal values count once
	// Waiting is how many secrets the node has yet to index. The first caller after an unseal waits for that.
	Waiting int
}

// A Result has an Answer for each candidate, in order.
type Result struct {
	Answers  []Answer
	Warnings []string // from the cluster, to show to the user
}

// An Answer is the result for one candidate.
type Answer struct {
	// Asked is false if the candidate is too short, too long or too common to match, or if an error prevented the comparison.
	Asked bool
	Kept  bool // the value is stored in the cluster
	// Name identifies the value for all callers of this cluster. A guess cannot be tested against it offline. It is empty if the
	// cluster has no secrets.
	Name string
	// Places are the value's locations that the caller may read or list. It can be empty although the value is stored.
	Places []secretloc.Place
	Token  *Token // set if the value is a valid token of the cluster
}

const (
	// batch is the number of values per evaluate request, and tellAtOnce the number per tell request.
	batch      = 1024
	tellAtOnce = 100
	prefixSize = 8
	outputSize = 64
)

var suite = oprf.SuiteRistretto255

// Ask matches candidates against the cluster's secrets. The token of c needs update on sys/match/evaluate and sys/match/tell, and
// read on sys/match/index. On an error, the result has the answers obtained so far. client.ErrQuota means that the caller has
// exceeded its hourly limit.
func Ask(ctx context.Context, c *client.Client, candidates []redact.Bytes, o Options) (*Result, error) {
	return ask(ctx, c.Paths, candidates, o)
}

// paths is the part of client.Paths that the protocol needs.
type paths interface {
	Read(ctx context.Context, path string, o client.PathOptions) (*client.Answer, error)
	Write(ctx context.Context, path string, body any, o client.PathOptions) (*client.Answer, error)
}

// A query is one value to match.
type query struct {
	form   []byte
	output []byte // nil until evaluated
	digest []byte // its token digest; nil if it is not a token
	answer Answer
}

func ask(ctx context.Context, to paths, candidates []redact.Bytes, o Options) (*Result, error) {
	of := make([]*query, len(candidates)) // nil for a candidate that is not compared
	byForm := map[string]*query{}
	var all []*query
	for i, one := range candidates {
		form, ok := candidate.Of(one.Expose())
		if !ok {
			continue
		}
		q := byForm[string(form)]
		if q == nil {
			q = &query{form: form}
			byForm[string(form)], all = q, append(all, q)
		}
		of[i] = q
	}
	out := &Result{Answers: make([]Answer, len(candidates))}
	if len(all) == 0 {
		return out, nil
	}
	a := &session{paths: to, report: o.Progress, progress: Progress{Values: len(all)}}
	err := errors.Join(a.compare(ctx, all), a.askTokens(ctx, all))
	out.Warnings = a.warnings
	for i, q := range of {
		if q != nil {
			out.Answers[i] = q.answer
			out.Answers[i].Name = publicName(q.output)
		}
	}
	if err != nil {
		return out, fmt.Errorf("comparing values with the secrets of the cluster: %w", err)
	}
	return out, nil
}

// publicName derives a one-way name from an output. The output itself must stay private, because it allows a tell request.
func publicName(output []byte) string {
	if output == nil {
		return ""
	}
	sum := sha256.Sum256(append([]byte("name of a value\x00"), output...))
	return hex.EncodeToString(sum[:16])
}

// session is the state of one call of Ask.
type session struct {
	paths
	warnings []string

	mu       sync.Mutex // guards progress, and calls of report
	report   func(Progress)
	progress Progress
}

func (a *session) note(change func(*Progress)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.progress)
	if a.report != nil {
		a.report(a.progress)
	}
}

// compare matches all values. After an error it continues with those already evaluated.
func (a *session) compare(ctx context.Context, all []*query) error {
	index, err := a.index(ctx)
	if err != nil {
		return err
	}
	if len(index) == 0 {
		for _, q := range all {
			q.answer.Asked = true
		}
		return nil
	}
	failure := a.evaluate(ctx, all)
	var matching []*query
	for _, q := range all {
		if q.output == nil {
			continue
		}
		if _, found := slices.BinarySearch(index, binary.BigEndian.Uint64(q.output)); found {
			matching = append(matching, q)
		} else {
			q.answer.Asked = true
		}
	}
	for some := range slices.Chunk(matching, tellAtOnce) {
		if err := a.tell(ctx, some); err != nil {
			return errors.Join(failure, err)
		}
	}
	return failure
}

// index fetches the output prefixes of all secrets.
func (a *session) index(ctx context.Context) ([]uint64, error) {
	for {
		var got struct {
			Prefixes []byte
			Waiting  int
		}
		answer, err := a.Read(ctx, "sys/match/index", client.PathOptions{})
		if err == nil {
			err = answer.Decode(&got)
		}
		if err != nil {
			return nil, err
		}
		a.note(func(p *Progress) { p.Waiting = got.Waiting })
		if got.Waiting > 0 {
			continue
		}
		a.warnings = answer.Warnings
		index := make([]uint64, 0, len(got.Prefixes)/prefixSize)
		for i := 0; i+prefixSize <= len(got.Prefixes); i += prefixSize {
			index = append(index, binary.BigEndian.Uint64(got.Prefixes[i:]))
		}
		return index, nil
	}
}

// evaluate obtains the outputs of all values. It blinds one batch while the node evaluates another.
func (a *session) evaluate(ctx context.Context, all []*query) error {
	batches := slices.Collect(slices.Chunk(all, batch))
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var group sync.WaitGroup
	for range min(len(batches), runtime.GOMAXPROCS(0)+1) {
		group.Go(func() {
			for i := next.Add(1); i <= int64(len(batches)) && ctx.Err() == nil; i = next.Add(1) {
				if err := a.evaluateSome(ctx, batches[i-1]); err != nil {
					cancel(err)
					return
				}
			}
		})
	}
	group.Wait()
	return context.Cause(ctx)
}

func (a *session) evaluateSome(ctx context.Context, some []*query) error {
	inputs := make([][]byte, len(some))
	for i, q := range some {
		inputs[i] = q.form
	}
	state, request, err := oprf.NewClient(suite).Blind(inputs)
	if err != nil {
		return fmt.Errorf("blinding values: %w", err)
	}
	var blinded []byte
	for _, element := range request.Elements {
		raw, err := element.MarshalBinaryCompress()
		if err != nil {
			return fmt.Errorf("blinding values: %w", err)
		}
		blinded = append(blinded, raw...)
	}
	var got struct{ Evaluated []byte }
	if err := a.write(ctx, "sys/match/evaluate", "blinded", blinded, &got); err != nil {
		return err
	}
	if len(got.Evaluated) != len(blinded) {
		return errors.New("the node returned the wrong number of evaluated values")
	}
	size := len(blinded) / len(some)
	evaluation := &oprf.Evaluation{}
	for raw := range slices.Chunk(got.Evaluated, size) {
		element := suite.Group().NewElement()
		if err := element.UnmarshalBinary(raw); err != nil {
			return fmt.Errorf("decoding the node's evaluation: %w", err)
		}
		evaluation.Elements = append(evaluation.Elements, element)
	}
	outputs, err := oprf.NewClient(suite).Finalize(state, evaluation)
	if err != nil {
		return fmt.Errorf("decoding the node's evaluation: %w", err)
	}
	for i, q := range some {
		q.output = outputs[i]
	}
	a.note(func(p *Progress) { p.Evaluated += len(some) })
	return nil
}

// maxAttempts limits the attempts of a request whose outcome is unknown after a node failure.
const maxAttempts = 5

// write sends one field and decodes the response into got. It uses no idempotency key: these requests are safe to repeat, and the
// cluster would store each response under the key.
func (a *session) write(ctx context.Context, path, field string, value []byte, got any) error {
	body := map[string]string{field: base64.StdEncoding.EncodeToString(value)}
	for attempt := 1; ; attempt++ {
		answer, err := a.Write(ctx, path, body, client.PathOptions{NoIdempotencyKey: true})
		if err == nil {
			return answer.Decode(got)
		}
		if attempt == maxAttempts || !errors.Is(err, client.ErrUnknownOutcome) || ctx.Err() != nil {
			return err
		}
	}
}

// tell requests the locations of values that are in the index.
func (a *session) tell(ctx context.Context, some []*query) error {
	outputs := make([]byte, 0, len(some)*outputSize)
	for _, q := range some {
		outputs = append(outputs, q.output...)
	}
	for {
		var got struct {
			Matches []struct {
				Kept   bool
				Places []secretloc.Place
			}
			Waiting int
		}
		if err := a.write(ctx, "sys/match/tell", "outputs", outputs, &got); err != nil {
			return err
		}
		a.note(func(p *Progress) { p.Waiting = got.Waiting })
		if got.Waiting > 0 { // a different node responded, and must build its index first
			continue
		}
		if len(got.Matches) != len(some) {
			return errors.New("the node returned the wrong number of results")
		}
		for i, q := range some {
			q.answer = Answer{Asked: true, Kept: got.Matches[i].Kept, Places: got.Matches[i].Places}
			slices.SortStableFunc(q.answer.Places, func(a, b secretloc.Place) int { return secretloc.Compare(b.State, a.State) })
		}
		return nil
	}
}
