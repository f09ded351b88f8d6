package core_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// oracle is an engine whose routes make an external call about the record "subject", and then decide with the record "note".
type oracle struct {
	mu    sync.Mutex
	asked []string                                  // subjects
	reply func(context.Context, *engine.Call) error // runs during the external call; may be nil
}

func (*oracle) Type() string    { return "oracle" }
func (*oracle) Summary() string { return "answers" }

type text struct {
	Text engine.Text `json:"text"`
}

type subject struct{ about string }

func (o *oracle) Routes(map[string]string) ([]engine.Route, error) {
	set := func(name string) func(*engine.Call, *text) (*struct{}, error) {
		return func(c *engine.Call, q *text) (*struct{}, error) {
			return nil, engine.PutJSON(c, engine.Path{name}, q.Text)
		}
	}
	return []engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "subject", Writes: true, Summary: "set the subject"}, set("subject")),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "note", Writes: true, Summary: "set the note"}, set("note")),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "answer", Summary: "ask"}, o.decide),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "answer", Writes: true, Parallel: true, Summary: "ask, and keep the answer"},
			func(c *engine.Call, q *struct{}) (*text, error) {
				out, err := o.decide(c, q)
				if err != nil {
					return nil, err
				}
				return out, engine.PutJSON(c, engine.Path{"answer"}, out)
			}),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "work", Writes: true, Parallel: true, Summary: "work, and keep the result"},
			func(c *engine.Call, _ *struct{}) (*text, error) {
				out, err := engine.Work(c, subject{"work"}, o.answer(c))
				if err != nil {
					return nil, err
				}
				return &text{out}, engine.PutJSON(c, engine.Path{"answer"}, out)
			}),
	}, nil
}

func (o *oracle) decide(c *engine.Call, _ *struct{}) (*text, error) {
	var about, note string
	if _, err := engine.GetJSON(c, engine.Path{"subject"}, &about); err != nil {
		return nil, err
	}
	answer, err := engine.Ask(c, subject{about}, o.answer(c))
	if err != nil {
		return nil, err
	}
	_, err = engine.GetJSON(c, engine.Path{"note"}, &note)
	return &text{answer + " " + engine.Text(note)}, err
}

func (o *oracle) answer(c *engine.Call) func(context.Context, subject) (engine.Text, error) {
	return func(ctx context.Context, q subject) (engine.Text, error) {
		o.mu.Lock()
		o.asked = append(o.asked, q.about)
		reply := o.reply
		o.mu.Unlock()
		if reply != nil {
			if err := reply(ctx, c); err != nil {
				return "", err
			}
		}
		return engine.Text("of " + q.about), nil
	}
}

// once runs f during the first external call.
func (o *oracle) once(f func()) {
	o.reply = func(context.Context, *engine.Call) error {
		o.mu.Lock()
		o.reply = nil
		o.mu.Unlock()
		f()
		return nil
	}
}

func newOracle(t *testing.T) (*coretest.Harness, *oracle) {
	t.Helper()
	b := &oracle{}
	o := coretest.NewWith(t, map[string]engine.Backend{"oracle": b})
	o.Must(o.Root, engine.VerbWrite, "sys/mounts/oracle", `{"type": "oracle"}`)
	o.Must(o.Root, engine.VerbWrite, "oracle/subject", `{"text": "a"}`)
	o.Must(o.Root, engine.VerbWrite, "oracle/note", `{"text": "early"}`)
	return o, b
}

// A decision that uses an external call's result is made on the state after the call. The call is repeated if its subject has
// changed, but not merely because of a conflict.
func TestDecisionsAfterAnswers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		during, before string // written during the call, and just before the commit
		want           string
		asked          []string
	}{
		"nothing changes":                        {"", "", "of a early", []string{"a"}},
		"the note changes meanwhile":             {"note", "", "of a late", []string{"a"}},
		"the subject changes meanwhile":          {"subject", "", "of late early", []string{"a", "late"}},
		"the commit conflicts":                   {"", "note", "of a late", []string{"a"}},
		"the commit conflicts about the subject": {"", "subject", "of late early", []string{"a", "late"}},
		"the note changes, and then the subject": {"note", "subject", "of late late", []string{"a", "late"}},
		"the subject changes, and then the note": {"subject", "note", "of late late", []string{"a", "late"}},
	} {
		for _, verb := range []engine.Verb{engine.VerbWrite, engine.VerbRead} {
			if verb == engine.VerbRead && c.before != "" {
				continue // a read has no commit
			}
			t.Run(name+", "+verb.String(), func(t *testing.T) {
				o, b := newOracle(t)
				change := func(what string) func() {
					return func() { o.Must(o.Root, engine.VerbWrite, "oracle/"+what, `{"text": "late"}`) }
				}
				if c.during != "" {
					b.once(change(c.during))
				}
				if c.before != "" {
					o.Ledger.BeforePropose = change(c.before)
					if c.during != "" { // that commits first
						o.Ledger.BeforePropose = func() { o.Ledger.BeforePropose = change(c.before) }
					}
				}
				got := fmt.Sprintf("%s", o.Must(o.Root, verb, "oracle/answer", "").Data)
				if want := `{"text":"` + c.want + `"}`; got != want || !slices.Equal(b.asked, c.asked) {
					t.Errorf("got %s after questions about %q, want %s after %q", got, b.asked, want, c.asked)
				}
			})
		}
	}
}

