package externalca

import (
	"crypto/ed25519"
	"crypto/x509"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

func TestAnOrderProvesEachNameAndRemovesItsRecords(t *testing.T) {
	w := newWorld(t, "directory")
	names := []string{"example.com", "*.example.com", "a.example.com", "b.example.com", "c.example.com", "d.example.com", "slow.example.com"}
	w.Write("config/dns/webhook/slow", w.webhook(object{"identifiers": "example.com,slow.example.org", "propagation_delay": "2m"})).OK()
	w.Write("config/dns/webhook/dns", `{"identifiers": "*.example.com"}`).OK()
	w.Write("role/web", `{"profile": "short"}`).OK()
	if !w.order(strings.Join(names, ",")+",A.example.com").Has("state=ordering", "owner=ann", "version=0").Timely {
		t.Error("the schedule may start from a stale time")
	}
	w.Advance(2*time.Minute - time.Second).OK()
	w.Read(shop).Has("state=ordering", "order_url="+w.url+"/order/0")
	w.Read(shopData).NotFound()
	w.wantRecords(len(names))
	w.wantRequests("challenge", 0)
	w.Advance(2 * time.Second).OK()
	w.wantVersion(1, names...)
	w.Read(shop).Has("serial_number=01:00", "not_after=2026-04-01T00:02:01Z", "renew_at=2026-03-02T00:02:01Z")
	w.wantRecords(0)
	for kind, want := range map[string]int{"new-order": 1, "orders": 0, "present": 7, "challenge": 7, "cleanup": 7, "finalize": 1, "alternate": 0} {
		w.wantRequests(kind, want)
	}
	if got := w.last("new-order").payload; got["profile"] != "short" || got["replaces"] != nil {
		t.Errorf("got the order %v", got)
	}
}

func TestACrashAtAnyStepCostsNoSecondOrder(t *testing.T) {
	for commits := 1; commits <= 8; commits++ {
		w := newWorld(t, "directory")
		w.order("shop.example.com").OK()
		w.CrashAfter(commits)
		w.Advance(issued) // the crash may come before or after its end
		w.OnCommit = nil
		w.Advance(issued).OK()
		w.wantVersion(1, "shop.example.com")
		w.wantRequests("new-order", 1)
		w.wantRecords(0)
	}
}

// truncate makes a response end early, after its request has taken effect.
func truncate(_ object, r *response) { r.header.Set("Content-Length", "9999") }

// These tests run in parallel, because the ACME library pauses for half a second after a network error.
func TestAnOrderWhoseResponseIsLostIsFoundInTheList(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "directory")
	w.change(func() { w.orders = []*caOrder{{names: []string{"old.example.com"}, statuses: []string{"pending"}}} })
	w.edit("new-order", truncate)
	w.order("shop.example.com,www.example.com").OK()
	w.Advance(0).OK()
	w.wantFailure("cannot be reached", 5*time.Second)
	w.change(func() {
		pending := []string{"pending", "pending"}
		w.orders = append(w.orders, &caOrder{names: []string{"shop.example.com"}, statuses: pending},
			&caOrder{names: []string{"shop.example.com", "other.example.com"}, statuses: pending},
			&caOrder{names: []string{"shop.example.com", "www.example.com"}, statuses: []string{"invalid", "valid"}})
	})
	w.Advance(5 * time.Second).OK()
	w.Read(shop).Has("state=ordering", "order_url="+w.url+"/order/1")
	w.wantRequests("new-order", 1)
}

func TestNoSecondOrderIsPlacedWhileTheListCannotBeRead(t *testing.T) {
	for _, kind := range []string{"orders", "order"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, "directory")
			w.edit("new-order", func(_ object, r *response) { r.header.Del("Location") })
			w.order("shop.example.com").OK()
			w.Advance(0).OK()
			w.wantFailure("did not return the order's URL", 5*time.Second)
			w.edit(kind, truncate)
			w.Advance(5 * time.Second).OK()
			w.wantFailure("cannot be reached", 10*time.Second)
			w.wantRequests("new-order", 1)
			w.wantRequests(kind, 1)

			w.edit("", nil)
			w.reject(kind, problem(http.StatusNotFound, "malformed"))
			w.Advance(10 * time.Second).OK()
			w.wantRequests("new-order", 2)
		})
	}
}

func TestAFailingStepKeepsTheOrder(t *testing.T) {
	for kind, at := range map[string]time.Duration{"new-order": 0, "order": 0, "authorization": 0, "present": 0, "challenge": time.Minute,
		"finalize": issued, "certificate": issued} {
		w := newWorld(t, "directory")
		w.reject(kind, problem(http.StatusTooManyRequests, "rateLimited"))
		w.order("shop.example.com").OK()
		w.Advance(at).OK()
		w.wantFailure("", 5*time.Second)
		w.Advance(5 * time.Second).OK()
		w.wantFailure("", 10*time.Second)
		w.reject(kind, nil)
		w.Write(shop+"/renew", nil).Has("state=ordering")
		w.Advance(issued).OK()
		w.wantVersion(1, "shop.example.com")
		if len(w.orders) != 1 {
			t.Errorf("a failing %s has cost %d orders", kind, len(w.orders))
		}
	}
}

