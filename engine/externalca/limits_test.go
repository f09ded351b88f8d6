package externalca

import (
	"context"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

// A proxy limits the requests to the CA. It is also the clock of the engine's gate: the mount's clock, plus the time that the gate has slept.
type proxy struct {
	next  http.Handler
	mount *testmount.Mount

	mu         sync.Mutex
	interval   time.Duration
	burst      int
	retryAfter int // in seconds; 0: it names no pause
	slept      time.Duration
	paid       time.Time
	paused     time.Time
	rejected   int
	early      int // requests during a pause
}

func (p *proxy) Now() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mount.Now().Add(p.slept)
}

func (p *proxy) Sleep(_ context.Context, d time.Duration) error {
	p.change(func() { p.slept += d })
	return nil
}

func (p *proxy) change(do func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	do()
}

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	now, allowed := p.Now(), true
	p.change(func() {
		if strings.HasPrefix(r.URL.Path, "/dns") {
			return
		} else if now.Before(p.paused) {
			p.early++
		}
		if p.paid.Before(now) {
			p.paid = now
		}
		if allowed = p.paid.Sub(now) < time.Duration(p.burst)*p.interval; allowed {
			p.paid = p.paid.Add(p.interval)
			return
		}
		p.rejected++
		if p.retryAfter > 0 {
			p.paused = now.Add(time.Duration(p.retryAfter) * time.Second)
			w.Header().Set("Retry-After", fmt.Sprint(p.retryAfter))
		}
	})
	if allowed {
		p.next.ServeHTTP(w, r)
		return
	}
	w.Header().Set("Content-Type", "text/html")
	w.WriteHeader(http.StatusTooManyRequests)
	fmt.Fprint(w, "<html><h1>429 Too Many Requests</h1></html>")
}

func namesBelow(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("n", i, ".example.com"))
	}
	return names
}

func TestAThrottledRequestIsRepeatedAlone(t *testing.T) {
	w, names := newWorld(t, "directory"), namesBelow(10)
	w.order(strings.Join(names, ",")).OK()
	w.Advance(issued).OK()
	w.wantVersion(1, names...)
	w.wantRequests("authorization", 20)
	w.wantRequests("challenge", 10)
	if w.proxy.rejected == 0 {
		t.Error("no request was throttled")
	}
}

// No step gets through all names here, because the pauses are longer than a step.
func TestAnOrderResumesAfterAPause(t *testing.T) {
	t.Parallel()
	w, names := newWorld(t, "directory"), namesBelow(10)
	w.proxy.change(func() { w.proxy.interval, w.proxy.burst, w.proxy.retryAfter = 6*time.Second, 10, 60 })
	w.order(strings.Join(names, ",")).OK()
	w.Advance(0).OK()
	w.wantFailure("has asked for a pause", time.Minute)
	w.Advance(10 * time.Minute).OK()
	w.wantVersion(1, names...)
	w.wantRequests("new-order", 1)
	w.wantRequests("challenge", 10)
	if w.proxy.early > 0 {
		t.Errorf("%d requests came during a pause", w.proxy.early)
	}
}

func TestTheLimitOfOneOrderPausesNoOther(t *testing.T) {
	w, limit := newWorld(t, "directory"), problem(http.StatusTooManyRequests, "rateLimited")
	limit.header.Set("Retry-After", "3600")
	w.reject("new-order", limit)
	w.Write("certificates/web/other", `{"identifiers": "other.example.com"}`).OK()
	w.Advance(0).OK()
	w.reject("new-order", nil)
	w.obtain()
}

func TestARenewalKeepsReplacesAfterABusyCA(t *testing.T) {
	for _, status := range []int{http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusServiceUnavailable} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, "directory").obtain()
			w.reject("new-order", problem(status, "rateLimited"))
			w.Write(shop+"/renew", nil).OK()
			w.Advance(15 * time.Second).OK()
			w.wantFailure("rateLimited", 20*time.Second)
			if status != http.StatusInternalServerError && w.last("new-order").payload["replaces"] == nil {
				t.Error("a busy CA got an order without replaces")
			}
			w.reject("new-order", nil)
			w.Advance(20*time.Second + issued).OK()
			w.wantVersion(2, "shop.example.com")
			if w.last("new-order").payload["replaces"] != ".AQA" {
				t.Errorf("got the order %v", w.last("new-order").payload)
			}
		})
	}
}

