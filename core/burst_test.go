package core_test

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// While a node rejects logins and issuance, an application can still read, and renew and revoke its token.
func TestRunningApplicationsPassDuringABurst(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutSecret("app/db", "s3cret")
	web := f.NewApp("web", coretest.ReadAppPolicy)
	f.Pipeline.FillBudget()
	for _, path := range []string{"auth/approle/login", "auth/approle/role/web/secret-id", "auth/token/create"} {
		_, err := f.Send(f.Root, engine.VerbWrite, path, "{}")
		if e, ok := errors.AsType[*core.Error](err); !ok || e.Reason != conclavev1.Reason_REASON_OVERLOADED {
			t.Errorf("%s: got %v, want a rejection for overload", path, err)
		}
	}
	failed := metrics.Logins.Is(1, "approle", "failed")
	if !slices.ContainsFunc(f.Pipeline.Numbers(), func(s metrics.Sample) bool { return reflect.DeepEqual(s, failed) }) {
		t.Error("the metric of logins does not count the rejected one")
	}
	f.ReadSecret(web, "app/db")
	f.PutSecret("app/db", "changed")
	f.Must(web, engine.VerbWrite, "auth/token/renew-self", "{}")
	f.Must(web, engine.VerbWrite, "auth/token/revoke-self", "{}")
}
