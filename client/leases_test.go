package client_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/conclave-secrets/conclave/client"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// fakeLeases is the lease service of a fakeNode.
type fakeLeases struct {
	conclavev1.UnimplementedLeasesServer
	f *fakeNode
}

func (l fakeLeases) Revoke(ctx context.Context, _ *conclavev1.RevokeLeaseRequest) (*conclavev1.RevokeLeaseResponse, error) {
	return &conclavev1.RevokeLeaseResponse{Index: 20}, l.f.next(ctx)
}

func (l fakeLeases) Remaining(_ context.Context, r *conclavev1.RemainingLeasesRequest) (*conclavev1.RemainingLeasesResponse, error) {
	l.f.mu.Lock()
	defer l.f.mu.Unlock()
	l.f.looks = append(l.f.looks, string(r.GetCursor()))
	next := l.f.left[0]
	l.f.left = l.f.left[1:]
	return next, nil
}

// A program may revoke its own leases without a policy for that. There is no second request unless the first was denied for lack
// of that policy.
func TestRevokingWhatIsMine(t *testing.T) {
	notFound := refusal(codes.NotFound, "no such lease",
		&conclavev1.ErrorDetail{Reason: conclavev1.Reason_REASON_NOT_FOUND, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE})
	for name, c := range map[string]struct {
		script []reply
		own    int // requests for one's own leases
		index  uint64
		want   error
	}{
		"with a policy":                    {nil, 0, 20, nil},
		"its own lease":                    {[]reply{denied}, 1, 10, nil},
		"somebody else's":                  {[]reply{denied, notFound}, 1, 0, client.ErrDenied},
		"no lease":                         {[]reply{notFound}, 0, 0, client.ErrNotFound},
		"denied after an answer was lost":  {[]reply{unknown, denied}, 0, 0, client.ErrUnknownOutcome},
		"denied after the node was sealed": {[]reply{sealed}, 0, 0, client.ErrSealed},
	} {
		s := newScene(t, nil, c.script)
		index, err := s.Leases.Revoke(t.Context(), "database/creds/app/x", client.WriteOptions{})
		if index != c.index || !errors.Is(err, c.want) || len(s.nodes[0].calls) != c.own {
			t.Errorf("%s: index %d, %v, %d further requests; want %d, %v, %d", name, index, err, len(s.nodes[0].calls), c.index, c.want, c.own)
		}
		for _, sent := range s.nodes[0].calls {
			if sent.Path != "sys/leases/revoke-own" || string(sent.Body) != `{"lease_id":"database/creds/app/x","sync":false}` {
				t.Errorf("%s: sent %s to %s", name, sent.Body, sent.Path)
			}
		}
	}
}

// A node of an earlier release neither waits nor warns, so a response without a warning does not prove that the credential is gone.
func TestRevokeSyncOfAnOwnLeaseNeedsAConfirmation(t *testing.T) {
	s := newScene(t, nil, []reply{denied})
	got, err := s.Leases.RevokeSync(t.Context(), "database/creds/app/x", client.WriteOptions{})
	if err != nil || got.Removed {
		t.Errorf("got %+v and %v, want a revocation that is not confirmed", got, err)
	}
	if sent := string(s.nodes[0].calls[0].Body); sent != `{"lease_id":"database/creds/app/x","sync":true}` {
		t.Errorf("sent %s", sent)
	}
}

// Leases that were granted later are skipped page by page. The first page with a remaining lease decides.
func TestLeasesThatAreLeft(t *testing.T) {
	page := func(ending, waiting uint64, cursor string) *conclavev1.RemainingLeasesResponse {
		return &conclavev1.RemainingLeasesResponse{Ending: ending, Waiting: waiting, More: cursor != "", Cursor: []byte(cursor)}
	}
	for name, c := range map[string]struct {
		pages []*conclavev1.RemainingLeasesResponse
		looks string
		want  client.LeasesLeft
	}{
		"nothing":             {[]*conclavev1.RemainingLeasesResponse{page(0, 0, "")}, "", client.LeasesLeft{}},
		"nothing, but later":  {[]*conclavev1.RemainingLeasesResponse{page(0, 0, "a"), page(0, 0, "b"), page(0, 0, "")}, " a b", client.LeasesLeft{}},
		"one that is ending":  {[]*conclavev1.RemainingLeasesResponse{page(0, 0, "a"), page(1, 0, "b")}, " a", client.LeasesLeft{Ending: 1, More: true}},
		"one that is waiting": {[]*conclavev1.RemainingLeasesResponse{page(0, 1, "a")}, "", client.LeasesLeft{Waiting: 1, More: true}},
		"the last ones":       {[]*conclavev1.RemainingLeasesResponse{page(0, 0, "a"), page(2, 3, "")}, " a", client.LeasesLeft{Ending: 2, Waiting: 3}},
	} {
		s := newScene(t, nil, nil)
		s.nodes[0].left = slices.Clone(c.pages)
		left, err := s.Leases.Remaining(t.Context(), "database/", 9)
		if looks := strings.Join(s.nodes[0].looks, " "); err != nil || left != c.want || looks != c.looks || left.None() != (c.want == client.LeasesLeft{}) {
			t.Errorf("%s: %+v, %v, looked from %q; want %+v from %q", name, left, err, looks, c.want, c.looks)
		}
	}
}
