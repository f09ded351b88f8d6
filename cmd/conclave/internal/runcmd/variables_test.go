package runcmd

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/envclient"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// oneEnvironment serves shop/staging, and counts its reads.
type oneEnvironment struct {
	conclavev1.UnimplementedPathsServer
	reads atomic.Int64
}

func (s *oneEnvironment) CallOnce(_ context.Context, r *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	if r.GetPath() != "sys/environments/shop/staging" {
		return nil, clitest.Refuse(codes.NotFound, conclavev1.Reason_REASON_NOT_FOUND)
	}
	s.reads.Add(1)
	return &conclavev1.CallPathResponse{Data: []byte(`{"variables": {"exact_Name": {"text": "resolved"}}}`)}, nil
}

func withEnvironment(t *testing.T, kv *shelf, argument string) (*runSecrets, *oneEnvironment) {
	t.Helper()
	served := &oneEnvironment{}
	inv, _, _ := clitest.Reach(t, func(g *grpc.Server) {
		conclavev1.RegisterSecretsServer(g, kv)
		conclavev1.RegisterPathsServer(g, served)
	})
	c, err := inv.Connect()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return &runSecrets{inv: inv, c: c, needs: []need{{all: reference.Path(argument)}}, guess: true, held: map[string]reference.Path{}}, served
}

func TestASecretTakesPrecedenceOverAnEnvironment(t *testing.T) {
	kv := &shelf{value: "plain", version: 1}
	s, served := withEnvironment(t, kv, "shop/staging")
	if err := s.fetch(t.Context()); err != nil || !slices.Contains(s.env, "V=plain") {
		t.Fatalf("the secret was not used: %v", err)
	}
	kv.put("") // it is denied from now on
	s.changed(t.Context(), "shop/staging", nil, new(atomic.Bool))
	if !slices.Contains(s.env, "V=plain") || served.reads.Load() != 0 {
		t.Errorf("the secret became an environment, after %d reads", served.reads.Load())
	}
	s, _ = withEnvironment(t, kv, "shop/other")
	if err := s.fetch(t.Context()); exit.Code(err) != exit.Denied {
		t.Errorf("without an environment of that name: %v, want the secret's denial", err)
	}
	s, _ = withEnvironment(t, kv, "shop/staging")
	s.guess = false
	if exit.Code(s.fetch(t.Context())) != exit.Denied {
		t.Error("a project file's secret became an environment")
	}
}

// A rotation waits until each consumer has read again.
func TestAnEnvironmentIsReadAfterEachEvent(t *testing.T) {
	s, served := withEnvironment(t, &shelf{}, "shop/staging")
	if err := s.fetch(t.Context()); err != nil || !slices.Contains(s.env, "exact_Name=resolved") {
		t.Fatalf("the environment was not used: %v", err)
	}
	s.changed(t.Context(), "shop/staging", nil, new(atomic.Bool))
	if served.reads.Load() != 2 {
		t.Errorf("%d reads, want 2", served.reads.Load())
	}
}

func TestAnEnvironmentSteersOnlyByName(t *testing.T) {
	for _, c := range []struct {
		variable string
		need     need
		want     string // the variables, or a part of the error
	}{
		{"LD_PRELOAD", need{}, "controls what code runs"},
		{"LD_PRELOAD", need{allowed: []string{"PATH"}}, "controls what code runs"},
		{"PRELOAD", need{name: "LD_"}, "controls what code runs"},
		{"PATH=/tmp:", need{}, "name is not valid"},
		{"LD_PRELOAD", need{allowed: []string{"LD_PRELOAD"}}, "LD_PRELOAD"},
		{"PATH", need{name: "APP_"}, "APP_PATH"},
		{"PATH", need{replaced: []string{"PATH"}}, ""},
	} {
		vars, err := c.need.variablesOf(fetched{data: client.Data{c.variable: client.Text("x")}, environment: &envclient.Variables{}})
		got := ""
		for _, v := range vars {
			got += v.name
		}
		if err == nil && got != c.want || err != nil && (!strings.Contains(c.want, " ") || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s with %+v: %q, %v; want %q", c.variable, c.need, got, err, c.want)
		}
	}
}
