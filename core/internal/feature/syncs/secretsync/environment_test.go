package secretsync_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

const ofEnvironment = `{"source": "environment:shop/production", "connection": "to", "target": "acme/shop"%s}`

// withEnvironment returns a world whose environment refers to secret/app/api, and inherits from shop/shared. ann may sync it.
func withEnvironment(t *testing.T) (*world, core.Caller) {
	w := newWorld(t, "github")
	w.Write("sys/projects/shop", `{"environments": "production,shared"}`)
	w.Write("secret/data/app/api", `{"data": {"user": "billing", "key": "first"}}`)
	w.Write("sys/environments/shop", `{"inherit": {"production": "shop/shared"}}`)
	w.setVariable("production", "URL", "https://{{conclave:app/api#key}}@api")
	w.setVariable("shared", "REGION", "eu")
	w.PutPolicy("own", `path "sys/syncs/*" { capabilities = ["create", "read", "update"] } path "secret/data/app/*" { capabilities = ["read"] } `+mayUse)
	w.Write("sys/auth/userpass", `{"type": "userpass"}`)
	w.Write("auth/userpass/users/ann", `{"password": "p", "token_policies": "own,roles/shop/maintainer"}`)
	ann := coretest.CallerOf(w.Must(core.Caller{}, engine.VerbWrite, "auth/userpass/login/ann", `{"password": "p"}`).Auth)
	w.Must(ann, engine.VerbWrite, "sys/environments/shop",
		`{"edits": [{"environment": "production", "name": "REGION", "personal": true, "value": {"text": "mine"}}]}`)
	coretest.WantText(t, w.text(ann, engine.VerbWrite, "sys/syncs/s/plan", fmt.Sprintf(ofEnvironment, "")), "REGION", "URL")
	w.Must(ann, engine.VerbWrite, "sys/syncs/s", fmt.Sprintf(ofEnvironment, ""))
	w.wantDelivered("REGION=eu URL=https://first@api")
	return w, ann
}

func (w *world) setVariable(environment, name, value string) {
	w.T.Helper()
	w.Advance(time.Second)
	w.Write("sys/environments/shop", fmt.Sprintf(`{"edits": [{"environment": %q, "name": %q, "value": {"text": %q}}]}`, environment, name, value))
}

func (w *world) wantDelivered(want string) {
	w.T.Helper()
	w.settle()
	if w.Values() != want {
		w.T.Fatalf("the destination has %q, want %q: %s", w.Values(), want, w.read("sys/syncs/s/status"))
	}
}

func TestASyncFollowsEachPartOfAnEnvironment(t *testing.T) {
	w, _ := withEnvironment(t)
	w.wantStatus("1 synced", "environment:shop/production")
	w.put("app/api", "second")
	w.wantDelivered("REGION=eu URL=https://second@api")
	w.put("shop/shared/more", "inherited")
	w.wantDelivered("KEY=inherited REGION=eu URL=https://second@api")
	w.Must(w.Root, engine.VerbDelete, "secret/metadata/shop/shared/more", "")
	w.wantDelivered("REGION=eu URL=https://second@api")

	w.put("shop/shared/more", "{{conclave:app/api#key}}")
	w.wantDelivered("REGION=eu URL=https://second@api")
	w.wantStatus("1 blocked", "KEY would be delivered as the text of a reference")
	w.Must(w.Root, engine.VerbDelete, "secret/metadata/shop/shared/more", "")

	w.Write("sys/mounts/team", `{"type": "kv", "options": {"version": "2"}}`)
	w.Write("team/data/mail", `{"data": {"key": "a"}}`)
	w.setVariable("production", "URL", "{{conclave:/team/data/mail#key}}")
	w.wantStatus("1 pending")
	w.settle()
	w.wantStatus("1 blocked", "may not read team/mail")
	w.Write("sys/syncs/s", "{}")
	w.wantDelivered("REGION=eu URL=a")
	w.Write("team/data/mail", `{"data": {"key": "b"}}`)
	w.wantDelivered("REGION=eu URL=b")
	w.put("app/api", "unused")
	w.wantStatus("1 synced")

	w.Must(w.Root, engine.VerbDelete, "team/data/mail", "")
	w.wantDelivered("REGION=eu URL=b")
	w.wantStatus("1 blocked", "URL refers to /team/data/mail#key")
	w.Must(w.Root, engine.VerbDelete, "sys/syncs/s", `{"remove": true}`)
	w.settle(time.Minute, time.Minute)
	w.Write("team/data/mail", `{"data": {"key": "c"}}`)
	if w.Values() != "" {
		t.Error(w.Values())
	}
	coretest.WantText(t, fmt.Sprint(w.Write("sys/syncs/plain", `{"source": "secret/shop/shared/", "connection": "to", "target": "acme/shop"}`).Warnings),
		"use the source environment:shop/shared")
}

func TestARenameDoesNotReviveTheSyncOfADeletedEnvironment(t *testing.T) {
	w, _ := withEnvironment(t)
	w.Write("sys/projects/shop", `{"environments": "other"}`)
	w.setVariable("other", "PASSWORD", "of-other")
	coretest.WantText(t, fmt.Sprint(w.Must(w.Root, engine.VerbWrite, "sys/projects/shop/environments/production/delete", "").Warnings), "the sync s has lost")
	w.Write("sys/projects/shop", `{"environments": "production"}`)
	const rename = `{"copy": {"from": "other", "to": "production", "replace": true}}`
	_, err := w.Send(w.Root, engine.VerbWrite, "sys/environments/shop", rename)
	coretest.WantText(t, fmt.Sprint(err), "would deliver the variables of shop/other: s;")
}

