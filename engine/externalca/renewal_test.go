package externalca

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

func TestACertificateIsRenewedWithAThirdOfItsLifetimeLeft(t *testing.T) {
	w := newWorld(t, "directory")
	w.change(func() { w.lifetime = 3 * day })
	first := w.obtain().Read(shopData).Get("private_key")
	w.wantNext(time.Hour)
	w.Advance(time.Hour).OK()
	w.wantNext(checkInterval)
	w.Advance(2*day - time.Hour - time.Second).OK()
	w.Read(shop).Has("state=issued", "warning=")
	w.Advance(time.Second).OK()
	w.Read(shop).Has("state=ordering", "version=1")
	w.Advance(issued).OK()
	w.wantVersion(2, "shop.example.com")
	if got := w.last("new-order").payload["replaces"]; got != ".AQA" || w.Read(shopData).Get("private_key") == first {
		t.Errorf("the order replaces %v, or the key is the same", got)
	}
	w.Send(engine.VerbRead, shopData, `{"version": 1}`).Has("private_key="+first, "serial_number=01:00")
}

func TestRenewalsDoNotFollowEachOtherInALoop(t *testing.T) {
	for lifetime, want := range map[time.Duration]time.Duration{30 * time.Second: time.Minute, 100 * time.Minute: 10 * time.Minute} {
		w := newWorld(t, "directory")
		w.change(func() { w.lifetime = lifetime })
		w.obtain().wantNext(want)
	}
}

func TestARenewalDoesNotDependOnReplacing(t *testing.T) {
	t.Parallel()
	for status, attempts := range map[int]int{http.StatusConflict: 2, http.StatusInternalServerError: 3*3 + 1} { // the library tries three times
		w := newWorld(t, "directory").obtain()
		w.edit("new-order", func(_ object, r *response) {
			if w.sent["new-order"].payload["replaces"] != nil {
				*r, w.orders = *problem(status, "alreadyReplaced"), w.orders[:1]
			}
		})
		w.Write(shop+"/renew", nil).OK()
		w.Advance(15*time.Second + issued).OK()
		w.wantVersion(2, "shop.example.com")
		w.wantRequests("new-order", 1+attempts)
	}
}

func TestOnlyACertificateOfTheSameAccountAndNamesIsReplaced(t *testing.T) {
	w := newWorld(t, "directory").obtain()
	renew := func(version int) {
		t.Helper()
		w.Advance(issued).OK()
		w.wantVersion(version, "www.example.com")
		if w.last("new-order").payload["replaces"] != nil {
			t.Errorf("version %d replaces another", version)
		}
	}
	w.order("www.example.com").Has("state=ordering")
	renew(2)
	w.Write("config/acme-account/other", object{"directory_url": w.url + "/directory", "trusted_ca": w.cert}).OK()
	w.Write("role/web", `{"acme_account_name": "other"}`).OK()
	w.Write(shop+"/renew", nil).OK()
	renew(3)
}

func TestTheCAsRenewalWindowIsFollowedWithinLimits(t *testing.T) {
	for _, c := range []struct{ start, end, retryAfter, renewAt, next time.Duration }{
		{start: 59 * day, end: 61 * day, renewAt: 60 * day, next: checkInterval},
		{start: 2 * time.Hour, renewAt: 2*time.Hour + time.Second, next: time.Hour + time.Second},
		{start: 70 * day, retryAfter: 3 * time.Hour, renewAt: 70*day + time.Second, next: 2 * time.Hour},
		{start: 89 * day, retryAfter: 9 * day, renewAt: 81 * day, next: day},
		{start: 70 * day, retryAfter: time.Hour, renewAt: 70*day + time.Second, next: time.Minute},
	} {
		w := newWorld(t, "ari")
		from := w.Now().Add(issued)
		w.change(func() {
			w.window = object{"start": from.Add(c.start), "end": from.Add(max(c.end, c.start+2*time.Second))}
		})
		w.edit("window", func(_ object, r *response) {
			if c.retryAfter != 0 {
				r.header.Set("Retry-After", from.Add(c.retryAfter).Format(http.TimeFormat))
			}
		})
		w.obtain().Advance(time.Hour).OK()
		w.Read(shop).Has("renew_at=" + from.Add(c.renewAt).Format(time.RFC3339))
		w.wantNext(c.next)
	}
}

