package aws

import (
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	"github.com/conclave-secrets/conclave/internal/testkit/testiam"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

type object = map[string]any

const (
	deployARN = "arn:aws:iam::123456789012:role/deploy"
	readARN   = "arn:aws:iam::aws:policy/read"
	writeARN  = "arn:aws:iam::aws:policy/write"
)

// newAccount returns a mount that is configured for a stand-in, and repeats no request.
func newAccount(t *testing.T) (*testmount.Mount, *testiam.Server) {
	m := testmount.New(t, New())
	s := testiam.New(t, m.Now)
	m.Write("config/root", s.Config()).Warns()
	m.Write("config/root", `{"max_retries": 0}`).OK()
	return m, s
}

// result is a successful response to an action.
func result(action, content string) testfault.Fault {
	return testfault.Body("<" + action + "Response><" + action + "Result>" + content + "</" + action + "Result></" + action + "Response>")
}

func wantList(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}
