package workspace_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

const rollingBack = shop + "/staging/rollback"

// now returns a time between two changes.
func (w *world) now() time.Time {
	w.Elapse(time.Minute)
	defer w.Elapse(time.Minute)
	return w.Now()
}

func (w *world) rollback(r environments.Rollback) string {
	w.T.Helper()
	out := must[environments.RollbackResult](w, w.ann, write, rollingBack, r)
	var all []string
	for _, d := range out.Differences {
		all = append(all, d.Name+" "+string(d.Action))
	}
	return fmt.Sprint(strings.Join(all, ", "), " ", out.Kept, out.Gone)
}

func TestRollback(t *testing.T) {
	w := newWorld(t)
	w.set("staging:A=1", "staging:B=1", "staging:URL=postgres://app:"+password+"@db", "development:D=1")
	w.change(w.ann, inherit("staging", "shop/development"))
	then := w.now()
	w.set("staging:A=2", "staging:B", "staging:C=2", "staging:URL")
	w.change(w.ann, inherit("staging", ""))
	w.Write("secret/data/shop/staging/new", `{"data": {"n": "1"}}`)

	var events []string
	for _, e := range must[environments.History](w, w.ann, read, shop+"/staging/history", `{"variable": "B"}`).Events {
		events = append(events, fmt.Sprint(e.Version, " ", e.Author, " ", e.Differences[0].Action, " ", e.Time.After(then)))
	}
	equal(t, strings.Join(events, ", "), "3 userpass/ann removed true, 1 userpass/ann added false")

	const all = "N removed,  inherits, A changed, B added, C removed, URL added [] []"
	equal(t, w.rollback(environments.Rollback{To: then, DryRun: true}), all)
	w.want(w.ann, "staging", "A=2 C=2 N=1")
	w.rejects(w.ann, rollingBack, environments.Rollback{To: then, Revision: "0123"}, "has changed since")
	before := w.now()
	equal(t, w.rollback(environments.Rollback{To: then}), all)
	w.want(w.ann, "staging", "A=1 B=1 D=1 URL=postgres://app:s3cret-1@db")
	w.rollback(environments.Rollback{To: before})
	w.want(w.ann, "staging", "A=2 C=2 N=1")
}

func TestARollbackNamesVersionsThatAreGone(t *testing.T) {
	w := newWorld(t)
	put := func(name, value string) {
		w.Write("secret/data/shop/staging/"+name, `{"data": {"`+name+`": "`+value+`"}}`)
	}
	for _, name := range []string{"a", "b", "c"} {
		put(name, "1")
	}
	then := w.now()
	for range 11 {
		put("a", "2")
	}
	put("b", "2")
	put("c", "2")
	w.Write("secret/destroy/shop/staging/b", `{"versions": [1]}`)
	const gone = "[{secret/shop/staging/a 1-2 removed by the limit of versions} {secret/shop/staging/b 1 destroyed}]"
	equal(t, fmt.Sprint(must[environments.History](w, w.ann, read, shop+"/staging/history", "").Gone), gone)
	w.rejects(w.ann, rollingBack, environments.Rollback{To: then}, "2 of the secrets cannot be rolled back")
	equal(t, w.rollback(environments.Rollback{To: then, Partial: true}), "C changed [] "+gone)
	w.want(w.ann, "staging", "A=2 B=2 C=1")

	w.PutPolicy("current", `path "secret/data/shop/*" { capabilities = ["read", "update"] denied_parameters = { version = [] } }`)
	w.ann = w.user("bob", "current")
	coretest.WantText(t, w.rollback(environments.Rollback{To: w.Now().Add(-time.Second), Partial: true}), "secret/shop/staging/c 1 denied")
}

func TestARollbackBringsBackNoRotatedOrLeakedKey(t *testing.T) {
	responder := coretest.NewResponder(t)
	w := worldOf(responder.Usage)
	w.Write("secret/data/shop/staging/vendor", `{"data": {"key": "first", "region": "eu"}}`)
	w.rotator("shop/staging/vendor", "key", "")
	w.Write("secret/data/shop/staging/mail", `{"data": {"token": "leaked-token", "mail_sk": "leaked-key", "host": "mx1"}}`)
	w.Write(shop, `{"edits": [{"environment": "staging", "name": "HOST", "not_secret": true}]}`)
	w.set("staging:API_KEY=mistakenly-replaced", "staging:DSN=postgres://app:old-password@db")
	then := w.now()

	w.Write("secret/rotate/shop/staging/vendor", "{}")
	open := responder.Open(incident.Wish{Secret: "secret/shop/staging/mail"})
	w.set("staging:API_KEY=wrong", "staging:DSN", "staging:REGION=us", "staging:TOKEN=new-token", "staging:MAIL_SK=new-key", "staging:HOST=mx2")
	if err := responder.Runner().Close(t.Context(), responder.Run(open.ID), "replaced"); err != nil {
		t.Fatal(err)
	}
	key := must[environments.Resolved](w, w.ann, read, shop+"/staging", "").Variables["KEY"].Text

	coretest.WantText(t, w.rollback(environments.Rollback{To: then}), "HOST changed, REGION changed [", "TOKEN its old value has leaked, according to incident 1 false",
		"MAIL_SK its old value has leaked", "KEY a rotator manages it false", "API_KEY its old value is a password or key", "DSN its old value is a password or key")
	w.want(w.ann, "staging", "API_KEY=wrong HOST=mx1 KEY="+key+" MAIL_SK=new-key REGION=eu TOKEN=new-token")
	w.rollback(environments.Rollback{To: then, Credentials: []string{"API_KEY", "KEY", "TOKEN"}})
	w.want(w.ann, "staging", "API_KEY=mistakenly-replaced HOST=mx1 KEY="+key+" MAIL_SK=new-key REGION=eu TOKEN=new-token")
	equal(t, key != "first", true)
}

