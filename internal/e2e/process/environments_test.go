package process_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testprovider"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Three applications and a sync get a shared password through references. One application is frozen and the destination is down when
// the password is rotated, and each of them keeps the old one from being revoked.
func TestARotationReachesEachEnvironment(t *testing.T) {
	t.Parallel()
	m, github := newMachine(t, 3, ""), testprovider.New(t, time.Now)
	var revoked atomic.Bool
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var q struct{ Action string }
		if json.NewDecoder(r.Body).Decode(&q) == nil && q.Action == "revoke" {
			revoked.Store(true)
		}
	}))
	t.Cleanup(hook.Close)
	awaitFeatureLevel(t, clientOf(t, m.cluster))
	m.root.shows("project create shop")
	m.root.shows("kv put shop/shared/db password=first")
	m.root.shows("write secret/rotators/shop/shared/db fields=password username=u password=p rotation_period=240h grace_period=1s wait_for_readers=1h url=" + hook.URL)
	m.root.shows("env set URL=db://{{conclave:shop/shared/db#password}} --env shop/development --env shop/staging --env shop/production")
	m.root.input(github.Connection("github")).shows("write sys/connections/github -")
	m.root.shows("sync write shop --source environment:shop/production --connection github --target acme/shop --owner project:shop --yes")
	names := []string{"development", "staging", "production"}
	var last *exec.Cmd
	for _, name := range names {
		last = m.nobody.command("run", "--login", agentLogin, "--watch", "--env", "shop/"+name, "--",
			"sh", "-c", `printf %s "$URL" >`+name+`; exec sleep 600`)
		background(t, last)
		m.awaits(name, "^db://first$")
	}
	delivered := func(want string) {
		t.Helper()
		testwait.For(t, "the sync delivers", func(context.Context) error {
			if github.Values() != "URL="+want {
				return errors.New("the destination has another value")
			}
			return nil
		})
	}
	waitsOnlyFor := func(who, notFor string) {
		t.Helper()
		testwait.For(t, "the rotation waits for "+who, func(context.Context) error {
			if status := m.root.shows("rotation status secret/shop/shared/db"); !strings.Contains(status, who) || strings.Contains(status, notFor) {
				return fmt.Errorf("its status is %s", status)
			}
			return nil
		})
		if revoked.Load() {
			t.Fatal("the old password is revoked")
		}
	}
	delivered("db://first")

	down := func(w http.ResponseWriter, _ *http.Request, _ http.HandlerFunc) { w.WriteHeader(http.StatusBadGateway) }
	github.Intercept.Store(&down)
	if err := last.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	m.root.shows("rotation rotate secret/shop/shared/db")
	next := m.awaits(names[0], "^db://.+", "db://first")
	m.awaits(names[1], "^db://.+", "db://first")
	waitsOnlyFor("approle", "\x00")
	if err := last.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if got := m.awaits(names[2], "^db://.+", "db://first"); got != next || next != "db://"+strings.TrimSpace(m.root.shows("kv get shop/shared/db --field password")) {
		t.Error("the applications do not have the stored password")
	}
	waitsOnlyFor("sync", "approle")
	github.Intercept.Store(nil)
	delivered(next)
	testwait.For(t, "the old password is revoked", func(context.Context) error {
		if !revoked.Load() {
			return errors.New(m.root.shows("rotation status secret/shop/shared/db"))
		}
		return nil
	})
}