func TestNoSecondOrderIsPlacedWhileTheListIsThrottled(t *testing.T) {
	w := newWorld(t, "directory")
	w.edit("new-order", func(_ object, r *response) { r.header.Del("Location") })
	w.reject("orders", problem(http.StatusTooManyRequests, "rateLimited"))
	w.order("shop.example.com").OK()
	w.Advance(5 * time.Second).OK()
	w.wantFailure("rateLimited", 10*time.Second)
	w.wantRequests("new-order", 1)
}

// A provider that fails after each second change gets no change twice.
func TestDNSChangesThatHaveSucceededAreKept(t *testing.T) {
	w, names, changes := newWorld(t, "directory"), namesBelow(10), 0
	w.change(func() {
		w.intercept = func(kind string, r *response) {
			if kind == "present" || kind == "cleanup" {
				if changes++; changes%3 == 0 {
					r.status = http.StatusTooManyRequests
				}
			}
		}
	})
	w.order(strings.Join(names, ",")).OK()
	w.Advance(5 * time.Minute).OK()
	w.wantVersion(1, names...)
	w.Read(shop).Has("warning=")
	if changes-changes/3 != 2*len(names) {
		t.Errorf("got %d changes, of which each third has failed", changes)
	}
}

// A zone stands in for Route 53. A change is on all name servers, and so visible to the CA, only after syncTime.
type zone struct {
	w         *world
	denied    bool // GetChange
	submitted []time.Time
}

const syncTime = 100 * time.Second

func (z *zone) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	z.w.mu.Lock()
	defer z.w.mu.Unlock()
	var batch struct {
		Name  string `xml:"ChangeBatch>Changes>Change>ResourceRecordSet>Name"`
		Value string `xml:"ChangeBatch>Changes>Change>ResourceRecordSet>ResourceRecords>ResourceRecord>Value"`
	}
	id := len(z.submitted)
	_, err := fmt.Sscanf(r.URL.Path, "/2013-04-01/change/C%d", &id)
	switch {
	case err == nil && z.denied:
		out.WriteHeader(http.StatusForbidden)
		fmt.Fprint(out, "<ErrorResponse><Error><Code>AccessDenied</Code><Message>AKIA may not perform route53:GetChange</Message></Error></ErrorResponse>")
		return
	case err != nil && xml.NewDecoder(r.Body).Decode(&batch) != nil:
		fmt.Fprint(out, "<R><ResourceRecordSets/></R>")
		return
	case err != nil:
		z.submitted = append(z.submitted, z.w.Now())
		z.w.published[batch.Name+" "+strings.Trim(batch.Value, `"`)] = z.w.Now().Add(syncTime - time.Minute)
	}
	status := map[bool]string{false: "PENDING", true: "INSYNC"}[z.w.Now().Sub(z.submitted[id]) >= syncTime]
	fmt.Fprintf(out, "<R><ChangeInfo><Id>/change/C%d</Id><Status>%s</Status></ChangeInfo></R>", id, status)
}

func withZone(t *testing.T, denied bool, delay string) *world {
	w := newWorld(t, "directory")
	server := httptest.NewServer(&zone{w: w, denied: denied})
	t.Cleanup(server.Close)
	w.Delete("config/dns/webhook/dns").OK()
	w.Write("config/dns/aws-route53/aws", object{"identifiers": "*.example.com", "hosted_zone_id": "Z1", "access_key_id": "AKIA",
		"secret_access_key": "cAnArY", "endpoint": server.URL, "propagation_delay": delay}).OK()
	w.order("a.example.com,b.example.com").OK()
	return w
}

func TestRoute53IsAwaitedUntilInSync(t *testing.T) {
	w := withZone(t, false, "60s")
	w.Advance(syncTime - time.Second).OK()
	w.Read(shop).Has("state=ordering")
	w.wantRequests("challenge", 0)
	w.Advance(time.Minute).OK()
	w.wantVersion(1, "a.example.com", "b.example.com")
	w.Read(shop).Has("warning=")
}

func TestAKeyWithoutGetChangeStillWorks(t *testing.T) {
	w := withZone(t, true, "100s")
	w.Advance(syncTime + time.Second).OK()
	w.wantVersion(1, "a.example.com", "b.example.com")
	if got := w.Read(shop).Get("warning"); !strings.Contains(got, "AccessDenied ([redacted] may not perform route53:GetChange)") {
		t.Errorf("got the warning %q", got)
	}
}