func TestARollbackOfAProtectedEnvironmentIsARequest(t *testing.T) {
	w, lea, _ := withProtection(t)
	then := w.now()
	w.Must(w.Root, engine.VerbPatch, "secret/data/shop/production/variables", `{"data": {"A": "new"}}`)
	id := must[environments.RollbackResult](w, w.ann, write, shop+"/production/rollback", environments.Rollback{To: then}).Request
	w.want(w.ann, "production", "A=new")
	w.vote(lea, "authorize", id)
	w.Must(w.ann, write, applying(id), "")
	w.want(w.ann, "production", "A=old")
}

func TestRollbackKeepsTheVariablesOfARenamedSecret(t *testing.T) {
	const fields = `{"data": {"host": "db", "password": "Zx81-kq0-pLm3"}}`
	for _, c := range []struct {
		name, deletion string
		rewritten      bool // the version of that time is not the one that is deleted
		want           string
	}{
		{"removed", "metadata", false, "LATER removed [{HOST at that time it was in another secret"},
		{"deleted", "data", false, "whose version 1 is deleted"},
		{"deleted after a change", "data", true, "LATER removed [] []"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			w.Write("secret/data/shop/staging/db", fields)
			then := w.now()
			if c.rewritten {
				w.Write("secret/data/shop/staging/db", fields)
			}
			w.Write("secret/data/shop/staging/database", fields)
			w.Must(w.Root, engine.VerbDelete, "secret/"+c.deletion+"/shop/staging/db", "")
			w.Must(w.Root, engine.VerbPatch, "secret/data/shop/staging/database", `{"data": {"later": "1"}}`)
			if _, err := call[environments.RollbackResult](w, w.ann, write, rollingBack, environments.Rollback{To: then, DryRun: true}); err != nil {
				t.Fatal(err)
			}
			if strings.HasPrefix(c.want, "whose") {
				w.rejects(w.ann, rollingBack, environments.Rollback{To: then}, c.want)
				w.rollback(environments.Rollback{To: then, Partial: true})
			} else {
				coretest.WantText(t, w.rollback(environments.Rollback{To: then}), c.want)
			}
			w.want(w.ann, "staging", "HOST=db PASSWORD=Zx81-kq0-pLm3")
		})
	}
}

func TestRollbackSaysThatARemovedSecretDoesNotReturn(t *testing.T) {
	w := newWorld(t)
	before := w.now()
	w.Write("secret/data/shop/staging/db", `{"data": {"host": "db"}}`)
	then := w.now()
	w.Must(w.Root, engine.VerbDelete, "secret/metadata/shop/staging/db", "")
	notes := func(to time.Time) string {
		return fmt.Sprint(must[environments.RollbackResult](w, w.ann, write, rollingBack, environments.Rollback{To: to}).Notes)
	}
	coretest.WantText(t, notes(then), "its variables do not return")
	equal(t, notes(before), "[]")
}

func TestRollbackAcrossARenameIntoAService(t *testing.T) {
	const fields = `{"data": {"host": "db", "later": "1"}}`
	w := newWorld(t)
	w.set("staging/web:PORT=1")
	w.Write("secret/data/shop/staging/db", `{"data": {"host": "db"}}`)
	then := w.now()
	w.Write("secret/data/shop/staging/db", fields)
	w.Write("secret/data/shop/staging/api/db", fields)
	w.Must(w.Root, engine.VerbDelete, "secret/metadata/shop/staging/db", "")
	notes := func(path string) string {
		return fmt.Sprint(must[environments.RollbackResult](w, w.ann, write, path, environments.Rollback{To: then}).Notes)
	}
	coretest.WantText(t, notes(shop+"/staging/services/web/rollback"), "its variables do not return")
	coretest.WantText(t, notes(rollingBack), "were in the folder shared at that time. They stay in api")
	w.want(w.ann, "staging/api", "HOST=db")
}

func TestRollbackChangesAVariableWhereItHasMoved(t *testing.T) {
	const changed = `{"data": {"host": "db2", "password": "Qw42-mn7-aB9x"}}`
	w := newWorld(t)
	w.Write("secret/data/shop/staging/db", `{"data": {"host": "db1", "password": "Zx81-kq0-pLm3"}}`)
	then := w.now()
	w.Write("secret/data/shop/staging/db", changed)
	w.Write("secret/data/shop/staging/database", changed)
	w.Must(w.Root, engine.VerbDelete, "secret/data/shop/staging/db", "")

	read := w.audited(func() {
		coretest.WantText(t, w.rollback(environments.Rollback{To: then}), "HOST changed [{PASSWORD its old value is a password", "!HOST added", "!HOST removed")
	})
	coretest.WantText(t, read, "read shop/staging/db ", "!update shop/staging/db ")
	w.want(w.ann, "staging", "HOST=db1 PASSWORD=Qw42-mn7-aB9x")
	equal(t, w.rollback(environments.Rollback{To: then, Credentials: []string{"PASSWORD"}}), "PASSWORD changed [] []")
	w.want(w.ann, "staging", "HOST=db1 PASSWORD=Zx81-kq0-pLm3")
}