func TestPausesFollowTheCAAndAreLimited(t *testing.T) {
	for _, c := range []struct {
		status     int
		retryAfter string
		want       time.Duration
	}{
		{http.StatusTooManyRequests, "600", 10 * time.Minute},
		{http.StatusTooManyRequests, "99999999999", day},
		{http.StatusTooManyRequests, time.Now().Add(9 * day).UTC().Format(http.TimeFormat), day},
		{http.StatusBadRequest, "", 5 * time.Minute},
		{499, "7200", 2 * time.Hour},
	} {
		w, refusal := newWorld(t, "directory"), problem(c.status, "rejectedIdentifier")
		refusal.header.Set("Retry-After", c.retryAfter)
		w.reject("new-order", refusal)
		w.order("shop.example.com").OK()
		w.Advance(0).OK()
		w.wantFailure("the CA: rejectedIdentifier: why", c.want)
		w.wantRequests("new-order", 1)
	}
	for status, final := range map[int]bool{399: false, 400: true, 429: false, 499: true, 500: false} {
		if (&refusal{status: status}).final() != final {
			t.Errorf("status %d ends the order: %v", status, !final)
		}
	}
	for failures, want := range map[int]time.Duration{1: 5 * time.Second, 3: 20 * time.Second, 11: time.Hour, 100: time.Hour} {
		if got := pause(5*time.Second, failures, time.Hour); got != want {
			t.Errorf("after %d failures: got %v, want %v", failures, got, want)
		}
	}
}

func TestAnOrderIsAbandonedIfTheCAMisbehaves(t *testing.T) {
	tokens := 0
	for want, c := range map[string]struct {
		kind string
		edit func(object, *response)
	}{
		"a name that was not ordered": {"authorization", func(a object, _ *response) { a["identifier"] = object{"type": "dns", "value": "bank.example.com"} }},
		"no dns-01 challenge":         {"authorization", func(a object, _ *response) { a["challenges"] = []object{{"type": "http-01"}} }},
		"could not validate shop.example.com: it gave no reason": {"authorization", func(a object, _ *response) {
			a["status"] = "invalid"
		}},
		"rejected the order: caa: why": {"order", func(o object, _ *response) { o["status"], o["error"] = "invalid", problem(0, "caa").body }},
		"keeps changing its challenges": {"authorization", func(a object, _ *response) {
			tokens++
			a["challenges"].([]object)[0]["token"] = fmt.Sprint("new", tokens)
		}},
	} {
		w := newWorld(t, "directory")
		w.Write("config/dns/webhook/dns", `{"propagation_delay": "1s"}`).OK()
		w.edit(c.kind, c.edit)
		w.order("shop.example.com").OK()
		published := map[bool]int{true: 2 * maxIdentifiers}[strings.Contains(want, "keeps changing")]
		w.Advance(time.Duration(published) * time.Second).OK()
		w.wantFailure(want, 5*time.Minute)
		w.wantRequests("present", published)
		w.wantRecords(0)
	}
}

func TestAWrongCertificateIsNotStored(t *testing.T) {
	for _, c := range []struct {
		forge func(*x509.Certificate)
		want  string
	}{
		{func(c *x509.Certificate) { c.PublicKey = ed25519.PublicKey(make([]byte, ed25519.PublicKeySize)) }, "for another key"},
		{func(c *x509.Certificate) { c.DNSNames = append(c.DNSNames, strings.Repeat("n", 48<<10)) }, "is malformed"},
		{func(c *x509.Certificate) { c.DNSNames = []string{"other.example.com"} }, "lacks one of the names"},
		{func(c *x509.Certificate) { c.NotAfter = c.NotBefore }, "has expired"},
	} {
		w := newWorld(t, "directory")
		w.change(func() { w.forge = c.forge })
		w.order("shop.example.com").OK()
		w.Advance(issued).OK()
		w.wantFailure(c.want, 5*time.Minute)
		w.Read(shopData).NotFound()
		w.Advance(5*time.Minute + time.Second).OK()
		w.Read(shop).Has("state=failing", "order_url="+w.url+"/order/1")
		w.Advance(time.Minute).OK()
		w.wantFailure(c.want, 10*time.Minute)
		w.change(func() { w.forge = nil })
		w.Write(shop+"/renew", nil).OK()
		w.Advance(issued).OK()
		w.wantVersion(1, "shop.example.com")
	}
}