func TestMissingRenewalInformationIsAWarning(t *testing.T) {
	w := newWorld(t, "directory").obtain()
	account := object{"directory_url": w.url + "/directory", "trusted_ca": w.cert}
	w.Write("config/acme-account/other", account).OK()
	w.Write("role/web", `{"acme_account_name": "other"}`).OK()
	w.Delete("config/acme-account/ca").OK()
	w.Advance(time.Hour).OK()
	w.Read(shop).Has("state=issued", "warning="+noRenewalInfo+"the account that ordered this version has been deleted")
	w.wantNext(time.Hour)
	w.Write(shop+"/revoke", nil).Invalid("has been deleted")
	w.Write("config/acme-account/ca", account).OK()
	w.Advance(time.Hour).OK()
	w.Read(shop).Has("warning=")
}

func TestARevokedCertificateIsReplaced(t *testing.T) {
	w := newWorld(t, "directory")
	w.Write(shop+"/revoke", nil).Invalid("no such certificate")
	w.order("shop.example.com").OK()
	w.Write(shop+"/revoke", nil).Invalid("not been issued yet")
	w.obtain().Write(shop+"/revoke", `{"version": 2}`).Invalid("no such version")
	w.reject("revoke", problem(http.StatusForbidden, "unauthorized"))
	w.Write(shop+"/revoke", nil).Outside("unauthorized")
	w.Read(shop).Has("state=issued", "revoked=")

	w.reject("revoke", nil)
	w.Write(shop+"/revoke", `{"key_compromise": true}`).Has("state=ordering", "revoked=true")
	if q := w.last("revoke"); q.payload["reason"] != 1.0 || q.header.JWK == nil {
		t.Errorf("a compromise must be proved with the certificate's key: got %+v", q)
	}
	w.Advance(issued).OK()
	w.wantVersion(2, "shop.example.com")
	w.reject("revoke", problem(http.StatusBadRequest, "alreadyRevoked"))
	w.Write(shop+"/revoke", `{"version": 1}`).Has("state=issued", "revoked=")
	if q := w.last("revoke"); q.payload["reason"] != 0.0 || q.header.KID != w.url+"/account" {
		t.Errorf("got %+v", q)
	}
}

func TestARepeatedHandlerDoesNotRevokeANewerVersion(t *testing.T) {
	w := newWorld(t, "directory").obtain()
	id := certificateID{"web", "shop"}
	w.edit("revoke", func(object, *response) { // version 2 is stored before the request commits
		w.intercept = nil
		c := &engine.Call{Tx: w.Store.Begin(w.Info.ID)}
		x, err := id.load(c)
		b, errBundle := readBundle(c, id, 1)
		x.Current.Number, b.Number = 2, 2
		if err := errors.Join(err, errBundle, putBundle(c, id, b), engine.PutJSON(c, id.record(), x), c.Tx.(*enginetest.Tx).Commit()); err != nil {
			t.Error(err)
		}
	})
	w.Write(shop+"/revoke", nil).Has("version=2", "revoked=")
}

func TestTenVersionsAreKeptUntilTheCertificateIsDeleted(t *testing.T) {
	w := newWorld(t, "directory").obtain()
	for range keptVersions {
		w.Write(shop+"/renew", nil).OK()
		w.Advance(issued).OK()
	}
	version := func(n int) *testmount.Reply { return w.Send(engine.VerbRead, shopData, object{"version": n}) }
	version(1).NotFound()
	version(12).NotFound()
	for n := 2; n <= 11; n++ {
		version(n).Has(fmt.Sprintf("serial_number=01:%02x", n-1))
	}
	w.Delete(shop).OK()
	for n := range 12 {
		version(n).NotFound()
	}
	w.wantNoRecord()
}

func (w *world) wantNoRecord() {
	w.t.Helper()
	if names, err := engine.RecordNames(w.Store.Begin(w.Info.ID), engine.Path{certificateDir}); len(names) > 0 || err != nil {
		w.t.Errorf("got the records %v, %v", names, err)
	}
}

