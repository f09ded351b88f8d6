package secretsync_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testprovider"
)

func TestLifeOfACopy(t *testing.T) {
	eachDestination(t, func(w *world) {
		w.put("app/a", "1")
		w.put("other", "x")
		w.Put(w.name("z"), "foreign")
		coretest.WantText(w.T, w.text(w.Root, engine.VerbWrite, "sys/syncs/s/plan", w.settings("")), `"name":"`+w.name("a")+`","action":"create"`, "!other")
		w.wantCopies("z", "foreign")
		w.Write("sys/syncs/s", w.settings(""))
		w.put("app/b", "a-masked-value")
		w.settle()
		w.wantCopies("a", "1", "b", "a-masked-value", "z", "foreign")
		w.put("app/a", "2")
		w.wantStatus("1 pending, 1 synced")
		w.Must(w.Root, engine.VerbDelete, "secret/data/app/b", "")
		w.settle()
		w.wantCopies("a", "2", "z", "foreign")
		w.Write("secret/undelete/app/b", `{"versions": [1]}`)
		w.Must(w.Root, engine.VerbDelete, "secret/metadata/app/a", "")
		w.settle()
		w.wantCopies("b", "a-masked-value", "z", "foreign")

		writes := w.Writes.Load()
		w.put("app/b", "a-masked-value")
		w.Write("sys/syncs/s", `{"keep_deleted": true}`)
		w.settle(time.Hour, time.Hour)
		w.Must(w.Root, engine.VerbDelete, "secret/data/app/b", "")
		w.settle(time.Hour)
		w.wantStatus("1 kept")
		if n := w.Writes.Load() - writes; n != 0 {
			w.T.Errorf("%d writes, although no value has changed", n)
		}
		w.WantError(w.Root, engine.VerbDelete, "sys/connections/to", "", "in use by the sync s")
		w.Must(w.Root, engine.VerbDelete, "sys/syncs/s", `{"remove": true}`)
		w.WantError(w.Root, engine.VerbWrite, "sys/syncs/s", "{}", "is being deleted")
		w.settle(time.Minute)
		w.wantCopies("z", "foreign")
		w.WantError(w.Root, engine.VerbRead, "sys/syncs/s", "", "sync")
		w.Must(w.Root, engine.VerbDelete, "sys/connections/to", "")
	})
}

func TestForeignSecrets(t *testing.T) {
	eachDestination(t, func(w *world) {
		w.Put(w.name("a"), "foreign")
		w.put("app/a", "1")
		w.put("app/b", "1")
		coretest.WantText(w.T, w.text(w.Root, engine.VerbWrite, "sys/syncs/s/plan", w.settings("")), `"action":"foreign"`)
		w.Write("sys/syncs/s", w.settings(""))
		w.settle()
		w.wantCopies("a", "foreign", "b", "1")
		w.wantStatus("1 blocked, 1 synced", "has not created it")
		coretest.WantText(w.T, w.alerts(), "The sync s to "+w.kind, "cannot deliver a secret", "!app/a")

		w.Write("sys/syncs/s", fmt.Sprintf(`{"adopt": %q}`, w.name("a")))
		w.settle()
		w.wantCopies("a", "1", "b", "1")
		// An adopted name is never deleted, and neither is one that somebody has deleted and created again.
		w.Advance(time.Minute)
		w.Put(w.name("b"), "")
		w.Put(w.name("b"), "foreign")
		w.put("app/b", "2")
		w.settle()
		w.wantStatus("1 blocked, 1 synced")
		w.Must(w.Root, engine.VerbDelete, "secret/metadata/app/a", "")
		w.Must(w.Root, engine.VerbDelete, "secret/metadata/app/b", "")
		w.settle()
		w.wantCopies("a", "1", "b", "foreign")
		w.wantStatus("no secrets")
	})
}

func TestDrift(t *testing.T) {
	eachDestination(t, func(w *world) {
		w.Write("sys/syncs/s", w.settings(""))
		for _, name := range []string{"a", "b", "c"} {
			w.put("app/"+name, "1")
		}
		w.settle(time.Minute)
		w.Put(w.name("a"), "changed")
		w.Put(w.name("b"), "")
		w.settle(time.Hour)
		w.wantStatus("2 drifted, 1 synced", w.name("a")+" was changed", w.name("b")+" was deleted")
		w.wantCopies("a", "changed", "c", "1")
		coretest.WantText(w.T, w.alerts(), "somebody else has changed or deleted")
		if plan := w.text(w.Root, engine.VerbWrite, "sys/syncs/s/plan", "{}"); strings.Count(plan, `"drift":true`) != 2 {
			w.T.Errorf("the plan is %s", plan)
		}
		w.Write("sys/syncs/s/run", `{"repair": true}`)
		w.settle()
		w.wantCopies("a", "1", "b", "1", "c", "1")
		w.wantStatus("3 synced")
		if w.kind == "gitlab" { // one name that cannot be read; GitHub lists them all at once
			w.respond(http.StatusForbidden, func(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "B_KEY") })
			w.settle(time.Hour)
			w.wantStatus("1 blocked, 2 synced", "was denied")
		}
	})
}

