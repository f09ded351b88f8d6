package incidents_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
)

func withStaticRole(t *testing.T) (*coretest.Responder, *coretest.Webhook) {
	o, database := coretest.NewWebhookStaticRole(t, "")
	o.RaiseLevel()
	return &coretest.Responder{Usage: coretest.Usage{Harness: o}, Caller: o.Root}, database
}

// The copy in the kv secret has leaked. The old password stays valid until the copy has the new one.
func TestCopyOfAStaticRoleIsRotatedThere(t *testing.T) {
	t.Parallel()
	r, database := withStaticRole(t)
	leaked := r.StaticCredential(r.Root)
	r.Write("secret/data/copy", fmt.Sprintf(`{"data": {"password": %q}}`, leaked.Password))
	id := r.Open(incident.Wish{Secret: "copy"}).ID
	for range 3 {
		r.ApproveAll(id)
		r.Elapse(time.Minute)
	}
	r.WantLines(r.Run(id), "take the new value from db/static-creds/two", "!manually rotate db/")
	if database.Password(leaked.Username) != leaked.Password {
		t.Fatal("the old password was revoked before its copy was replaced")
	}
	patchSecret(r.Usage, "copy", fmt.Sprintf(`"password": %q`, r.StaticCredential(r.Root).Password))
	for range 3 {
		r.Run(id)
		r.Elapse(time.Minute)
	}
	if i := r.Load(id); i.Left() > 0 || database.Password(leaked.Username) == leaked.Password {
		t.Errorf("the database still accepts the leaked password, or steps are left: %+v", i.Steps)
	}
}

func TestCopyOfARootPasswordNeedsItsRotation(t *testing.T) {
	t.Parallel()
	r, _ := withStaticRole(t)
	r.Write("secret/data/copy", `{"data": {"password": "first"}}`)
	id := r.Run(r.Open(incident.Wish{Secret: "copy"}).ID).ID
	patchSecret(r.Usage, "copy", `"password": "s3cret-2"`)
	r.Elapse(time.Minute)
	r.WantLines(r.Run(id), "manually rotate db/config/hook waiting", "conclave api write db/rotate-root/hook")
	r.Write("db/rotate-root/hook", "")
	r.Elapse(time.Minute)
	if i := r.Run(id); i.Left() > 0 {
		t.Errorf("steps are left: %+v", i.Steps)
	}
}

// The application reads within milliseconds of the change, which counts only because it watches.
func TestWatcherOfAnEnvironmentIsAConsumer(t *testing.T) {
	t.Parallel()
	coretest.InVirtualTime(t, func(t *testing.T) {
		const variables = "sys/variables/data/shop/production"
		r := coretest.NewResponder(t)
		r.Write("sys/projects/shop", `{"environments": "production"}`)
		r.Write("sys/environments/shop", `{"edits": [{"environment": "production", "name": "KEY", "value": {"text": "{{conclave:app/api#key}}", "template": true}}]}`)
		web := r.NewApp("web", `path "*" { capabilities = ["read", "list"] }`)
		watch := r.Listen(func(ctx context.Context, l core.Listener) error {
			return r.Pipeline.Watch(ctx, web, core.Request{Verb: engine.VerbRead, Path: variables}, 0, l)
		})
		defer watch.Stop()
		read := func() {
			watch.Next()
			r.Must(web, engine.VerbRead, variables, "")
			r.Elapse(time.Minute)
		}
		read()
		id := r.Open(incident.Wish{Secret: "app/api"}).ID
		r.Run(id, "rotate done", "await waiting", "end-grace waiting")
		read()
		r.Run(id, "rotate done", "await done", "end-grace done")
		wantKeys(r, 1)
	})
}
