package core_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

func version(t *testing.T, c core.Change) string {
	t.Helper()
	if c.Gone {
		return "gone"
	}
	raw, err := engine.MarshalJSON(c.Answer.(*core.Reply).Data)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(raw), `"version":`)
	return strings.TrimRight(rest, "}")
}

// A watch reports the current state, and then each change of that secret only.
func TestWatch(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	l := o.Watch(o.Root, "secret/data/app/db", 0)
	if c := l.Next(); !c.Gone {
		t.Errorf("a secret that is not there: %+v", c)
	}
	last := uint64(0)
	for _, step := range []struct {
		verb       engine.Verb
		path, body string
		want       string
	}{
		{write, "secret/data/app/db", `{"data": {"k": "1"}}`, "1"},
		{write, "secret/data/app/other", `{"data": {"k": "1"}}`, ""},
		{write, "secret/data/app/db", `{"data": {"k": "1"}}`, "2"},
		{engine.VerbDelete, "secret/data/app/db", "", "gone"},
		{write, "secret/undelete/app/db", `{"versions": [2]}`, "2"},
	} {
		o.Must(o.Root, step.verb, step.path, step.body)
		if step.want == "" {
			continue
		}
		c := l.Next()
		if got := version(t, c); got != step.want || c.Index <= last || c.Index > o.Index() {
			t.Errorf("after %v %s it tells of %s at %d, want %s after %d", step.verb, step.path, got, c.Index, step.want, last)
		}
		last = c.Index
	}
	l.Stop()
	if err := l.Wait(); !errors.Is(err, context.Canceled) {
		t.Errorf("it ends with %v", err)
	}
	stopping := make(chan struct{})
	close(stopping)
	err := o.Pipeline.Watch(t.Context(), o.Root, core.Request{Verb: engine.VerbRead, Path: "secret/data/app/db"}, 0,
		core.Listener{Ending: stopping, Begun: func() error { return nil }, Change: func(core.Change) error { return nil }})
	coretest.WantReason(t, err, conclavev1.Reason_REASON_NO_LEADER)
}

