package secretsync_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/destination"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
)

// A response without content fails the delivery of one secret, which the status explains. It is delivered when the destination works again.
func TestEmptyResponses(t *testing.T) {
	eachDestination(t, func(w *world) {
		w.Write("sys/syncs/s", w.settings(""))
		intercept := func(out http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
			body, err := io.ReadAll(r.Body)
			if err != nil {
				w.T.Error(err)
			}
			r.Body = io.NopCloser(strings.NewReader(string(body)))
			if !strings.Contains(r.URL.Path+string(body), w.name("broken")) {
				serve(out, r)
			}
		}
		w.Intercept.Store(&intercept)
		w.put("app/broken", "1")
		w.put("app/other", "2")
		w.settle()
		w.wantCopies("other", "2")
		w.wantStatus("1 failing, 1 synced", "!panic")
		w.respond(0, nil)
		w.settle(time.Minute)
		w.wantCopies("broken", "1", "other", "2")
	})
}

// A write or a deletion that gets status 200 from another server does not count, although the reads work.
func TestChangesThatAreNotConfirmed(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"github", "gitlab"} {
		t.Run(kind, func(t *testing.T) {
			w := newWorld(t, kind)
			w.Write("sys/syncs/s", w.settings(""))
			w.put("app/a", "1")
			w.put("app/b", "1")
			w.settle()
			w.respond(http.StatusOK, func(r *http.Request) bool { return r.Method != http.MethodGet })
			w.put("app/a", "2")
			w.Must(w.Root, engine.VerbDelete, "secret/data/app/b", "")
			w.settle()
			w.wantStatus("2 failing", "malformed response")
			w.respond(0, nil)
			w.settle(time.Minute)
			w.wantCopies("a", "2")
		})
	}
}

// buggy is a driver that panics in one method, for the secret "broken".
type buggy struct {
	connection.Driver
	in *atomic.Value // the name of the method
}

func (b buggy) Destination(p syncapi.Place, c *connection.Client) (destination.Driver, error) {
	to, err := b.Driver.(destination.Opener).Destination(p, c)
	b.check("Destination", "broken")
	return buggyDestination{to, b}, err
}

func (b buggy) check(method, name string) {
	if b.in.Load() == method && name == "broken" {
		panic("cAnArY")
	}
}

type buggyDestination struct {
	destination.Driver
	bug buggy
}

func (d buggyDestination) Get(ctx context.Context, name string) (destination.Remote, error) {
	d.bug.check("Get", name)
	return d.Driver.Get(ctx, name)
}

func (d buggyDestination) Put(ctx context.Context, o destination.Object, was destination.Remote, s destination.Stamp) (destination.Remote, error) {
	d.bug.check("Put", o.Name)
	return d.Driver.Put(ctx, o, was, s)
}

// A driver's panic fails only the item that it is called for: in the wake-up's handler, in its external call, and on another goroutine.
func TestPanicsOfDrivers(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"Destination", "Get", "Put"} {
		t.Run(method, func(t *testing.T) {
			w := newWorld(t, "webhook")
			driver := buggy{w.Drivers[w.kind], new(atomic.Value)}
			w.Drivers[w.kind] = driver
			w.Write("sys/syncs/s", w.settings(""))
			w.put("app/before", "1")
			w.settle()

			driver.in.Store(method)
			w.put("app/broken", "2")
			w.settle()
			w.wantCopies("before", "1")
			w.wantStatus("1 failing, 1 synced", "a panic with a string at secretsync/faults_test.go")
			if method != "Destination" {
				w.put("app/before", "3")
				w.settle()
				coretest.WantText(t, w.Values(), "before=3")
			}

			driver.in.Store("")
			w.settle(time.Minute)
			coretest.WantText(t, w.Values(), "broken=2")
			w.wantStatus("2 synced")
		})
	}
}