func TestNames(t *testing.T) {
	w := newWorld(t, "github")
	w.put("app/db-url", "1")
	w.Write("sys/syncs/s", w.settings(""))
	w.settle()
	w.put("app/DB_URL", "second source")
	w.put("app/big", strings.Repeat("x", 48<<10+1))
	w.put("app/1st", "1")
	w.Write("secret/data/app/twice", `{"data": {"a-b": "1", "a_b": "2"}}`)
	w.settle()
	w.wantCopies("db_url", "1")
	w.wantStatus("4 blocked, 1 synced", "DB_URL_KEY already has another source, in the sync s", "BIG_KEY would have 49153 bytes",
		"does not allow the name 1ST_KEY", "would both be TWICE_A_B")

	w.Write("secret/data/ci", `{"data": {"db_url_key": "other sync", "port": 5432, "unwanted": "x"}}`)
	const single = `{"source": "secret/ci", "connection": "to", "target": "ACME/shop", "fields": "db_url_key,port"`
	w.WantError(w.Root, engine.VerbWrite, "sys/syncs/t/plan", single+"}", "reading the public key of ACME/shop was rejected")
	w.Write("sys/syncs/t", strings.Replace(single, "ACME", "acme", 1)+"}")
	w.Write("sys/syncs/u", strings.Replace(single, "ACME", "acme", 1)+`, "environment": "prod"}`)
	w.settle()
	coretest.WantText(t, w.read("sys/syncs/t/status"), "already has another source, in the sync s")
	coretest.WantText(t, w.Values(), "DB_URL_KEY=1 prod/DB_URL_KEY=other sync prod/PORT=5432", "!UNWANTED")

	for body, want := range map[string]string{
		`{"prefix": "x"}`: "cannot change", `{"source": "secret/other/"}`: "cannot change", `{"source": "cubbyhole/a"}`: "must be in a kv mount",
		`{"target": "acme/.."}`: "target must be OWNER/REPOSITORY", `{"destination": "aws-sm"}`: "needs a connection of type aws",
		`{"check_interval": "1s"}`: "check_interval must be", `{"connection": "none"}`: "there is no connection none", `{"rename": "x"}`: "only for a single secret",
	} {
		w.WantError(w.Root, engine.VerbWrite, "sys/syncs/s", body, want)
	}
}

func TestFailingDestination(t *testing.T) {
	eachDestination(t, func(w *world) {
		w.put("app/a", "1")
		w.Write("sys/syncs/s", w.settings(""))
		for _, status := range []int{http.StatusServiceUnavailable, http.StatusTooManyRequests} {
			w.respond(status, nil)
			w.settle()
			w.wantStatus("1 failing")
		}
		coretest.WantText(w.T, w.alerts(), "!failing")
		w.settle(6 * time.Minute)
		coretest.WantText(w.T, w.alerts(), "has been failing")
		w.respond(0, nil)
		w.settle(time.Minute) // GitHub's pause
		w.wantCopies("a", "1")
		if w.kind == "webhook" {
			return
		}
		// A rejected write is not repeated before the next check.
		w.respond(http.StatusForbidden, func(r *http.Request) bool { return r.Method != http.MethodGet })
		w.put("app/a", "2")
		w.put("app/b", "2")
		w.settle()
		w.wantStatus("2 blocked", "was denied")
		w.respond(0, nil)
		w.Put(w.name("b"), "foreign")
		w.settle(time.Hour)
		w.wantCopies("a", "2", "b", "foreign")
	})
}

const author = `path "sys/syncs/*" { capabilities = ["create", "update", "read", "delete"] } path "secret/metadata/app/" { capabilities = ["list"] } `
const (
	mayUse  = `path "sys/connections/to/use" { capabilities = ["update"] } `
	mayRead = `path "secret/data/app/*" { capabilities = ["read"] } `
)

