package peer

import (
	"context"
	"errors"
	"slices"
	"testing"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
)

const someParent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

// ordering answers each batch with its length as the index.
type ordering struct{ cluster.Handler }

func (ordering) HandlePropose(_ context.Context, batches []cluster.RawBatch) (replies []cluster.Reply, _ error) {
	for _, b := range batches {
		replies = append(replies, cluster.Reply{Code: cluster.ReplyDone, Result: fsm.Result{Index: uint64(len(b))}})
	}
	return replies, nil
}

// Only a batch with a well-formed parent gets a span, which has the batch's own index.
func TestSpansOfAGroup(t *testing.T) {
	ended, tracer := tracetest.NewSpanRecorder(), &span.Tracer{}
	tracer.Use(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(ended)))
	batches := []cluster.RawBatch{[]byte("a"), []byte("bb"), []byte("ccc")}
	replies, err := proposeTraced(t.Context(), ordering{}, tracer, withParents(batches, []string{"", someParent, "noise"}))
	got := ended.Ended()
	if err != nil || len(replies) != 3 || len(got) != 1 {
		t.Fatalf("got %v, %v and %d spans", replies, err, len(got))
	}
	if s := got[0]; s.Parent().SpanID().String() != "b7ad6b7169203331" || s.Attributes()[0].Value.AsInt64() != 2 {
		t.Errorf("the span has the parent %v and the attributes %v", s.Parent().SpanID(), s.Attributes())
	}
	for _, request := range [][]cluster.RawBatch{nil, batches, withParents(batches, make([]string, maxParents+1))} {
		if _, err := proposeTraced(t.Context(), ordering{}, tracer, request); !errors.Is(err, errRequest) {
			t.Errorf("a request of %d elements: %v", len(request), err)
		}
	}
}

// A leader of an earlier release gets the group again without parents, unless it may have executed it. A group without parents
// uses the plain method.
func TestEarlierLeaderGetsNoParents(t *testing.T) {
	traced := span.WithParents(t.Context(), []string{someParent})
	for name, c := range map[string]struct {
		ctx    context.Context
		answer error // to methodProposeTraced
		want   []byte
	}{
		"not traced": {t.Context(), nil, []byte{methodPropose}},
		"today's":    {traced, nil, []byte{methodProposeTraced}},
		"earlier":    {traced, remoteError("n1", frame{kind: statusOf(errMethod)}), []byte{methodProposeTraced, methodPropose}},
		"no answer":  {traced, errGone, []byte{methodProposeTraced}},
	} {
		var asked []byte
		_, err := propose(c.ctx, []cluster.RawBatch{[]byte("a")}, func(method byte, request []cluster.RawBatch) ([]cluster.Reply, error) {
			asked = append(asked, method)
			if method == methodProposeTraced {
				return nil, c.answer
			}
			if len(request) != 1 {
				t.Errorf("%s: the plain request has %d elements", name, len(request))
			}
			return nil, nil
		})
		if !slices.Equal(asked, c.want) || (err != nil) != (name == "no answer") {
			t.Errorf("%s: asked with the methods %v, want %v: %v", name, asked, c.want, err)
		}
	}
}