func TestAnOpenOrderEndsWithItsNamesOrItsCertificate(t *testing.T) {
	w := newWorld(t, "directory")
	w.order("a.example.com,b.example.com").OK()
	w.Advance(time.Second).OK()
	w.Caller.DisplayName = "bob"
	w.order("b.example.com,a.example.com").Has(`identifiers=["a.example.com","b.example.com"]`, "order_url="+w.url+"/order/0")
	w.order("c.example.com").Has("owner=ann", "order_url=")
	w.Advance(0).OK()
	w.wantRecords(1)
	w.List("certificates/web").Has(`keys=["shop"]`)
	w.List("certificates/other").NotFound()
	w.Delete("role/web").Invalid("such as shop")

	w.Delete(shop).OK()
	w.Delete(shop).OK()
	w.Read(shop).NotFound()
	w.List("certificates/web").NotFound()
	w.Write(shop+"/renew", nil).Invalid("no such certificate")
	w.wantInventory(time.Hour, 9, "false")
	w.Advance(time.Hour).OK()
	w.wantRecords(0)
	w.wantNoRecord()
	w.wantRequests("new-order", 2)
}

func (w *world) wantInventory(within time.Duration, limit int, want string) {
	w.t.Helper()
	var got string
	w.Call(func(c *engine.Call) error {
		found, more, err := New(time.Now).Expiring(c, engine.ExpiryQuery{From: c.Now(), To: c.Now().Add(within), Limit: limit})
		got = ""
		for _, e := range found {
			got += strings.TrimSuffix(e.Name, ".example.com") + " "
			if !e.RenewBy.IsZero() {
				got += fmt.Sprint(e.Expires.Sub(e.RenewBy), " ")
			}
			if e.Failure != "" {
				got += "failing "
			}
		}
		got += fmt.Sprint(more)
		return err
	}).OK()
	if got != want {
		w.t.Errorf("got the inventory %q, want %q", got, want)
	}
}

func TestTheInventoryShowsExpiriesAndLastingFailures(t *testing.T) {
	w := newWorld(t, "directory").obtain()
	w.wantInventory(90*day, 9, "false")
	w.reject("new-order", problem(http.StatusTooManyRequests, "rateLimited"))
	w.Write("certificates/web/www", `{"identifiers": "www.example.com"}`).OK()
	w.Advance(154 * time.Second).OK()
	w.wantInventory(90*day, 1, "shop 540h0m0s false")
	w.Advance(time.Second).OK()
	w.wantInventory(90*day, 2, "www failing shop 540h0m0s false")
	w.wantInventory(90*day, 1, "www failing true")

	w.Delete("certificates/web/www").OK()
	w.reject("new-order", problem(http.StatusForbidden, "caa"))
	w.Write(shop+"/renew", nil).OK()
	w.Advance(0).OK()
	w.wantInventory(90*day, 9, "shop 540h0m0s failing false")
	c := &engine.Call{Tx: w.Store.Begin(w.Info.ID)}
	if found, _, err := New(time.Now).Expiring(c, engine.ExpiryQuery{To: w.Now().Add(99 * day), Limit: 9, Authorities: true}); found != nil || err != nil {
		t.Errorf("got the CAs %v, %v", found, err)
	}
	w.Store.Advance(91 * day)
	w.wantInventory(90*day, 9, "false")
}

func TestScansAndIncidentsKnowOnlyIssuedCertificates(t *testing.T) {
	w := newWorld(t, "directory").obtain()
	w.Write("certificates/web/a", `{"identifiers": "a.example.com"}`).OK()
	w.Write("certificates/web/z", `{"identifiers": "z.example.com"}`).OK()
	for rest, want := range map[string]bool{"web/shop": true, "web/a": false, "a:b/shop": false, "web/a:b": false} {
		var item *engine.Item
		w.Call(func(c *engine.Call) (err error) { item, err = describeData(c, rest); return err }).OK()
		if (item != nil) != want {
			t.Errorf("%s: got %+v", rest, item)
		}
	}
	values := map[string]string{}
	for _, each := range []manifest.Values{newestKeys, providerValues(webhookProviders)} {
		w.Call(func(c *engine.Call) error {
			return each(c, func(path, field, value string) { values[path+" "+field] = value })
		}).OK()
	}
	if values[shopData+" private_key"] != w.Read(shopData).Get("private_key") || values["config/dns/webhook/dns password"] != "secret" {
		t.Errorf("got values for %v", slices.Sorted(maps.Keys(values)))
	}
}
