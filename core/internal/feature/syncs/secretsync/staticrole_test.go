package secretsync_test

import (
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// A rotation does not wait for a sync of a static role's credential, so the copy would stop working.
func TestASyncDoesNotDeliverTheCredentialOfAStaticRole(t *testing.T) {
	w, _ := newAWSMount(t)
	w.Write("sys/projects/shop", `{"environments": "production"}`)
	w.setVariable("production", "REGION", "eu")
	w.Write("sys/syncs/s", `{"source": "environment:shop/production", "connection": "to"}`)
	w.settle()
	w.wantStatus("1 synced")

	w.setVariable("production", "KEY", "{{conclave:/aws/static-creds/app#secret_key}}")
	key := coretest.Data(t, w.Must(w.Root, engine.VerbRead, "aws/static-creds/app", ""))["secret_key"].(string)
	coretest.WantText(t, w.read("sys/environments/shop/production"), key)

	w.Write("sys/syncs/s", "{}") // its author may now read the role
	w.settle()
	coretest.WantText(t, w.Values(), "eu", "!"+key)
	w.wantStatus("1 blocked", "a sync cannot deliver the credential of a static role")
}