// No loss of permission delivers or deletes anything.
func TestASyncIsARead(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(w *world){
		"policy": func(w *world) { w.PutPolicy("ann", author+mayUse) },
		"approval": func(w *world) {
			w.PutPolicy("ann", author+mayUse+`path "secret/data/app/*" { capabilities = ["read"] `+coretest.TwoApprovers+" }")
		},
		"suspension": func(w *world) { w.Write("sys/identity/off/approle/ann", "{}") },
		"role":       func(w *world) { w.Must(w.Root, engine.VerbDelete, "auth/approle/role/ann", "") },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, "webhook")
			w.put("app/a", "1")
			w.put("app/b", "1")
			ann := w.NewApp("ann", author+mayUse+mayRead)
			if reply := w.Must(ann, engine.VerbWrite, "sys/syncs/s", w.settings("")); reply.Warnings != nil {
				t.Error(reply.Warnings)
			}
			w.Must(ann, engine.VerbWrite, "auth/token/revoke-self", "")
			w.settle()
			w.wantCopies("a", "1", "b", "1")
			w.FlushUsage()
			coretest.WantText(t, w.read("sys/insight/secret/secret/app/a"), `"who":"approle/ann"`, `"sync":"s","place":"webhook (to)","names":["a"]`)
			coretest.WantText(t, w.read("sys/insight/access/secret/app/a"), `"who":"sync/s"`)
			coretest.WantText(t, w.Audit.Text(), "sys/syncs/s/deliver/app/a", "secret/data/app/b")

			lose(w)
			w.put("app/a", "2")
			w.Must(w.Root, engine.VerbDelete, "secret/metadata/app/b", "")
			w.settle(time.Hour)
			w.wantCopies("a", "1", "b", "1")
			w.wantStatus("2 blocked", "the sync's author, may not read it")
			w.Write("sys/syncs/s", "{}")
			w.settle()
			w.wantCopies("a", "2")
		})
	}
}

func TestPermissionsToWriteASync(t *testing.T) {
	w := newWorld(t, "webhook")
	w.put("app/a", "1")
	w.put("app/hidden/b", "1")
	w.WantError(w.CallerWith("a", author+mayRead), engine.VerbWrite, "sys/syncs/s", w.settings(""), "update on sys/connections/to/use")
	lister := w.CallerWith("b", author+mayUse)
	w.WantError(lister, engine.VerbWrite, "sys/syncs/s", `{"source": "secret/app/a", "connection": "to"}`, "you need read on secret/data/app/a")
	w.WantError(lister, engine.VerbWrite, "sys/syncs/s", `{"source": "secret/", "connection": "to"}`, "you need list on secret/metadata/")
	coretest.WantText(t, w.text(lister, engine.VerbWrite, "sys/syncs/s/plan", w.settings("")), `"action":"blocked"`, `"hidden":1`, "!hidden/b")
	coretest.WantText(t, fmt.Sprint(w.Must(lister, engine.VerbWrite, "sys/syncs/s", w.settings("")).Warnings), "stops when your token expires")
	w.settle()
	w.wantCopies()
	coretest.WantText(t, w.text(lister, engine.VerbRead, "sys/syncs/s/status", ""), `"blocked":2`, "secret/app/a", "!hidden/b")

	// Whoever may write the connection cannot redirect it, or its syncs.
	w.Write("sys/syncs/s", "{}")
	w.settle()
	other, admin := testprovider.New(t, w.Now), w.CallerWith("c", `path "sys/connections/*" { capabilities = ["create", "update", "read"] }`)
	w.WantError(admin, engine.VerbWrite, "sys/connections/to", `{"url": "`+other.URL+`/hook"}`, "the stored password would be sent to a new url")
	w.WantError(admin, engine.VerbWrite, "sys/connections/k", `{"type": "kubernetes", "url": "`+other.URL+`", "identity_token_audience": "a"}`, "sudo")
	w.Must(admin, engine.VerbWrite, "sys/connections/k", `{"type": "kubernetes", "url": "`+other.URL+`", "token": "own"}`)
	w.WantError(admin, engine.VerbWrite, "sys/connections/k", `{"token": "", "identity_token_audience": "a"}`, "sudo")
	coretest.WantText(t, w.text(admin, engine.VerbRead, "sys/connections/to", ""), `"username":"conclave"`, "!cAnArY")
	w.Write("sys/connections/to", other.Connection("webhook"))
	w.put("app/a", "2")
	w.settle()
	coretest.WantText(t, w.read("sys/syncs/s/status"), `"blocked":1`, `"synced":1`, "now leads to another address")
	if other.Values() != "" {
		t.Error("a secret went to the new address")
	}
}

