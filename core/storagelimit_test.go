package core_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Each limit of these tests has room for two of largeBody.
const testStorageLimit = 25_000

var largeBody = `{"v": "` + strings.Repeat("x", 10_000) + `"}`

const storagePolicy = `path "auth/token/create*" { capabilities = ["update"] }
path "secret/*" { capabilities = ["create", "update", "delete"] }`

type storageTest struct{ coretest.Usage }

func newStorageTest(t *testing.T, limits core.StorageLimits) storageTest {
	t.Parallel()
	f := storageTest{coretest.NewUsage(t)}
	f.Storage = limits
	f.Pipeline = f.NewNode()
	return f
}

func (f storageTest) put(c core.Caller, name string) error {
	_, err := f.Send(c, engine.VerbWrite, "cubbyhole/"+name, largeBody)
	return err
}

func (f storageTest) wrap(c core.Caller, key string) (*core.Reply, error) {
	return f.SendOnceTo(f.Pipeline, key, time.Minute, c, engine.VerbWrite, "sys/wrapping/wrap", largeBody)
}

func (f storageTest) create(c core.Caller, route string) core.Caller {
	return coretest.CallerOf(f.Must(c, engine.VerbWrite, "auth/token/"+route, `{}`).Auth)
}

func (f storageTest) ok(errs ...error) {
	f.T.Helper()
	if err := errors.Join(errs...); err != nil {
		f.T.Fatal(err)
	}
}

// full checks that err names the setting of a limit.
func (f storageTest) full(err error, kind string) *core.Error {
	f.T.Helper()
	e, ok := errors.AsType[*core.Error](err)
	if !ok || e.Reason != conclavev1.Reason_REASON_QUOTA || !strings.Contains(e.Hint, "limits.max_"+kind+"_bytes") {
		f.T.Fatalf("got %v, want the limit on %s", err, kind)
	}
	return e
}

func errorOf(_ *core.Reply, err error) error { return err }

func TestCubbyholeLimit(t *testing.T) {
	f := newStorageTest(t, core.StorageLimits{Cubbyhole: testStorageLimit})
	web, other := f.NewApp("web", storagePolicy), f.NewApp("other", storagePolicy)
	f.ok(f.put(web, "a"))
	snapshot := f.Snapshot()
	f.ok(f.put(web, "b"), f.put(other, "a"), f.put(other, "b"))
	orphan := f.create(web, "create-orphan")
	for _, c := range []core.Caller{web, f.LoginApp("web"), f.create(web, "create"), orphan, f.create(orphan, "create")} {
		f.full(f.put(c, "c"), "cubbyhole")
	}
	if want := metrics.OverStorageLimit.Is(5, "cubbyhole"); !slices.ContainsFunc(f.Pipeline.Numbers(), func(s metrics.Sample) bool {
		return fmt.Sprint(s) == fmt.Sprint(want)
	}) {
		t.Error("the metric does not count five rejections")
	}

	f.Restore(snapshot) // removes b
	f.ok(f.put(web, "b"))
	f.Storage.Cubbyhole = 100
	f.Pipeline = f.NewNode()
	f.Must(web, engine.VerbRead, "cubbyhole/b", "")
	f.ok(f.put(web, "b")) // no growth
	f.Storage.Cubbyhole = testStorageLimit
	f.Pipeline = f.NewNode()
	f.full(f.put(web, "c"), "cubbyhole")

	f.Must(web, engine.VerbDelete, "cubbyhole/a", "")
	f.ok(f.put(web, "c"))
	f.Must(web, engine.VerbWrite, "auth/token/revoke-self", "")
	web = f.LoginApp("web")
	f.ok(f.put(web, "a"), f.put(web, "b"))
	f.Storage.Cubbyhole = -1
	f.Pipeline = f.NewNode()
	f.ok(f.put(web, "c"))
}

// Each token that the root token creates is an identity, together with its descendants.
func TestStorageLimitWithoutAnEntity(t *testing.T) {
	f := newStorageTest(t, core.StorageLimits{Cubbyhole: testStorageLimit})
	f.PutPolicy("p", storagePolicy)
	first, _ := f.CreateToken(`{"policies": ["p"], "display_name": "root"}`)
	second, _ := f.CreateToken(`{"policies": ["p"]}`)
	f.ok(f.put(first, "a"), f.put(f.create(first, "create"), "a"), f.put(second, "a"), f.put(f.Root, "a"))
	f.full(f.put(f.create(f.create(first, "create-orphan"), "create"), "a"), "cubbyhole")
}

func TestConcurrentWritersCannotExceedAStorageLimit(t *testing.T) {
	f := newStorageTest(t, core.StorageLimits{Cubbyhole: testStorageLimit})
	web, otherNode := f.NewApp("web", storagePolicy), f.NewNode()
	f.ok(f.put(web, "a"))
	f.Ledger.BeforePropose = func() { f.ok(errorOf(f.SendOnceTo(otherNode, "", 0, web, engine.VerbWrite, "cubbyhole/b", largeBody))) }
	f.full(f.put(web, "c"), "cubbyhole")
}

