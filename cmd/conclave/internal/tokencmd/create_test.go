package tokencmd

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A tokenStore is a node that reports a feature level and the caller's token, and records the request that creates a token.
type tokenStore struct {
	conclavev1.UnimplementedPathsServer
	conclavev1.UnimplementedStatusServer
	level   uint64
	caller  string // the response to a lookup
	created chan string
}

func (s *tokenStore) Get(context.Context, *conclavev1.GetStatusRequest) (*conclavev1.GetStatusResponse, error) {
	return &conclavev1.GetStatusResponse{FeatureLevel: s.level}, nil
}

func (s *tokenStore) CallOnce(_ context.Context, r *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	if r.Verb == conclavev1.Verb_VERB_READ {
		return &conclavev1.CallPathResponse{Data: []byte(s.caller)}, nil
	}
	s.created <- r.Path + " " + string(r.Body)
	return &conclavev1.CallPathResponse{}, nil
}

// create runs "token create", and returns the request that created a token, if any, and the warnings.
func (s *tokenStore) create(t *testing.T, flags string) (request, warnings string, err error) {
	s.created = make(chan string, 1)
	inv, _, said := clitest.Reach(t, func(g *grpc.Server) {
		conclavev1.RegisterPathsServer(g, s)
		conclavev1.RegisterStatusServer(g, s)
	})
	inv.Format = show.FormatTable
	cmd := tokenCreate(inv)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(append([]string{}, strings.Fields(flags)...))
	err = cmd.Execute()
	close(s.created)
	return <-s.created, said.String(), err
}

// A token creation request has exactly the given options.
func TestTokenRequests(t *testing.T) {
	for flags, want := range map[string]string{
		"":                                       `auth/token/create {"no_default_policy":false,"renewable":true}`,
		"--policy a":                             `auth/token/create {"no_default_policy":false,"no_identity_policies":true,"policies":["a"],"renewable":true}`,
		"--policy a --inherit-identity-policies": `auth/token/create {"no_default_policy":false,"policies":["a"],"renewable":true}`,
		"--orphan --policy a --ttl 1h --use-limit 3 --metadata k=v=w --not-renewable": `auth/token/create-orphan ` +
			`{"meta":{"k":"v=w"},"no_default_policy":false,"num_uses":3,"policies":["a"],"renewable":false,"ttl":"1h0m0s"}`,
		"--role r --type batch --display-name d --period 1s --explicit-max-ttl 1m": `auth/token/create/r ` +
			`{"display_name":"d","explicit_max_ttl":"1m0s","no_default_policy":false,"no_identity_policies":true,"no_parent":false,` +
			`"period":"1s","renewable":true,"type":"batch"}`,
	} {
		got, _, err := (&tokenStore{level: levels.ScopedTokens}).create(t, flags)
		if err != nil || got != want {
			t.Errorf("%s: %v\n got %s\nwant %s", flags, err, got, want)
		}
	}
	for _, flags := range []string{"--ttl -1s", "--metadata k", "--metadata =v", "--metadata k=1 --metadata k=2", "--orphan --inherit-identity-policies"} {
		got, _, err := (&tokenStore{level: levels.ScopedTokens}).create(t, flags)
		if exit.Code(err) != exit.Usage || got != "" {
			t.Errorf("%s: sent %q, and got %v", flags, got, err)
		}
	}
}

// A node of an earlier release would ignore no_identity_policies, so the command must not rely on it.
func TestCreateAtAnEarlierReleaseGivesNoUnnamedPolicy(t *testing.T) {
	old := &tokenStore{level: levels.ScopedTokens - 1, caller: `{"entity_id": "e", "identity_policies": ["a", "roles/admin"]}`}
	request, _, err := old.create(t, "--policy a")
	if request != "" || err == nil || !strings.HasSuffix(err.Error(), "groups: roles/admin") {
		t.Errorf("an administrator sent %q, and got %v", request, err)
	}
	if request, _, err := old.create(t, "--policy a --inherit-identity-policies"); request == "" || err != nil {
		t.Errorf("an administrator who accepts the policies sent %q, and got %v", request, err)
	}
	for caller, warns := range map[string]bool{`{"entity_id": "e", "identity_policies": ["a"]}`: true, `{}`: false} {
		old.caller = caller
		request, warnings, err := old.create(t, "--policy a")
		if request == "" || strings.Contains(request, "no_identity_policies") || err != nil || (warnings != "") != warns {
			t.Errorf("%s sent %q, and got %v with the warnings %q", caller, request, err, warnings)
		}
	}
}