// No external call keeps a view open, which would pin old data on disk.
func TestQuestionsKeepNoView(t *testing.T) {
	t.Parallel()
	o, b := newOracle(t)
	const questions = 20
	var under, group sync.WaitGroup
	under.Add(questions)
	b.reply = func(_ context.Context, c *engine.Call) error {
		under.Done()
		under.Wait()                                                        // all are in progress
		o.Must(o.Root, engine.VerbWrite, "oracle/note", `{"text": "late"}`) // the node itself keeps only the newest view
		if !ended(c) {
			t.Error("the handler's view is open while its question is under way")
		}
		return nil
	}
	for i := range questions {
		group.Go(func() {
			path := "oracle/answer"
			if i%2 == 0 {
				path = "oracle/work"
			}
			o.Must(o.Root, engine.VerbWrite, path, "")
		})
	}
	group.Wait()
}

// ended reports whether a call's view is closed. It relies on the store panicking on a read from a closed view.
func ended(c *engine.Call) (closed bool) {
	defer func() { closed = recover() != nil }()
	_, _, err := c.Records(engine.Path{"never"}, "", 1) // a scan, because the key filter answers a lookup without the store
	return err != nil
}

// A call to an external system is audited before it is made; local work need not be.
func TestQuestionsAreOnRecord(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]audit.Type{"oracle/answer": audit.TypeRequest, "oracle/work": audit.TypeResponse} {
		o, b := newOracle(t)
		var last audit.Entry
		b.reply = func(context.Context, *engine.Call) error { last = o.Audit.Last(); return nil }
		o.Must(o.Root, engine.VerbWrite, path, "")
		if last.Type != want {
			t.Errorf("%s: during the question the last record is %v of %s, want %v", path, last.Type, last.Path, want)
		}
	}
}

// Cancelling a request cancels its external call, and nothing is done.
func TestWhoGivesUpEndsTheQuestion(t *testing.T) {
	t.Parallel()
	o, b := newOracle(t)
	ctx, cancel := context.WithCancel(t.Context())
	b.reply = func(ctx context.Context, _ *engine.Call) error {
		cancel()
		<-ctx.Done()
		return ctx.Err()
	}
	before := o.Rows()
	if _, err := o.Pipeline.Serve(ctx, o.Root, core.Request{Verb: engine.VerbWrite, Path: "oracle/answer"}); err == nil {
		t.Error("answered")
	}
	if len(b.asked) != 1 || o.Rows() != before {
		t.Errorf("%d questions, and %d rows, before %d", len(b.asked), o.Rows(), before)
	}
}

// A panic in an external call fails its request, whose outcome is unknown.
func TestPanicInAQuestion(t *testing.T) {
	t.Parallel()
	o, b := newOracle(t)
	b.reply = func(context.Context, *engine.Call) error { panic("s3cret") }
	_, err := o.Send(o.Root, engine.VerbWrite, "oracle/answer", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_INTERNAL)
	coretest.WantText(t, err.Error(), "a panic with a string at core/external_call_test.go", "!s3cret")
	if e, _ := errors.AsType[*core.Error](err); e.Outcome != conclavev1.Outcome_OUTCOME_UNKNOWN {
		t.Errorf("the outcome is %v", e.Outcome)
	}
	b.reply = nil
	o.Must(o.Root, engine.VerbWrite, "oracle/answer", "")
}

// An external system's failure is reported as such, unless the call is no longer needed.
func TestFailedQuestions(t *testing.T) {
	t.Parallel()
	o, b := newOracle(t)
	b.reply = func(context.Context, *engine.Call) error {
		return &engine.OutsideError{System: "the oracle", Why: "it sleeps", Cause: errors.New("hidden")}
	}
	_, err := o.Send(o.Root, engine.VerbWrite, "oracle/answer", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_OUTSIDE)
	if !strings.Contains(err.Error(), "it sleeps") || len(b.asked) != 1 {
		t.Errorf("%v after %d questions", err, len(b.asked))
	}
}

// The retries are bounded if the subject changes during every call.
func TestQuestionsAreBounded(t *testing.T) {
	t.Parallel()
	o, b := newOracle(t)
	n := 0
	b.reply = func(context.Context, *engine.Call) error {
		n++
		o.Must(o.Root, engine.VerbWrite, "oracle/subject", fmt.Sprintf(`{"text": "%d"}`, n))
		return nil
	}
	_, err := o.Send(o.Root, engine.VerbWrite, "oracle/answer", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_CONFLICT)
	if n > 100 {
		t.Errorf("%d questions", n)
	}
}

// A copy of a cluster calls no external system, but may do local work.
func TestCopiesAskNobody(t *testing.T) {
	t.Parallel()
	o, b := newOracle(t)
	o.BecomeCopy()
	_, err := o.Send(o.Root, engine.VerbWrite, "oracle/answer", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_UNSAFE)
	o.Must(o.Root, engine.VerbWrite, "oracle/work", "")
	if !slices.Equal(b.asked, []string{"work"}) {
		t.Errorf("asked about %q", b.asked)
	}
}
