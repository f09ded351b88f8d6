package incident

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
)

// auditedAPI has an audit log, in which every path is that of a secret.
type auditedAPI struct{ uses []audit.Use }

func (auditedAPI) Missing(error) bool { return false }
func (auditedAPI) Passing(error) bool { return false }

func (a auditedAPI) Do(_ context.Context, _ engine.Verb, path string, _ map[string]any, out any) error {
	if detail, ok := out.(*insight.Detail); ok {
		detail.Secret.Path = path[strings.LastIndex(path, "/")+1:]
		return nil
	}
	text, err := json.Marshal(map[string][]audit.Use{"uses": a.uses})
	if err != nil {
		return err
	}
	return json.Unmarshal(text, out)
}

func TestPlanCountsAuditedWritesThatReturnASecret(t *testing.T) {
	ok := string(audit.OutcomeOK)
	p := &planner{Incident: &Incident{}, ctx: t.Context(), api: auditedAPI{[]audit.Use{
		{Path: "issued", Operation: "write", Outcome: ok, Reveals: true},
		{Path: "signed", Operation: "write", Outcome: ok},
		{Path: "metadata", Operation: "read", Outcome: ok, NoSecret: true},
		{Path: "read", Operation: "read", Outcome: ok},
	}}}
	if got, err := p.withAuditedReads(nil); err != nil || !slices.Equal(got, []string{"issued", "read"}) {
		t.Errorf("got %q, %v", got, err)
	}
}