func TestRestore(t *testing.T) {
	eachDestination(t, func(w *world) {
		w.put("app/a", "1")
		w.put("app/same", "1")
		image := w.Snapshot()
		w.Write("sys/syncs/s", w.settings(""))
		w.put("app/a", "2")
		w.put("app/b", "2")
		w.put("app/c", "2")
		w.settle()
		w.put("app/a", "3") // still pending
		w.Restore(image)
		w.settle(time.Hour)
		w.wantCopies("a", "2", "b", "2", "c", "2", "same", "1")
		w.wantStatus("3 blocked, 1 synced", "older than its copy", "nobody has deleted it")
		w.put("app/c", "4")
		w.settle()
		w.wantCopies("a", "2", "b", "2", "c", "4", "same", "1")
		w.Write("sys/syncs/s/run", `{"rollback": true}`)
		w.settle()
		w.wantCopies("a", "1", "c", "4", "same", "1")
	})
}

func TestACopyOfTheClusterIsSilent(t *testing.T) {
	w := newWorld(t, "webhook")
	w.Write("sys/syncs/s", w.settings(""))
	w.put("app/a", "1")
	w.BecomeCopy()
	w.respond(http.StatusOK, func(*http.Request) bool { t.Error("a copy has sent a request"); return true })
	for _, path := range []string{"sys/syncs/s/plan", "sys/connections/to/use"} {
		w.WantError(w.Root, engine.VerbWrite, path, "{}", "copy")
	}
	w.settle(time.Hour)
	w.wantStatus("its check fails (this cluster is a restored copy, and continues the sync only after 'conclave operator adopt'), 1 pending")
}

func TestMountsAndPauses(t *testing.T) {
	w := newWorld(t, "webhook")
	w.Write("sys/mounts/old", `{"type": "kv"}`)
	w.Write("sys/syncs/s", `{"source": "old/", "connection": "to"}`)
	w.Write("sys/remount", `{"from": "old", "to": "moved"}`)
	w.Write("moved/a", `{"key": "1"}`)
	w.settle()
	w.wantCopies("a", "1")
	w.Write("sys/syncs/s", `{"paused": true}`)
	w.Write("moved/a", `{"key": "2"}`)
	w.settle(time.Hour)
	w.wantCopies("a", "1")
	w.wantStatus("paused, 1 blocked", `"source":"moved/"`)
	w.Write("sys/syncs/s", `{"paused": false}`)
	w.settle()
	w.wantCopies("a", "2")
	w.Must(w.Root, engine.VerbDelete, "sys/mounts/moved", "")
	w.Write("sys/syncs/s/run", `{"rollback": true}`)
	w.settle(time.Hour)
	coretest.WantText(t, w.read("sys/syncs/s/status"), "mount is disabled")
	w.Must(w.Root, engine.VerbDelete, "sys/syncs/s", "")
	w.settle(time.Minute)
	w.wantCopies("a", "2")
	w.WantError(w.Root, engine.VerbRead, "sys/syncs/s/status", "", "sync")
}

// More secrets than a page has, and an expiry, which no request announces.
func TestPages(t *testing.T) {
	w := newWorld(t, "webhook")
	for n := range 130 {
		w.put(fmt.Sprint("app/s", n), "1")
	}
	w.Write("secret/metadata/app/short", `{"delete_version_after": "30m"}`)
	w.put("app/short", "1")
	w.Write("sys/syncs/s", w.settings(""))
	w.settle()
	w.wantStatus("131 synced")
	w.Change(func() { clear(w.Secrets) })
	w.settle(time.Hour)
	w.wantStatus("130 drifted")
}

func TestFeatureLevel(t *testing.T) {
	t.Parallel()
	w := coretest.Usage{Harness: coretest.New(t)}
	service := testprovider.New(t, w.Now)
	w.Write("secret/data/a", fmt.Sprintf(`{"data": {"key": %q}}`, service.NewKey().Secret))
	for path, body := range map[string]string{
		"sys/connections/to": service.Connection("webhook"),
		"secret/rotators/a":  `{"guided": true, "url": "` + service.URL + `/balance", "rotation_period": "24h", "wait_for_readers": 0}`,
		"secret/rotators/a/": `{"url": "` + service.URL + `", "username": "u", "rotation_period": "24h", "wait_for_readers": "1h"}`,
	} {
		w.WantError(w.Root, engine.VerbWrite, strings.TrimSuffix(path, "/"), body, "upgrade all nodes first")
	}
}