func TestASlowCAIsAskedLessAndLessOftenForTwoDays(t *testing.T) {
	w := newWorld(t, "directory")
	w.order("shop.example.com").OK()
	w.Advance(0).OK()
	w.edit("authorization", func(a object, _ *response) { a["challenges"].([]object)[0]["status"] = "processing" })
	w.Store.Advance(5 * time.Minute)
	w.Advance(0).OK()
	w.wantNext(time.Minute)
	w.wantRequests("challenge", 0)

	w.edit("order", func(o object, _ *response) { o["status"] = "processing" })
	w.Store.Advance(2*day - 5*time.Minute)
	w.Advance(0).OK()
	w.Read(shop).Has("state=ordering")
	w.wantNext(time.Hour)
	w.Advance(time.Hour).OK()
	w.wantFailure("did not finish the order within two days", 5*time.Minute)
}

func TestANameThatIsValidatedAlreadyGetsNoRecord(t *testing.T) {
	w := newWorld(t, "directory")
	w.edit("new-order", func(object, *response) { w.orders[0].statuses[0] = "valid" })
	w.order("a.example.com,b.example.com").OK()
	w.Advance(issued).OK()
	w.wantVersion(1, "a.example.com", "b.example.com")
	w.wantRequests("present", 1)
}

func TestAnOrderThatIsStillProcessedIsNoFailure(t *testing.T) {
	w := newWorld(t, "directory")
	w.edit("finalize", func(o object, _ *response) { o["status"] = "processing" })
	w.order("shop.example.com").OK()
	w.Advance(issued).OK()
	w.Read(shop).Has("state=ordering")
	w.Advance(time.Second).OK()
	w.wantVersion(1, "shop.example.com")
}

func TestOnlyProblemDocumentsOfTheCAAreQuoted(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "directory")
	w.reject("new-order", &response{http.StatusNotFound, nil, "cAnArY"})
	w.order("shop.example.com").OK()
	w.Advance(0).OK()
	w.Read(shop).Has("failure=the CA: its response is not valid ACME: check directory_url, and the role's profile")
	w.reject("new-order", nil)
	w.edit("order", func(o object, _ *response) {
		o["authorizations"] = []string{strings.Replace(w.url, "https", "http", 1)}
	})
	w.Advance(5 * time.Second).OK()
	w.Read(shop).Has("failure=the CA: it named a URL without TLS")
	if got := clipped("a\x1b"+strings.Repeat("é", 9), 8); got != `"a\x1bé…"` {
		t.Errorf("got %q", got)
	}
}

func TestRecordsThatCannotBeRemovedAreReported(t *testing.T) {
	w := newWorld(t, "directory")
	w.reject("cleanup", problem(http.StatusBadGateway, ""))
	for version := 1; version <= 2; version++ {
		w.order("shop.example.com").OK()
		w.Write(shop+"/renew", nil).OK()
		w.Advance(issued + 154*time.Second).OK()
		w.Read(shop).Has("warning=")
		w.Advance(time.Second).OK()
		w.wantVersion(version, "shop.example.com")
		w.Read(shop).Has("warning=TXT records were left behind: the webhook: cleanup failed with status 502: its own log may say why")
		w.wantRequests("cleanup", version*maxCleanups)
	}
}

func TestAnOrderChecksWhatHasChangedSince(t *testing.T) {
	w := newWorld(t, "directory").obtain()
	w.Write("role/web", `{"allowed_domain_options": "bare_domains"}`).OK()
	w.Write(shop+"/renew", nil).OK()
	w.Advance(0).OK()
	w.wantFailure("the role does not allow", 5*time.Second)

	w.Write("role/web", `{"allowed_domain_options": "subdomains"}`).OK()
	w.reject("present", problem(http.StatusBadGateway, ""))
	w.Advance(5 * time.Second).OK()
	w.Delete("config/dns/webhook/dns").OK()
	w.Advance(10 * time.Second).OK()
	w.wantFailure("no DNS provider serves", 20*time.Second)

	w.Write("config/acme-account/other", object{"directory_url": w.url + "/directory", "trusted_ca": w.cert}).OK()
	w.Write("role/web", `{"acme_account_name": "other"}`).OK()
	w.Delete("config/acme-account/ca").OK()
	w.Advance(20 * time.Second).OK()
	w.wantFailure("the account ca has been deleted", 5*time.Minute)
	w.wantRequests("cleanup", 1)
}

func TestARestoreReschedulesEveryCertificate(t *testing.T) {
	w := newWorld(t, "directory")
	due := w.Now().Add(time.Hour)
	w.Call(func(c *engine.Call) (err error) { // they have no wake-ups, and no role that would let them order
		for i := 0; i <= resumePage && err == nil; i++ {
			err = engine.PutJSON(c, certificateID{"gone", fmt.Sprintf("c%02d", i)}.record(), certificate{Identifiers: []string{"example.com"}, Next: due})
		}
		return err
	}).OK()
	w.Call(func(c *engine.Call) error { return New(time.Now).Wake(c, engine.WentBack) }).OK()
	for _, state := range []string{"ordering", "failing"} {
		w.Advance(time.Hour/2 + time.Second).OK()
		for _, name := range []string{"c00", fmt.Sprint("c", resumePage)} {
			w.Read("certificates/gone/" + name).Has("state=" + state)
		}
	}
}
