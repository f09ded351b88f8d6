package leases_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Rewriting a config with the old password during its rotation does not lock the cluster out.
func TestConfigIsWrittenDuringItsRotation(t *testing.T) {
	t.Parallel()
	o, s, config := coretest.NewWebhook(t)
	s.BeforeRotate = func() { o.Must(o.Root, engine.VerbWrite, "db/config/hook", config) }
	o.Must(o.Root, engine.VerbWrite, "db/rotate-root/hook", "")
	o.Must(o.Root, engine.VerbRead, "db/creds/r", "")
	if s.Password("root") == "first" {
		t.Error("the password is the old one")
	}
}

// A system may reject a policy's passwords. Once the policy is fixed, the pending rotation continues with new ones.
func TestRotationsGoOnWithAnotherPolicy(t *testing.T) {
	t.Parallel()
	o, s, _ := coretest.NewWebhook(t)
	s.Mu.Lock()
	s.Required = "!"
	s.Mu.Unlock()
	refused := func(path, body string) {
		t.Helper()
		if _, err := o.Send(o.Root, engine.VerbWrite, path, body); err == nil || !strings.Contains(err.Error(), "status 422") {
			t.Fatalf("%s: %v", path, err)
		}
	}
	refused("db/rotate-root/hook", "")
	refused("db/static-roles/s", `{"db_name": "hook", "username": "app", "rotation_period": "24h"}`)
	o.StartRevoker()
	o.State().Advance(time.Minute)
	testwait.Contains(t, "the rotation", "status 422", func() string {
		return fmt.Sprintf("%s", o.Must(o.Root, engine.VerbRead, "db/rotation/s", "").Data)
	})
	policy, err := json.Marshal(map[string]string{"policy": "length = 20\nrule \"charset\" {\n  charset = \"ab!\"\n  min-chars " +
		"= 1\n}\nrule \"charset\" {\n  charset = \"!\"\n  min-chars = 1\n}"})
	if err != nil {
		t.Fatal(err)
	}
	o.Must(o.Root, engine.VerbWrite, "sys/policies/password/p", string(policy))
	o.Must(o.Root, engine.VerbWrite, "db/config/hook", `{"password_policy": "p"}`)
	o.Must(o.Root, engine.VerbWrite, "db/rotate-root/hook", "")
	if r := o.Must(o.Root, engine.VerbWrite, "db/rotate-role/s", ""); len(r.Warnings) != 1 && s.Password("app") == "x" {
		t.Errorf("the rotation is put off, and the answer warns %q", r.Warnings)
	}
	testwait.Contains(t, "the password", "!", func() string {
		o.Advance(time.Second)
		return s.Password("app")
	})
	if got := s.Password("root"); !strings.Contains(got, "!") {
		t.Errorf("the password of the config is %q", got)
	}
	o.Must(o.Root, engine.VerbRead, "db/creds/r", "")
}
