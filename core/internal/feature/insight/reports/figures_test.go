package reports_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
)

// Each age group counts its secrets, and its link lists the same ones. A deny hides a secret's owner, and the part of a denied route.
func TestFigures(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	for i, days := range []int{300, 60, 40, 1} { // so the groups are 401, 101, 41 and 1 days old
		for n := range i + 1 {
			f.PutSecret(fmt.Sprintf("g%d/s%d", i, n), fmt.Sprint("short", i, n))
		}
		f.Elapse(coretest.Day * time.Duration(days))
	}
	f.Write("sys/insight/owners/secret/g1", `{"owner": "hidden-team"}`)
	f.PutRule("long", "secret/*", "min_length = 20")
	got := coretest.Insight[insight.Figures](f, "figures", "")
	if text := fmt.Sprint(got.Ages, got.Violations.Owners); text != "[{0 30 4} {30 90 3} {90 365 2} {365 0 1}] [{ 8} {hidden-team 2}]" {
		t.Errorf("the figures are %s", text)
	}
	for _, g := range got.Ages {
		if listed := coretest.Insight[insight.Secrets](f, "old", fmt.Sprintf(`{"for": "%dd", "under": "%dd"}`, g.From, g.Under)); listed.Secrets.Total != g.Secrets {
			t.Errorf("%+v lists %d secrets", g, listed.Secrets.Total)
		}
	}
	c := f.CallerWith("partial", `path "sys/insight/*" { capabilities = ["read"] }
path "secret/data/g1/*" { capabilities = ["deny"] }
path "sys/insight/expiry" { capabilities = ["deny"] }
path "identity/*" { capabilities = ["deny"] }
path "sys/identity/*" { capabilities = ["deny"] }`)
	text := func(path string) string {
		raw, err := engine.MarshalJSON(f.Must(c, engine.VerbRead, path, "").Data)
		if err != nil {
			t.Fatal(err)
		}
		return string(raw)
	}
	coretest.WantText(t, text("sys/insight/figures"), `"secrets":8`, `"rotations"`, "!hidden-team", `!"expiries"`)
	coretest.WantText(t, text("sys/insight/safeguards"), `"approvals"`, `!"mfa"`, `!"suspended"`)
}