func TestAChangeBeforeTheLinkIsNotLost(t *testing.T) {
	w, _ := withEnvironment(t)
	w.put("app/other", "1")
	w.setVariable("production", "URL", "{{conclave:app/other#key}}")
	changed := false
	w.respond(0, nil)
	intercept := func(out http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		if !changed { // the environment has been read, and the sync is not yet linked
			changed = true
			w.put("app/other", "2")
		}
		serve(out, r)
	}
	w.Intercept.Store(&intercept)
	w.wantDelivered("REGION=eu URL=2")
}

func TestARotationWaitsForTheSyncOfAnEnvironment(t *testing.T) {
	w, _ := withEnvironment(t)
	vendor := &coretest.Vendor{Passwords: []string{"first"}}
	server := httptest.NewServer(vendor)
	t.Cleanup(server.Close)
	w.Write("secret/rotators/app/api", fmt.Sprintf(`{"url": %q, "username": "conclave", "password": "Hook0password", "fields": "key", `+
		`"rotation_period": "240h", "grace_period": "1m", "wait_for_readers": "100h"}`, server.URL))
	w.respond(http.StatusServiceUnavailable, nil)
	w.Write("secret/rotate/app/api", "{}")
	w.settle(time.Hour, time.Hour)
	if valid := vendor.ValidPasswords(); len(valid) != 2 {
		t.Fatalf("%d keys are valid while the destination is down", len(valid))
	}
	w.respond(0, nil)
	w.settle(time.Hour, time.Hour, time.Hour)
	if valid := vendor.ValidPasswords(); len(valid) != 1 || valid[0] == "first" {
		t.Fatalf("%d keys are valid: %s", len(valid), w.read("secret/rotation/app/api"))
	}
	w.wantDelivered("REGION=eu URL=https://" + w.VendorKey() + "@api")
}

func TestARestoreDoesNotRollBackTheCopyOfAnEnvironment(t *testing.T) {
	w, _ := withEnvironment(t)
	image := w.Snapshot()
	w.put("app/api", "second")
	w.wantDelivered("REGION=eu URL=https://second@api")
	w.Restore(image)
	w.Write("sys/syncs/s", "{}")
	w.setVariable("shared", "REGION", "us")
	w.wantDelivered("REGION=eu URL=https://second@api")
	w.wantStatus("1 blocked", "as after a restore")
	w.Write("sys/syncs/s/run", `{"rollback": true}`)
	w.wantDelivered("REGION=us URL=https://first@api")
	w.wantStatus("1 synced")
}

func TestTheSyncOfAnEnvironmentKeepsWhatItCanNoLongerSee(t *testing.T) {
	w, ann := withEnvironment(t)
	w.put("shop/production/more", "1")
	w.wantDelivered("KEY=1 REGION=eu URL=https://first@api")
	w.PutPolicy("own", `path "secret/data/app/*" { capabilities = ["read"] } path "secret/data/shop/+/variables" { capabilities = ["read"] } `+mayUse)
	w.PutPolicy("roles/shop/maintainer", `path "none" { capabilities = ["read"] }`)
	w.setVariable("shared", "REGION", "us")
	w.wantDelivered("KEY=1 REGION=eu URL=https://first@api")
	w.wantStatus("1 blocked", "has a secret that you may not read")
	w.MustFail(ann, engine.VerbWrite, "sys/syncs/other", fmt.Sprintf(ofEnvironment, ""))
}

func TestTheOwnerOfAnEnvironmentsSyncGivesItsAuthorNothingNew(t *testing.T) {
	w, ann := withEnvironment(t)
	w.PutPolicy("own", `path "sys/syncs/*" { capabilities = ["update"] } path "secret/data/shop/shared/root" { capabilities = ["deny"] } `+mayUse)
	_, err := w.Send(ann, engine.VerbWrite, "sys/syncs/s", `{"owner": "project:shop"}`)
	coretest.WantText(t, fmt.Sprint(err), "you may not read secret/data/shop/shared/root")
}

func TestASyncOfAServiceKeepsItsCopyWhenThatIsDeleted(t *testing.T) {
	w := newWorld(t, "github")
	w.Write("sys/projects/shop", `{"environments": "production"}`)
	w.setVariable("production", "REGION", "eu")
	w.setVariable("production/web", "PORT", "80")
	w.setVariable("production/api", "PORT", "81")
	w.Write("sys/syncs/s", `{"source": "environment:shop/production/api", "connection": "to", "target": "acme/shop", "owner": "project:shop"}`)
	w.wantDelivered("PORT=81 REGION=eu")
	w.Write("sys/remount", `{"from": "secret", "to": "kv"}`)
	w.setVariable("production/api", "PORT", "82")
	w.wantDelivered("PORT=82 REGION=eu")
	w.Must(w.Root, engine.VerbDelete, "kv/metadata/shop/production/variables", "")
	w.wantDelivered("PORT=82 REGION=eu")
	w.wantStatus("1 blocked", "is deleted")
}
