package authtest

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

// StartOfTime is the log time of a new mount.
var StartOfTime = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// mountID is the id of the mount in the store.
const mountID = "mount"

// A Request is one call, as a transport would pass it on.
type Request struct {
	Verb engine.Verb
	Path string
	Body string // a JSON object; "": none
	// Address of the caller; zero: 192.0.2.1.
	Address netip.Addr
	// Certificates are those of the caller's handshake.
	Certificates []*x509.Certificate
}

// Write makes a request to write.
func Write(path, body string) Request { return Request{Verb: engine.VerbWrite, Path: path, Body: body} }

// WriteFields is Write for a body that is not JSON yet.
func WriteFields(path string, fields map[string]any) Request {
	body, err := json.Marshal(fields)
	if err != nil {
		panic(err)
	}
	return Write(path, string(body))
}

// Read makes a request to read.
func Read(path string) Request { return Request{Verb: engine.VerbRead, Path: path} }

// List makes a request to list.
func List(path string) Request { return Request{Verb: engine.VerbList, Path: path} }

// Delete makes a request to delete.
func Delete(path string) Request { return Request{Verb: engine.VerbDelete, Path: path} }

// A Mount is a backend mounted over the reference store. It is safe for concurrent use.
type Mount struct {
	Store  *enginetest.Store
	Info   engine.Mount
	Routes *engine.Routes
}

// NewMount mounts a backend with options at auth/TYPE/.
func NewMount(t testing.TB, b engine.Backend, options map[string]string) *Mount {
	t.Helper()
	routes, err := b.Routes(options)
	if err != nil {
		t.Fatal(err)
	}
	return &Mount{
		Store: enginetest.NewStore(StartOfTime), Routes: engine.CompileRoutes(routes),
		Info: engine.Mount{ID: mountID, Path: "auth/" + b.Type() + "/", Accessor: "auth_" + b.Type(), Type: b.Type(),
			Options: options, DefaultTTL: time.Hour, MaxTTL: 24 * time.Hour},
	}
}

// Fork returns a mount over another store with the same contents.
func (m *Mount) Fork() *Mount {
	fork := *m
	fork.Store = m.Store.Fork()
	return &fork
}

// Dice returns a deterministic random source for the seed.
func Dice(seed byte) io.Reader { return rand.NewChaCha8([32]byte{seed}) }

// ErrNoRoute says that the mount has no such path, or not for this verb.
var ErrNoRoute = errors.New("no such route")

// Bound is a request that was matched to its route.
type Bound struct {
	Match   engine.Match
	In      any
	Answers *engine.Answers // results of the external calls of earlier runs
	req     Request
}

// Bind finds the route of a request and decodes its body.
func (m *Mount) Bind(r Request) (*Bound, error) {
	match, _ := m.Routes.Find(r.Verb, r.Path)
	if match.Route == nil {
		return nil, ErrNoRoute
	}
	var in engine.Input
	if r.Body != "" {
		if err := json.Unmarshal([]byte(r.Body), &in.Body); err != nil {
			return nil, fmt.Errorf("reading a body: %w", err)
		}
	}
	bound, err := match.Bind(in)
	if err != nil {
		return nil, err
	}
	return &Bound{match, bound, &engine.Answers{}, r}, nil
}

// Run runs a request on tx until its handler makes no further external call.
func (m *Mount) Run(ctx context.Context, tx engine.Tx, dice io.Reader, b *Bound) (engine.Answer, error) {
	for {
		answer, asked, err := m.run(ctx, tx, dice, b)
		if !asked {
			return answer, err
		}
	}
}

// run runs a request once. If the handler needs an external call, run makes it and returns asked, and the request must run again.
func (m *Mount) run(ctx context.Context, tx engine.Tx, dice io.Reader, b *Bound) (answer engine.Answer, asked bool, err error) {
	address := b.req.Address
	if !address.IsValid() {
		address = netip.AddrFrom4([4]byte{192, 0, 2, 1})
	}
	call := &engine.Call{Tx: tx, Context: ctx, Mount: m.Info, Rand: dice, Caller: engine.Caller{Address: address, Certificates: b.req.Certificates},
		Answers: b.Answers}
	answer, err = b.Match.Serve(call, b.In)
	var question *engine.Question
	if !errors.As(err, &question) {
		return answer, false, err
	}
	failure := question.Put(ctx)
	if ctx.Err() != nil {
		return engine.Answer{}, false, failure
	}
	return engine.Answer{}, true, nil // the handler gets the error
}

// Do serves a request as core does: it retries until the request commits or is rejected. It also commits what a rejection stages.
func (m *Mount) Do(r Request, dice io.Reader) (engine.Answer, error) {
	// The context ends with the request.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	answers := &engine.Answers{}
	for {
		b, err := m.Bind(r)
		if err != nil {
			return engine.Answer{}, err
		}
		b.Answers = answers
		tx := m.Store.Begin(mountID)
		answer, asked, err := m.run(ctx, tx, dice, b)
		if err != nil {
			return engine.Answer{}, err
		}
		if asked {
			continue // on a newer view
		}
		switch err := tx.Commit(); {
		case errors.Is(err, enginetest.ErrConflict):
			continue
		case err != nil:
			return engine.Answer{}, err
		case answer.Refusal != nil:
			return engine.Answer{}, answer.Refusal
		case answer.Again:
			continue
		}
		return answer, nil
	}
}

// Must serves requests, which have to succeed, and returns the last response.
func (m *Mount) Must(t testing.TB, dice io.Reader, requests ...Request) (last engine.Answer) {
	t.Helper()
	for _, r := range requests {
		var err error
		if last, err = m.Do(r, dice); err != nil {
			t.Fatalf("%v %s: %v", r.Verb, r.Path, err)
		}
	}
	return last
}

// Standing returns the login that a renewal of l's token would get now.
func (m *Mount) Standing(t testing.TB, r engine.Renewer, l *engine.Login) (*engine.Login, error) {
	for answers := new(engine.Answers); ; {
		tx := m.Store.Begin(mountID)
		now, err := r.Standing(&engine.Call{Tx: tx, Context: t.Context(), Mount: m.Info, Rand: Dice(2), Answers: answers},
			engine.Bearer{Alias: l.Alias, Metadata: l.Metadata, Since: tx.Now(), Policies: l.Token.Policies, Renewal: true})
		var question *engine.Question
		if !errors.As(err, &question) {
			return now, err
		}
		_ = question.Put(t.Context()) // the method gets the error
	}
}

// Data returns the data of a response, decoded from JSON.
func Data(t testing.TB, a engine.Answer) map[string]any {
	t.Helper()
	if a.Data == nil {
		return nil
	}
	p, err := json.Marshal(a.Data)
	if err != nil {
		t.Fatal(err)
	}
	var out map[string]any
	if err := json.Unmarshal(p, &out); err != nil {
		t.Fatal(err)
	}
	return out
}
