package aws

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/engine/internal/staticrole"
	"github.com/conclave-secrets/conclave/internal/connection/keys"
	"github.com/conclave-secrets/conclave/internal/testkit/testrotation"
)

// The tests against moto and Vault are in internal/e2e/differential.

// anyAction answers each action with the same result, which has the fields of all.
func anyAction(w http.ResponseWriter, r *http.Request) {
	fmt.Fprintf(w, `<%[1]sResponse><%[1]sResult><Account>1</Account><Arn>arn:aws:iam::1:user/engine</Arn>
		<User><UserId>1</UserId><Arn>arn:aws:iam::1:user/u</Arn></User>
		<Credentials><AccessKeyId>a</AccessKeyId><SecretAccessKey>b</SecretAccessKey><SessionToken>c</SessionToken>
		<Expiration>2001-01-01T00:00:00Z</Expiration></Credentials></%[1]sResult></%[1]sResponse>`, r.FormValue("Action"))
}

func stock(t testing.TB, store *enginetest.Store, endpoint string) {
	tx := store.Begin(enginetest.Mount)
	s := staticrole.State[keys.Key]{}
	s.Current, s.Since, s.Due = &keys.Key{accessKeyField: "id", secretKeyField: "secret"}, tx.Now(), tx.Now().Add(time.Hour)
	if err := engine.PutJSON(tx, configPath, config{settings{AccessKey: "id", IAMEndpoint: endpoint, STSEndpoint: endpoint}, "secret"}); err != nil {
		t.Fatal(err)
	}
	if err := engine.PutJSON(tx, leasePath, leaseConfig{}); err != nil {
		t.Fatal(err)
	}
	if err := engine.PutJSON(tx, rootPath, rootRotation{}); err != nil {
		t.Fatal(err)
	}
	if err := roles.Put(tx, "user", &role{Type: iamUser}); err != nil {
		t.Fatal(err)
	}
	if err := roles.Put(tx, "session", &role{Type: sessionToken}); err != nil {
		t.Fatal(err)
	}
	if err := statics.Records.Put(tx, "app", &staticRole{Username: "app", Period: engine.Duration(time.Hour)}); err != nil {
		t.Fatal(err)
	}
	if err := engine.PutJSON(tx, engine.Path{"static-state", "app"}, s); err != nil {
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
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", "Thu, 01 Jan 2026 00:00:00 GMT") // a rotation stores it, and the suite compares what several runs store
		anyAction(w, r)
	}))
	defer server.Close()
	prepare := func(t testing.TB, store *enginetest.Store) { stock(t, store, server.URL) }
	enginetest.TestRoutes(t, New(), enginetest.RouteOptions{Prepare: prepare, Outside: true},
		ask(read, "config/root", ""), ask(write, "config/root", `{"region": "eu-west-1"}`), ask(write, "config/root", `{"connection": "a"}`),
		ask(read, "config/lease", ""), ask(write, "config/lease", `{"lease": "1h"}`),
		ask(write, "config/rotate-root", ""), ask(read, "config/root-rotation", ""),
		ask(list, "roles", ""), ask(read, "roles/user", ""), ask(remove, "roles/user", ""),
		ask(write, "roles/new", `{"credential_type": "federation_token", "policy_document": "{}"}`),
		ask(write, "roles/new", `{"credential_type": "federation_token"}`),
		ask(read, "creds/user", ""), ask(write, "creds/user", ""), ask(read, "sts/session", ""), ask(write, "sts/session", `{"ttl": "20m"}`),
		ask(list, "static-roles", ""), ask(read, "static-roles/app", ""), ask(remove, "static-roles/app", ""),
		ask(write, "static-roles/app", `{"rotation_period": "24h"}`), ask(write, "static-roles/new", `{"username": "u", "rotation_period": "24h"}`),
		ask(read, "static-creds/app", ""), ask(write, "rotate-role/app", ""), ask(list, "rotation", ""), ask(read, "rotation/app", ""),
		ask(write, "undo-rotation/app", ""))
}

func TestPoliciesAreMerged(t *testing.T) {
	got, err := mergePolicies([]string{`{"Statement": {"Sid": "a"}}`, `{"Statement": [{"Sid": "b"}, {"Sid": "c"}]}`})
	if want := `{"Statement":[{"Sid":"a"},{"Sid":"b"},{"Sid":"c"}],"Version":"2012-10-17"}`; got != want || err != nil {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