func TestWrappedLimit(t *testing.T) {
	f := newStorageTest(t, core.StorageLimits{Wrapped: testStorageLimit})
	web, other := f.NewApp("web", storagePolicy), f.NewApp("other", storagePolicy)
	first, err := f.wrap(web, "k")
	f.ok(err, errorOf(f.wrap(web, "")), errorOf(f.wrap(other, "")))
	f.Pipeline = f.NewNode()
	f.full(errorOf(f.wrap(f.LoginApp("web"), "")), "wrapped")
	if again, err := f.wrap(web, "k"); err != nil || again.Wrap.Accessor != first.Wrap.Accessor {
		t.Errorf("a retry at the limit: %v", err)
	}

	moved := f.Must(core.Caller{Token: first.Wrap.Token}, engine.VerbWrite, "sys/wrapping/rewrap", "")
	f.full(errorOf(f.wrap(web, "")), "wrapped")
	f.Must(core.Caller{Token: moved.Wrap.Token}, engine.VerbWrite, "sys/wrapping/unwrap", "")
	f.ok(errorOf(f.wrap(web, "")))

	login := func(role string) error {
		return errorOf(f.SendOnceTo(f.Pipeline, "", time.Minute, coretest.CallerAt("10.1.2.3"), engine.VerbWrite, "auth/approle/login",
			`{"role_id": "id-`+role+`"}`))
	}
	for n := 0; err == nil && n < 10; n++ {
		err = login("web")
	}
	f.full(err, "wrapped")
	f.ok(login("other"))

	f.Advance(2 * time.Minute)
	_, err = f.Ledger.Propose(t.Context(), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpExpireLeases, Number: 100}}})
	f.ok(err, errorOf(f.wrap(web, "")), errorOf(f.wrap(web, "")))
}

// A node of the last release could not count records.
func TestStorageLimitsWaitForTheFeatureLevel(t *testing.T) {
	t.Parallel()
	f := storageTest{coretest.Usage{Harness: coretest.New(t)}}
	f.Storage.Cubbyhole = testStorageLimit
	f.Pipeline = f.NewNode()
	f.ok(f.put(f.Root, "a"), f.put(f.Root, "b"), f.put(f.Root, "c"))
	f.RaiseLevel()
	f.Must(f.Root, engine.VerbRead, "cubbyhole/a", "")
	f.Must(f.Root, engine.VerbDelete, "cubbyhole/a", "")
	f.ok(f.put(f.Root, "b"), f.put(f.Root, "d"))
	f.full(f.put(f.Root, "e"), "cubbyhole")
}

func TestIdempotencyLimit(t *testing.T) {
	f := newStorageTest(t, core.StorageLimits{Idempotency: 3000})
	web, other := f.NewApp("web", storagePolicy), f.NewApp("other", storagePolicy)
	write := func(c core.Caller, key string) error {
		return errorOf(f.SendOnce(key, c, engine.VerbWrite, "cubbyhole/"+key, `{"a": "b"}`))
	}
	f.ok(write(web, "k00"))
	for range 10 { // retries take no space
		f.ok(write(web, "k00"))
	}
	var stored atomic.Int64
	var all sync.WaitGroup
	for n := range 10 {
		all.Go(func() {
			if write(web, fmt.Sprint("k1", n)) == nil {
				stored.Add(1)
			}
		})
	}
	all.Wait()
	if stored.Load() < 4 || stored.Load() > 6 {
		t.Errorf("%d more records of about 450 bytes were stored", stored.Load())
	}
	wait := f.full(write(f.LoginApp("web"), "new"), "idempotency").RetryAfter
	f.full(write(web, "new"), "idempotency")
	f.MustFail(web, engine.VerbRead, "cubbyhole/new", "")
	f.full(errorOf(f.SendOnce("login", coretest.CallerAt("10.1.2.3"), engine.VerbWrite, "auth/approle/login", `{"role_id": "id-web"}`)), "idempotency")
	f.ok(write(other, "new"), write(web, "k00"),
		errorOf(f.SendOnce("put", web, engine.VerbWrite, "secret/data/a", `{"data": {"a": "b"}}`)),
		errorOf(f.SendOnce("renew", web, engine.VerbWrite, "auth/token/renew-self", "")),
		errorOf(f.SendOnce("delete", web, engine.VerbDelete, "cubbyhole/k00", "")),
		errorOf(f.SendOnce("revoke", f.LoginApp("web"), engine.VerbWrite, "auth/token/revoke-self", "")))

	f.Advance(wait - time.Second)
	f.full(write(web, "new"), "idempotency")
	f.Advance(time.Second)
	f.ok(write(web, "new"))
}

// Unwrapping frees a wrapped response, and must not keep it in an idempotency record without limit.
func TestIdempotencyLimitWithoutAToken(t *testing.T) {
	f := newStorageTest(t, core.StorageLimits{Idempotency: testStorageLimit})
	unwrap := func(address string, r *core.Reply) error {
		c := coretest.CallerAt(address)
		c.Token = r.Wrap.Token
		return errorOf(f.SendOnce("k", c, engine.VerbWrite, "sys/wrapping/unwrap", ""))
	}
	var all [3]*core.Reply
	for i := range all {
		var err error
		all[i], err = f.wrap(f.Root, "")
		f.ok(err)
	}
	f.ok(unwrap("192.0.2.1", all[0]), unwrap("192.0.2.1", all[1]))
	f.full(unwrap("192.0.2.1", all[2]), "idempotency")
	f.ok(unwrap("192.0.2.2", all[2]))
}