// Only repeatable reads without side effects can be watched: no write, no wrapped response, no path that creates a user on each
// read, and no limited-use token.
func TestWhatCannotBeWatched(t *testing.T) {
	t.Parallel()
	bank := coretest.NewPostgres(t)
	o := bank.Harness
	o.Must(o.Root, write, "secret/data/a", `{"data": {"k": "1"}}`)
	few, _ := o.CreateToken(`{"policies": ["root"], "ttl": "1h", "num_uses": 100}`)
	for name, c := range map[string]struct {
		as core.Caller
		q  core.Request
	}{
		"a write":          {o.Root, core.Request{Verb: write, Path: "secret/data/a"}},
		"a wrapped answer": {o.Root, core.Request{Verb: read, Path: "secret/data/a", WrapTTL: time.Minute}},
		"a help text":      {o.Root, core.Request{Verb: read, Path: "secret/data/a", Help: true}},
		"a new user":       {o.Root, core.Request{Verb: read, Path: "db/creds/" + bank.RoleName}},
		"a token for some": {few, core.Request{Verb: read, Path: "secret/data/a"}},
		"no path":          {o.Root, core.Request{Verb: read, Path: "sys/nothing"}},
	} {
		err := o.Pipeline.Watch(t.Context(), c.as, c.q, 0, core.Listener{Begun: func() error { return nil }, Change: func(got core.Change) error {
			return fmt.Errorf("it tells of %+v", got)
		}})
		var told *core.Error
		if !errors.As(err, &told) || told.Reason != conclavev1.Reason_REASON_INVALID {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A caller that loses its permission or its token gets no later events.
func TestWatchesEndWithTheRight(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		take func(o *coretest.Harness, a *core.Auth)
		want conclavev1.Reason
	}{
		"the token is revoked": {func(o *coretest.Harness, a *core.Auth) {
			o.Must(o.Root, write, "auth/token/revoke-accessor", fmt.Sprintf(`{"accessor": %q}`, a.Token.Accessor))
		}, conclavev1.Reason_REASON_UNAUTHENTICATED},
		"the policy is deleted": {func(o *coretest.Harness, _ *core.Auth) {
			o.Must(o.Root, engine.VerbDelete, "sys/policies/acl/team", "")
		},
			conclavev1.Reason_REASON_DENIED},
		"the mount ends": {func(o *coretest.Harness, _ *core.Auth) { o.Must(o.Root, engine.VerbDelete, "sys/mounts/secret", "") },
			conclavev1.Reason_REASON_NOT_FOUND},
	} {
		t.Run(name, func(t *testing.T) {
			o := coretest.New(t)
			o.Must(o.Root, write, "sys/policies/acl/team", coretest.TeamPolicy)
			member, auth := o.CreateToken(`{"policies": ["team"]}`)
			o.Must(member, write, "secret/data/team/x", `{"data": {"k": "1"}}`)
			l := o.Watch(member, "secret/data/team/x", 0)
			l.Next()
			c.take(o, auth)
			if c.want != conclavev1.Reason_REASON_NOT_FOUND {
				o.Must(o.Root, write, "secret/data/team/x", `{"data": {"k": "2"}}`)
			}
			coretest.WantReason(t, l.Wait(), c.want)
		})
	}
}

// A disconnected client resumes from the last index that it knows.
func TestWatchesGoOn(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "secret/data/app/db", `{"data": {"k": "1"}}`)
	known := o.Index()
	o.Must(o.Root, write, "secret/data/app/other", `{"data": {"k": "1"}}`)
	l := o.Watch(o.Root, "secret/data/app/db", known)
	o.Must(o.Root, write, "secret/data/app/db", `{"data": {"k": "2"}}`)
	if got := version(t, l.Next()); got != "2" {
		t.Errorf("it tells of version %s, which was known", got)
	}
	if got := version(t, o.Watch(o.Root, "secret/data/app/db", known).Next()); got != "2" {
		t.Errorf("what has changed meanwhile: %s", got)
	}
}

// A read that consumes, creates or hands out something cannot be watched.
func TestUnwatchable(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "secret/data/app/db", `{"data": {"k": "1"}}`)
	few, _ := o.CreateToken(`{"policies": ["root"], "num_uses": 5}`)
	coretest.WantReason(t, o.Watch(few, "secret/data/app/db", 0).Wait(), conclavev1.Reason_REASON_INVALID)
	coretest.WantReason(t, o.Watch(core.Caller{}, "secret/data/app/db", 0).Wait(), conclavev1.Reason_REASON_UNAUTHENTICATED)
	coretest.WantReason(t, o.Watch(core.Caller{}, "sys/generate-root/attempt", 0).Wait(), conclavev1.Reason_REASON_INVALID)
	coretest.WantReason(t, o.Watch(o.Root, "secret/nothing/app/db", 0).Wait(), conclavev1.Reason_REASON_INVALID)
}

// With any number of writers and watchers, each watcher sees the last change.
func TestWatchesMissNothing(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	var all []*coretest.Watcher
	for i := range 20 {
		all = append(all, o.Watch(o.Root, fmt.Sprintf("secret/data/app/%d", i%2), 0))
	}
	var writers sync.WaitGroup
	for i := range 2 {
		writers.Go(func() {
			for range 50 {
				o.Must(o.Root, write, fmt.Sprintf("secret/data/app/%d", i), `{"data": {"k": "v"}}`)
			}
		})
	}
	writers.Wait()
	for _, l := range all {
		for version(t, l.Next()) != "50" {
		}
	}
}

