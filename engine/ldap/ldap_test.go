package ldap

import (
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/testkit/testrotation"
)

// The tests against OpenLDAP, Samba and Vault are in internal/e2e/differential.

func stock(t testing.TB, store *enginetest.Store) {
	tx, f, s := store.Begin(enginetest.Mount), &config{}, state{}
	f.URL, f.BindDN, f.BindPass, f.UserDN = "ldap://127.0.0.1:1", "cn=engine", "secret", "ou=people"
	f.complete()
	app := account{Name: "app"}
	s.Current, s.Since, s.Due = &credential{app, "secret"}, tx.Now(), tx.Now().Add(time.Hour)
	if err := engine.PutJSON(tx, configPath, f); err != nil {
		t.Fatal(err)
	}
	if err := engine.PutJSON(tx, engine.Path{"static-state", "app"}, s); err != nil {
		t.Fatal(err)
	}
	if err := statics.Records.Put(tx, "app", &staticRole{account: app, Period: engine.Duration(time.Hour)}); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	testrotation.Revoke(t, store, engine.Path{"static-state", "app"})
}

func TestRoutes(t *testing.T) {
	const read, list, write, remove = engine.VerbRead, engine.VerbList, engine.VerbWrite, engine.VerbDelete
	ask := enginetest.Asking
	enginetest.TestRoutes(t, New(), enginetest.RouteOptions{Prepare: stock},
		ask(read, "config", ""), ask(write, "config", `{"schema": "ad"}`), ask(write, "config", `{"schema": "racf"}`), ask(remove, "config", ""),
		ask(write, "rotate-root", ""), ask(list, "static-role", ""), ask(read, "static-role/app", ""), ask(remove, "static-role/app", ""),
		ask(write, "static-role/app", `{"rotation_period": "24h"}`), ask(write, "static-role/new", `{"username": "u", "rotation_period": "24h"}`),
		ask(read, "static-cred/app", ""), ask(write, "rotate-role/app", ""), ask(list, "rotation", ""), ask(read, "rotation/app", ""),
		ask(write, "undo-rotation/app", ""))
}
