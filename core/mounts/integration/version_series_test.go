package integration_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
)

// A series of versions commits atomically, is pruned like single versions, and needs the same permission to read.
func TestSeriesOfVersions(t *testing.T) {
	t.Parallel()
	f := coretest.NewOrg(t)
	const path = "secret/data/a" // it has one version
	wants := func(query, want string) {
		t.Helper()
		if got, err := json.Marshal(coretest.Data(t, f.Must(f.Root, read, path, query))["later"]); err != nil || string(got) != want {
			t.Errorf("%s: got %s, %v; want %s", query, got, err, want)
		}
	}
	for _, wrong := range []string{`[{"n":3}],"options":{"cas":0}`, `[{"n":3},null]`, `[{"n":3},{"":4}]`, `{"n":3}`, `[` + strings.Repeat(`{},`, 100) + `{}]`} {
		if _, err := f.Send(f.Root, write, path, `{"data":{"n":2},"later":`+wrong+`}`); err == nil {
			t.Errorf("%.40s is written", wrong)
		}
	}
	wants(`{"version":1,"up_to":9}`, "null")
	f.AdminWrite(path, `{"data":{"n":2},"later":[{"n":3},{},{"n":5},{"n":6},{"n":7}],"options":{"cas":1}}`)
	f.AdminWrite("secret/delete/a", `{"versions":[3]}`)
	f.AdminWrite("secret/destroy/a", `{"versions":[5]}`)
	wants(`{"version":1,"up_to":6}`, `{"2":{"n":2},"4":{},"6":{"n":6}}`)
	if _, err := f.Send(f.Root, read, path, `{"up_to":6}`); err == nil {
		t.Error("old versions are read without the field version, which a policy may forbid")
	}
	f.AdminWrite(path, `{"data":{},"later":[%s{"n":108}]}`, strings.Repeat(`{},`, 99))
	wants(`{"version":107,"up_to":9223372036854775807}`, `{"108":{"n":108}}`)
	if oldest, err := json.Marshal(coretest.Data(t, f.Must(f.Root, read, "secret/metadata/a", ""))["oldest_version"]); err != nil || string(oldest) != "99" {
		t.Errorf("the oldest version is %s, %v; want 99", oldest, err)
	}
}

// A rule about the values of version or data holds for each version of a series.
func TestSeriesObeysRulesForParameters(t *testing.T) {
	t.Parallel()
	f := coretest.NewOrg(t)
	const path = "secret/data/a"
	f.AdminWrite(path, `{"data":{"n":2},"later":[{"n":3},{"n":4}]}`)
	f.PutPolicy("picky", `path "secret/data/a" { capabilities = ["read", "update"] denied_parameters = { version = [3], data = [{ k = "weak" }] } }`)
	c := coretest.CallerOf(f.Must(f.Root, write, "auth/token/create", `{"policies": "picky"}`).Auth)
	f.MustFail(c, read, path, `{"version":3}`)
	f.MustFail(c, read, path, `{"version":1,"up_to":9}`)
	f.Must(c, read, path, `{"version":1,"up_to":2}`)
	f.MustFail(c, write, path, `{"data":{"k":"weak"}}`)
	f.MustFail(c, write, path, `{"data":{},"later":[{"k":"weak"}]}`)
	f.Must(c, write, path, `{"data":{},"later":[{"k":"strong"}]}`)
}