// Some changes are caused by time, or affect only one watch. The periodic recheck finds them, and wakes no other watch.
func TestWatchesNoticeTime(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		token  string
		happen func(o *coretest.Harness, a *core.Auth)
		want   conclavev1.Reason // 0: the secret is gone
	}{
		"the version expires": {`{"policies": ["team"], "ttl": "1h"}`, func(o *coretest.Harness, _ *core.Auth) { o.Advance(2 * time.Minute) }, 0},
		"a service token ends": {`{"policies": ["team"], "ttl": "30s"}`, func(o *coretest.Harness, _ *core.Auth) { o.Advance(time.Minute) },
			conclavev1.Reason_REASON_UNAUTHENTICATED},
		"a batch token ends": {`{"policies": ["team"], "ttl": "30s", "type": "batch"}`, func(o *coretest.Harness, _ *core.Auth) { o.Advance(time.Minute) },
			conclavev1.Reason_REASON_UNAUTHENTICATED},
		"the token is revoked": {`{"policies": ["team"]}`, func(o *coretest.Harness, a *core.Auth) {
			o.Must(o.Root, write, "auth/token/revoke-accessor", fmt.Sprintf(`{"accessor": %q}`, a.Token.Accessor))
		}, conclavev1.Reason_REASON_UNAUTHENTICATED},
		"the node is sealed now": {`{"policies": ["team"]}`, func(o *coretest.Harness, _ *core.Auth) { seals(o) }, conclavev1.Reason_REASON_SEALED},
	} {
		t.Run(name, func(t *testing.T) {
			o := coretest.New(t)
			o.Must(o.Root, write, "sys/policies/acl/team", coretest.TeamPolicy)
			member, auth := o.CreateToken(c.token)
			o.Must(o.Root, write, "secret/metadata/team/x", `{"delete_version_after": "90s"}`)
			o.Must(o.Root, write, "secret/data/team/x", `{"data": {"k": "1"}}`)
			l := o.Watch(member, "secret/data/team/x", 0)
			if got := version(t, l.Next()); got != "1" {
				t.Fatalf("it tells of %s first", got)
			}
			for waiting := 0; waiting == 0; {
				var woken int
				var err error
				if waiting, woken, err = o.Pipeline.LookAtWatches(); woken != 0 || err != nil {
					t.Fatalf("%d watches were woken although nothing has changed, %v", woken, err)
				}
			}
			c.happen(o, auth)
			// The watch ends with the sealed node's error.
			if waiting, woken, _ := o.Pipeline.LookAtWatches(); waiting == 1 && woken == 0 && len(l.Changes)+len(l.Done) == 0 {
				t.Fatal("the watch sleeps on")
			}
			if c.want != 0 {
				coretest.WantReason(t, l.Wait(), c.want)
			} else if got := version(t, l.Next()); got != "gone" {
				t.Errorf("it tells of %s", got)
			}
		})
	}
}

func seals(o *coretest.Harness) {
	if err := o.Gate.Close(); err != nil {
		o.T.Error(err)
	}
}

// A typed read can be watched like any other.
func TestWatchesOfMessages(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	l := o.Listen(func(ctx context.Context, l core.Listener) error {
		return o.Pipeline.WatchMessage(ctx, o.Root, &conclavev1.GetSecretRequest{Path: "a"}, 0, l)
	})
	if c := l.Next(); !c.Gone {
		t.Errorf("a secret that is not there: %+v", c)
	}
	for n := range uint64(2) {
		o.Must(o.Root, write, "secret/data/a", `{"data": {"k": "v"}}`)
		if got := l.Next().Answer.(*conclavev1.GetSecretResponse).GetSecret().GetVersion().GetVersion(); got != n+1 {
			t.Errorf("it tells of version %d, want %d", got, n+1)
		}
	}
}

// A list can be watched too: added and removed names are reported without waiting for the periodic recheck.
func TestWatchesOfLists(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	watch := func(after uint64) *coretest.Watcher {
		return o.Listen(func(ctx context.Context, l core.Listener) error {
			return o.Pipeline.Watch(ctx, o.Root, core.Request{Verb: engine.VerbList, Path: "secret/metadata/app"}, after, l)
		})
	}
	names := func(c core.Change) string {
		t.Helper()
		if c.Gone {
			return "gone"
		}
		raw, err := engine.MarshalJSON(c.Answer.(*core.Reply).Data)
		if err != nil {
			t.Fatal(err)
		}
		return string(raw)
	}
	l := watch(0)
	if got := names(l.Next()); got != "gone" {
		t.Errorf("an empty list: %s", got)
	}
	for _, step := range []struct {
		verb       engine.Verb
		path, want string
	}{
		{write, "secret/data/app/a", `{"keys":["a"]}`}, {write, "secret/data/app/b", `{"keys":["a","b"]}`},
		{engine.VerbDelete, "secret/metadata/app/a", `{"keys":["b"]}`}, {engine.VerbDelete, "secret/metadata/app/b", "gone"},
	} {
		body := ""
		if step.verb == write {
			body = `{"data": {"k": "v"}}`
		}
		o.Must(o.Root, step.verb, step.path, body)
		for len(l.Changes) == 0 {
			if err := o.Pipeline.PollWatches(); err != nil {
				t.Fatal(err)
			}
		}
		if got := names(l.Next()); got != step.want {
			t.Errorf("after %v %s it tells of %s, want %s", step.verb, step.path, got, step.want)
		}
	}
	o.Must(o.Root, write, "secret/data/app/c", `{"data": {"k": "v"}}`)
	if got := names(watch(o.Index()).Next()); got != `{"keys":["c"]}` {
		t.Errorf("who was cut off hears of %s first, want what there is", got)
	}
}
