package kvcmd

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/show"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// oneSecret has version 1 with the field v at each path. Reads of app/closed are denied.
type oneSecret struct {
	conclavev1.UnimplementedSecretsServer
	puts atomic.Uint64
}

func (s *oneSecret) Put(context.Context, *conclavev1.PutSecretRequest) (*conclavev1.PutSecretResponse, error) {
	return &conclavev1.PutSecretResponse{Version: &conclavev1.VersionInfo{Version: 1 + s.puts.Add(1)}}, nil
}

func (s *oneSecret) Get(_ context.Context, r *conclavev1.GetSecretRequest) (*conclavev1.GetSecretResponse, error) {
	if r.GetPath() == "app/closed" {
		return nil, clitest.Refuse(codes.PermissionDenied, conclavev1.Reason_REASON_DENIED)
	}
	return &conclavev1.GetSecretResponse{Secret: &conclavev1.Secret{Path: r.GetPath(), Version: &conclavev1.VersionInfo{Version: 1},
		Data: map[string]*conclavev1.Field{"v": {Kind: &conclavev1.Field_Text{Text: "one"}}}}}, nil
}

// With a node that has no outlines, the names of dropped fields need a read of their values. Only an interactive user gets that.
func TestDroppedFieldsAreTold(t *testing.T) {
	for name, c := range map[string]struct {
		terminal bool
		args     []string
		told     bool
	}{
		"a person drops a field":  {true, []string{"app/db", "other=x"}, true},
		"a person replaces all":   {true, []string{"app/db", "v=x", "other=x"}, false},
		"a script drops a field":  {false, []string{"app/db", "other=x"}, false},
		"nobody may read the old": {true, []string{"app/closed", "other=x"}, false},
	} {
		s := &oneSecret{}
		inv, _, said := clitest.Reach(t, func(g *grpc.Server) { conclavev1.RegisterSecretsServer(g, s) })
		inv.Format, inv.InIsTerminal, inv.ErrIsTerminal = show.FormatTable, c.terminal, c.terminal
		cmd := kvPut(inv)
		cmd.Flags().StringVar(&inv.Mount, "mount", "secret", "")
		cmd.SetArgs(c.args)
		if err := cmd.Execute(); err != nil || s.puts.Load() != 1 {
			t.Errorf("%s: %d writes, %v", name, s.puts.Load(), err)
		}
		if got := strings.Contains(said.String(), "which this version lacks: v. 'conclave kv patch'") && strings.Contains(said.String(),
			"rollback app/db --version 1"); got != c.told || !c.told && said.Len() > 0 {
			t.Errorf("%s: it said %q", name, said)
		}
	}
}
