package secretsync_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

func (w *world) wantValues(want string) {
	w.T.Helper()
	if got := w.Values(); got != want {
		w.T.Fatalf("the destination has %q, want %q", got, want)
	}
}

func TestValueFormats(t *testing.T) {
	t.Parallel()
	const object = `{"o":{"z":"<","a":1.50},"port":5432}`
	for _, c := range []struct{ settings, want, status string }{
		{``, `bin=` + "\xff" + ` db=` + object + ` url=u`, "3 synced"},
		{`, "value_format": "json"`, `bin={"value":"/w=="} db=` + object + ` url={"value":"u"}`, "3 synced"},
		{`, "value_format": "raw"`, "bin=\xff url=u", "1 blocked, 2 synced"},
		{`, "value_format": "raw", "fields": "port"`, "db=5432", "2 skipped, 1 synced"},
		{`, "value_format": "fields", "fields": "port,value", "key_names": "port=PORT"`, "bin/value=\xff db/PORT=5432 url/value=u", "3 synced"},
		{`, "value_format": "legacy"`, `bin={"value":"/w=="} db={"o":"{\"z\":\"\\u003c\",\"a\":1.50}","port":"5432"} url={"value":"u"}`,
			"3 synced, 3 with a wrong encoding"},
		{`, "destination": "aws-ssm"`, `/bin=/w== /db/o={"z":"<","a":1.50} /db/port=5432 /url=u`, "3 synced"},
		{`, "destination": "aws-ssm", "value_format": "json"`, `/bin={"value":"/w=="} /db=` + object + ` /url={"value":"u"}`, "3 synced"},
		{`, "destination": "aws-ssm", "value_format": "legacy", "fields": "value"`, `/bin/value=/w== /url/value=u`, "1 skipped, 2 synced, 2 with a wrong encoding"},
		{`, "key_names": "port=o"`, "bin=\xff url=u", "1 blocked, 2 synced"},
	} {
		t.Run(c.settings, func(t *testing.T) {
			w := newWorld(t, "aws")
			w.putBinary("app/bin", "value", "\xff")
			w.Write("secret/data/app/db", `{"data": {"port": 5432, "o": {"z": "<", "a": 1.50}}}`)
			w.Write("secret/data/app/url", `{"data": {"value": "u"}}`)
			if plan := w.plan(w.Root, w.settings(c.settings)); strings.Contains(plan, "base64") != strings.Contains(c.want, "/w==") {
				t.Errorf("the plan does not say what becomes base64:\n%s", plan)
			}
			w.Write("sys/syncs/s", w.settings(c.settings))
			w.settle(time.Minute, time.Hour, time.Minute)
			w.wantValues(c.want)
			w.wantStatus(c.status)
		})
	}
}

func TestAnAdoptedNameKeepsItsForm(t *testing.T) {
	w := newWorld(t, "aws")
	w.Put("/db", `{ "port": 5432, "host": "\u0068" }`)
	w.Put("wrapped", `{"value": "1"}`)
	w.Put("/list", "a,b")
	w.Change(func() { w.Secrets["/list"].Type = "StringList" })
	w.Write("secret/data/app/db", `{"data": {"host": "h", "port": 5432}}`)
	w.Write("secret/data/app/wrapped", `{"data": {"value": "1"}}`)
	w.Write("secret/data/list", `{"data": {"value": "a,b"}}`)
	w.Write("sys/syncs/s", w.settings(`, "adopt": "/db,wrapped"`))
	w.Write("sys/syncs/t", `{"source": "secret/list", "connection": "to", "destination": "aws-ssm", "adopt": "/list"}`)
	w.settle(time.Minute, time.Hour, time.Minute)
	w.wantStatus("2 synced")
	if w.Writes.Load() != 0 {
		t.Errorf("equal values were written: %s", w.Values())
	}
	for _, value := range []string{"2", "3"} {
		w.Write("secret/data/app/wrapped", `{"data": {"value": "`+value+`"}}`)
		w.Write("secret/data/list", `{"data": {"value": "`+value+`"}}`)
		w.settle(time.Minute)
	}
	coretest.WantText(t, w.Values(), `/list=3 wrapped={"value":"3"}`)
	w.Change(func() { coretest.WantText(t, w.Secrets["/list"].Type, "StringList") })
}

func TestParameterStoreRules(t *testing.T) {
	w := newWorld(t, "aws")
	w.put("app/aws-keys", "1")
	w.put("app/template", "{{ name }}")
	w.put("app/a", "1")
	settings, rules := w.settings(`, "destination": "aws-ssm"`), []string{"aws or ssm are reserved", "would contain {{ }}"}
	coretest.WantText(t, w.plan(w.Root, settings), rules...)
	w.Write("sys/syncs/s", settings)
	w.settle(time.Minute)
	w.wantStatus("2 blocked, 1 synced", rules...)

	// The sync waits after its own deletion, without a request to create the name.
	w.Must(w.Root, engine.VerbDelete, "secret/metadata/app/a", "")
	w.settle()
	w.put("app/a", "2")
	coretest.WantText(t, w.plan(w.Root, settings), "create /a/key it was deleted just now")
	w.respond(http.StatusForbidden, func(r *http.Request) bool { return r.Header.Get("X-Amz-Target") == "AmazonSSM.PutParameter" })
	w.settle(28 * time.Second)
	w.wantStatus("2 blocked, 1 pending")
	w.respond(0, nil)
	w.settle(2 * time.Second)
	w.wantValues("/a/key=2")

	// It cannot know when somebody else has deleted the name, so it retries.
	w.DeleteParameter("/a/key")
	w.put("app/a", "3")
	w.settle(10 * time.Second)
	w.wantStatus("2 blocked, 1 pending")
	w.settle(20 * time.Second)
	w.wantValues("/a/key=3")
}

// A node of an earlier release would deliver another output than the one that a newer node has stored.
func TestFormatsNeedLevel9(t *testing.T) {
	t.Parallel()
	cluster := coretest.Usage{Harness: coretest.New(t)}
	level := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: 8}}}
	if r, err := cluster.Ledger.Propose(t.Context(), level); err != nil || r.Code != fsm.Applied {
		t.Fatalf("%+v, %v", r, err)
	}
	w := worldIn(t, cluster, "aws")
	w.Write("secret/data/app/url", `{"data": {"value": "u"}}`)
	w.put("app/gone", "1")
	for _, path := range []string{"sys/syncs/s", "sys/syncs/s/plan"} {
		w.WantError(w.Root, engine.VerbWrite, path, w.settings(`, "value_format": "auto"`), "upgrade all nodes first")
	}
	w.Write("sys/syncs/s", w.settings(`, "destination": "aws-ssm"`))
	w.settle(time.Minute)
	w.Must(w.Root, engine.VerbDelete, "secret/metadata/app/gone", "")
	w.settle(time.Minute)
	w.RaiseLevel()
	w.Write("sys/syncs/s", "{}")
	w.settle(time.Minute)
	w.wantValues("/url/value=u")
	w.wantStatus("1 synced, 1 with a wrong encoding", "has the suffix /value")
	w.Write("sys/syncs/s", `{"value_format": "auto"}`)
	w.settle(time.Minute)
	w.wantValues("/url=u")
}
