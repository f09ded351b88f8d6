package secretsync_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/testkit/testprovider"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A world is a cluster on a fake clock, with the connection "to" of one type. Wake-ups run only when a test says so.
type world struct {
	coretest.Usage
	*testprovider.Service
	kind     string
	heldBack string // the reason of the wake-ups that do not run
}

func newWorld(t *testing.T, kind string) *world {
	t.Parallel()
	return worldIn(t, coretest.NewUsage(t), kind)
}

// withWorld runs a test in virtual time, because a rotation pauses between the checks of its new key.
func withWorld(t *testing.T, kind string, test func(*testing.T, *world)) {
	t.Parallel()
	coretest.InVirtualTime(t, func(t *testing.T) { test(t, worldIn(t, coretest.NewUsage(t), kind)) })
}

func worldIn(t *testing.T, cluster coretest.Usage, kind string) *world {
	w := &world{Usage: cluster, kind: kind}
	maps.Copy(w.Drivers, catalogue.Builtin(catalogue.Limits{}).Drivers)
	w.Service = testprovider.New(t, w.Now)
	w.Write("sys/connections/to", w.Connection(kind))
	t.Cleanup(func() {
		if strings.Contains(w.Audit.Text(), "cAnArY") {
			t.Error("the audit log has a credential")
		}
	})
	return w
}

// wake runs each wake-up that is due once, and returns how many have succeeded.
func (w *world) wake() (done int) { return w.wakeIn(w.T.Context()) }

func (w *world) wakeIn(ctx context.Context) (done int) {
	w.T.Helper()
	w.Advance(time.Millisecond)
	type job struct {
		key  fsm.Key
		data *storev1.LeaseData
	}
	var due []job
	if err := w.Pipeline.Look(w.T.Context(), func(t *upkeep.Tx) error {
		if since, err := leases.CopiedAt(t.View); err != nil || !since.IsZero() {
			return err
		}
		return txn.Each(t.View, fsm.Leases, fsm.Key{byte(txn.SpaceWake)}, func(key fsm.Key) error {
			l, _, err := t.View.Lease(key)
			if err != nil || l == nil || l.State != fsm.LeaseRevoking {
				return err
			}
			data, err := t.Leases.LeaseData(key, l)
			due = append(due, job{key, data})
			return err
		})
	}); err != nil {
		w.T.Fatal(err)
	}
	for _, j := range due {
		if w.heldBack != "" && j.data.Wake == w.heldBack {
			continue
		}
		if w.Pipeline.Wake(ctx, j.key, j.data) == nil {
			done++
		}
	}
	return done
}

// settle runs wake-ups until none is left that succeeds, after letting each of the times pass.
func (w *world) settle(after ...time.Duration) {
	w.T.Helper()
	for _, d := range append([]time.Duration{0}, after...) {
		end := w.Now().Add(d)
		for next := w.nextConsumerCheck(end); next.Before(end); next = w.nextConsumerCheck(end) {
			w.wakeAllAt(next)
		}
		w.wakeAllAt(end)
	}
}

func (w *world) wakeAllAt(at time.Time) {
	w.T.Helper()
	w.Advance(max(at.Sub(w.Now()), 0))
	for n := 0; w.wake() > 0; n++ {
		if n > 1000 {
			w.T.Fatal("the wake-ups do not end")
		}
	}
}

// nextConsumerCheck returns the time of the next wake-up while a rotation gives its consumers time, and otherwise end. A jump over
// that wake-up would be downtime.
func (w *world) nextConsumerCheck(end time.Time) (next time.Time) {
	w.T.Helper()
	if !end.After(w.Now()) {
		return end
	}
	reply, err := w.Send(w.Root, engine.VerbRead, rotation, "")
	if err != nil { // the test has no rotator
		return end
	}
	status := coretest.Data(w.T, reply)
	if waits, _ := status["waits_for"].(string); status["step"] != "grace" || waits != "" && !strings.HasPrefix(waits, "consumers") {
		return end
	}
	if err := w.Pipeline.Look(w.T.Context(), func(t *upkeep.Tx) error {
		next = end
		return txn.Each(t.View, fsm.Leases, fsm.Key{byte(txn.SpaceWake)}, func(key fsm.Key) error {
			l, _, err := t.View.Lease(key)
			if l != nil && l.State == fsm.LeaseActive && l.Ends().Time().Before(next) {
				next = l.Ends().Time()
			}
			return err
		})
	}); err != nil {
		w.T.Fatal(err)
	}
	return next
}

func (w *world) put(path, key string) {
	w.T.Helper()
	w.Advance(time.Second)
	w.Write("secret/data/"+path, fmt.Sprintf(`{"data": {"key": %q}}`, key))
}

func (w *world) text(c core.Caller, verb engine.Verb, path, body string) string {
	w.T.Helper()
	return coretest.DataJSON(w.T, w.Must(c, verb, path, body))
}

func (w *world) read(path string) string {
	w.T.Helper()
	return w.text(w.Root, engine.VerbRead, path, "")
}

// settings are those of a sync of secret/app/ to the connection.
func (w *world) settings(more string) string {
	return fmt.Sprintf(`{"source": "secret/app/", "connection": "to", "target": %q %s}`, w.target(), more)
}

func (w *world) target() string {
	return map[string]string{"github": "acme/shop", "gitlab": "acme/shop", "azure": testprovider.Vault, "gcp": testprovider.Project}[w.kind]
}

// name is that of the field "key" of the secret app/X at the destination.
func (w *world) name(x string) string {
	switch w.kind {
	case "webhook":
		return x
	case "azure", "gcp":
		return x + "-key"
	}
	return strings.ToUpper(x) + "_KEY"
}

// wantCopies takes pairs of a secret below app/ and its value, in order.
func (w *world) wantCopies(pairs ...string) {
	w.T.Helper()
	var want []string
	for i := 0; i < len(pairs); i += 2 {
		want = append(want, w.name(pairs[i])+"="+pairs[i+1])
	}
	if got := w.Values(); got != strings.Join(want, " ") {
		w.T.Fatalf("the destination has %q, want %q", got, want)
	}
}

// wantStatus checks the summary of the sync s, and parts of its status.
func (w *world) wantStatus(summary string, parts ...string) {
	w.T.Helper()
	var status syncapi.Status
	text := w.read("sys/syncs/s/status")
	if err := json.Unmarshal([]byte(text), &status); err != nil || status.Summary() != summary {
		w.T.Fatalf("the status is %s, want %s: %v", text, summary, err)
	}
	coretest.WantText(w.T, text, append(parts, "!cAnArY")...)
}

func (w *world) alerts() string { return w.read("sys/alerts/search") }

// respond makes the service answer the requests that match with a status, without serving them. 0 ends that.
func (w *world) respond(status int, matches func(*http.Request) bool) {
	intercept := func(out http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		if status != 0 && (matches == nil || matches(r)) {
			http.Error(out, testprovider.Admin, status)
		} else {
			serve(out, r)
		}
	}
	w.Intercept.Store(&intercept)
}

func eachDestination(t *testing.T, test func(w *world)) {
	t.Parallel()
	for _, kind := range []string{"webhook", "github", "gitlab", "azure", "gcp"} {
		t.Run(kind, func(t *testing.T) { test(newWorld(t, kind)) })
	}
}
