package approvals_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/notify"
)

// Each request and each decision is announced once, by whichever node leads, and waits while the destination is down.
func TestNoticesArrive(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	var (
		mu     sync.Mutex
		got    []string
		status = http.StatusBadGateway
	)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		var m notify.Message
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
			t.Error(err)
		}
		for _, n := range m.Approvals {
			got = append(got, strings.TrimSpace(n.State+" "+n.Decider))
		}
		w.WriteHeader(status)
	}))
	defer server.Close()
	deliver := func(want string) {
		t.Helper()
		courier := duties.New(b.Pipeline, b.Now, slog.New(slog.DiscardHandler)).Courier()
		if err := courier.Dispatch(t.Context()); err != nil {
			t.Fatal(err)
		}
		courier.Wait()
		mu.Lock()
		defer mu.Unlock()
		if strings.Join(got, "; ") != want {
			t.Errorf("got %q, want %q", got, want)
		}
		got, status = nil, http.StatusOK
	}
	b.AdminWrite("sys/control-group/offers/b", `{"approvers": "judges", "approvals": 1}`)
	b.Approve(b.RequestAccess("1h"), b.Bob) // decided before there is a channel
	for name, more := range map[string]string{"chat": `, "approvals": true, "quiet_hours": "00:00-23:59"`, "alerts-only": ""} {
		b.AdminWrite("sys/alerts/channels/"+name, `{"url": %q, "signing_key": "0123456789abcdef"%s}`, server.URL, more)
	}
	id := b.RequestAccess("2h")
	deliver("waiting")
	deliver("")
	b.Advance(5 * time.Second)
	deliver("waiting")
	deliver("")
	if err := b.Vote(b.Dan, "refuse", id); err != nil {
		t.Fatal(err)
	}
	deliver("refused sso/dan")
	deliver("")
}

func TestNoticesAddressTheApprovers(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	for _, name := range []string{"ann", "cat", "dan"} {
		b.AdminWrite("identity/entity/name/"+name, `{"metadata": {"email": "%s@example.com"}, "disabled": %t}`, name, name == "cat")
	}
	b.AdminWrite("sys/control-group/offers/b", `{"approvers": "judges", "approvals": 1}`)
	id := b.RequestAccess("1h")
	want := func(announced map[string]string, addresses string) {
		t.Helper()
		err := b.Pipeline.Look(t.Context(), func(tx *upkeep.Tx) error {
			n, err := approvals.NextNotice(tx.Tx, announced)
			if n == nil || strings.Join(n.Addresses, " ") != addresses {
				t.Errorf("got %+v, want %s", n, addresses)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	want(nil, "dan@example.com") // through a nested group; not the requester, nor a disabled member
	b.Approve(id, b.Bob)
	want(map[string]string{id: approvals.Waiting}, "ann@example.com")
}

// A path leads to the least privileged policy that the caller may request, and only approvers see its rules beforehand.
func TestOffersForAPath(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	for name, rule := range map[string]string{"all": `"secret/*" { capabilities = ["read"] }`,
		"edit": `"secret/data/shop/*" { capabilities = ["read", "update"] }`,
		"view": `"secret/data/shop/*" { capabilities = ["read"] }`, "other": `"secret/data/mail/*" { capabilities = ["read"] }`,
		"closed": `"secret/data/shop/db" { capabilities = ["read"] }`} {
		b.PutPolicy(name, "path "+rule)
		b.AdminWrite("sys/control-group/offers/"+name, `{"approvers": "judges", "askers": %q}`, map[bool]string{true: "deputies", false: "judges"}[name == "closed"])
	}
	var names []any
	for _, o := range coretest.Data(t, b.Must(b.Ann, read, "sys/control-group/offers", `{"path": "secret/data/shop/db"}`))["offers"].([]any) {
		names = append(names, o.(map[string]any)["policy"])
	}
	if got := fmt.Sprint(names); got != "[view edit all]" {
		t.Errorf("got %s", got)
	}
	const ask = `{"policy": %q, "path": "secret/data/shop/db", "until": "1h", "reason": "INC-7"}`
	b.MustFail(b.Ann, write, "sys/control-group/access", fmt.Sprintf(ask, "other"))
	if own := coretest.DataJSON(t, b.Must(b.Ann, write, "sys/control-group/access", fmt.Sprintf(ask, "edit"))); strings.Contains(own, "opens") {
		t.Errorf("the requester sees %s", own)
	}
	coretest.WantText(t, coretest.DataJSON(t, b.Must(b.Bob, read, "sys/control-group/requests", "")),
		`"opens":[{"path":"secret/data/shop/*","capabilities":["read","update"]}]`)
}
