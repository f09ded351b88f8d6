package exit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
)

// Each kind of error has its documented exit code.
func TestExitCodes(t *testing.T) {
	for reason, want := range map[client.Reason]int{
		client.ReasonInvalid: 1, client.ReasonTooLarge: 1, client.ReasonShareWrong: 1,
		client.ReasonInternal: 2, client.ReasonUnavailable: 2, client.ReasonEnded: 2, client.ReasonOverloaded: 2,
		client.ReasonQuota: 2, client.ReasonDiskFull: 2,
		client.ReasonDenied: 3, client.ReasonUnauthenticated: 3,
		client.ReasonNotFound: 4, client.ReasonVersionDeleted: 4, client.ReasonLeaseExpired: 4,
		client.ReasonCASMismatch: 5, client.ReasonAlreadyInitialized: 5, client.ReasonUnsafe: 5,
		client.ReasonSealed: 6, client.ReasonNotInitialized: 6, client.ReasonNoLeader: 6,
	} {
		err := fmt.Errorf("wrapped: %w", &client.Error{Reason: reason, Outcome: client.OutcomeNotDone})
		if got := Code(err); got != want {
			t.Errorf("%s: exit code %d, want %d", reason, got, want)
		}
	}
	// An unknown outcome is reported as neither a conflict nor a denial, whatever the last error was.
	if got := Code(&client.Error{Reason: client.ReasonDenied, Outcome: client.OutcomeUnknown}); got != Server {
		t.Errorf("unknown outcome: exit code %d, want %d", got, Server)
	}
	if got := Code(errors.Join(With(42), nil)); got != 42 {
		t.Errorf("passed on: exit code %d, want 42", got)
	}
}

// An unknown outcome is reported with the idempotency key that resolves it.
func TestUnknownOutcomeIsToldWithItsKey(t *testing.T) {
	err := &client.Error{Activity: "putting secret", Message: "time ran out", Outcome: client.OutcomeUnknown, IdempotencyKey: "abc"}
	var asText, asJSON bytes.Buffer
	Report(&asText, err, false)
	Report(&asJSON, err, true)
	if !strings.Contains(asText.String(), "outcome is unknown") {
		t.Errorf("text: %s", asText.String())
	}
	var got struct{ Error map[string]any }
	if err := json.Unmarshal(asJSON.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	if got.Error["outcome"] != "unknown" || got.Error["idempotency_key"] != "abc" {
		t.Errorf("JSON: %v", got.Error)
	}
}

// A temporary error is reported with the time to wait.
func TestWaitIsTold(t *testing.T) {
	err := &client.Error{Message: "quota exceeded", Reason: client.ReasonQuota, RetryAfter: 1500 * time.Millisecond}
	for asJSON, want := range map[bool]string{false: "retry after: 1.5s\n", true: `"retry_after":"1.5s"`} {
		var told bytes.Buffer
		Report(&told, err, asJSON)
		if !strings.Contains(told.String(), want) {
			t.Errorf("got %s, want %s", told.String(), want)
		}
	}
}
