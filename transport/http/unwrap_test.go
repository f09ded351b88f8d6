package http

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// wrapper is a cluster of one node, with the wrapping token "w".
type wrapper struct{ recorder }

func (*wrapper) Serve(_ context.Context, c core.Caller, q core.Request) (*core.Reply, error) {
	if q.Path == "sys/wrapping/unwrap" && string(c.Token.Expose()) != "w" {
		return nil, &core.Error{Reason: conclavev1.Reason_REASON_INVALID}
	}
	return &core.Reply{Data: map[string]string{"from": q.Path}}, nil
}

func (*wrapper) TransferLeadership(context.Context, core.Caller, string) (string, error) {
	return "", &core.Error{Reason: conclavev1.Reason_REASON_UNSAFE, Cause: fault.ErrOnlyNode}
}

func TestReadingCubbyholeResponseUnwraps(t *testing.T) {
	for token, want := range map[string]string{
		"w": `\"data\":{\"from\":\"sys/wrapping/unwrap\"}`, "other": `"data":{"from":"cubbyhole/response"}`,
	} {
		r, w := newRequest(http.MethodGet, "/v1/cubbyhole/response", "", "X-Vault-Token", token)
		newHandler(&wrapper{}).ServeHTTP(w, r)
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: got %d %s", token, w.Code, w.Body)
		}
	}
}

func TestASingleNodeStepsDown(t *testing.T) {
	r, w := newRequest(http.MethodPut, "/v1/sys/step-down", "", "X-Vault-Token", "t")
	newHandler(&wrapper{}).ServeHTTP(w, r)
	if w.Code != http.StatusNoContent {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}

func TestTheBuildDateIsADate(t *testing.T) {
	var status struct {
		Date time.Time `json:"build_date"`
	}
	w := send(&recorder{status: &conclavev1.GetStatusResponse{}}, http.MethodGet, "/v1/sys/seal-status", "")
	if err := json.Unmarshal(w.Body.Bytes(), &status); err != nil || status.Date.IsZero() {
		t.Errorf("%v: %s", err, w.Body)
	}
}
