package incidents_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A node reports reads in batches, so a crash loses the last ones. Its audit log has them.
func TestReadThatNoNodeHasReportedCounts(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	o.PutSecret("recent", "the-recent-password")
	o.FlushUsage()
	o.ReadSecret(o.ann, "recent")
	plan, err := incident.Plan(t.Context(), o, incident.Wish{Identity: "userpass/ann", Since: o.Now().Add(-time.Hour), Drill: true})
	if err != nil {
		t.Fatal(err)
	}
	stepOf(t, plan, incident.Replace, "secret/recent")
}

func TestEarlierValuesNeedAPerson(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		later []string
		says  string
	}{
		"a removed key":       {[]string{`"host": "db.example"`}, "password of version 1"},
		"a replaced key":      {[]string{`"host": "db.example", "password": "the-second-password"`}, "password of version 1"},
		"a removed value":     {[]string{`"password": "the-first-password"`}, "host of version 1"},
		"versions that ended": {manyVersions(11), "the earlier versions that are gone"},
		"a new host":          {[]string{`"host": "other.example", "password": "the-first-password"`}, "!earlier values"},
		"a key that is back":  {[]string{`"host": "db.example"`, `"host": "db.example", "password": "the-first-password"`}, "!earlier values"},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOffice(t)
			o.Write("secret/data/pay", `{"data": {"host": "db.example", "password": "the-first-password"}}`)
			o.ReadSecret(o.ann, "pay")
			for _, data := range c.later {
				o.Write("secret/data/pay", `{"data": {`+data+`}}`)
			}
			o.Elapse(time.Minute)
			id := o.Open(annHasLeaked).ID
			o.WantLines(o.Run(id), c.says)
			o.PutSecret("pay", "the-last-password")
			o.Elapse(time.Minute)
			if needs := c.says[0] != '!'; needs != (o.Run(id).Left() > 0) {
				t.Errorf("before the confirmation: %+v", o.Load(id).Steps)
			}
			if i := o.ConfirmAll(id, incident.RevokeEarlier); i.Left() > 0 {
				t.Errorf("steps are left: %+v", i.Steps)
			}
		})
	}
}

func manyVersions(n int) (all []string) {
	for v := range n {
		all = append(all, fmt.Sprintf(`"counter": "%d"`, v))
	}
	return all
}

// The rotation revokes what the secret has, so the provider keeps the password that the suspect has overwritten.
func TestOverwrittenPasswordOfARotatorIsReviewed(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	leaked := o.Version()
	o.Must(o.ann, engine.VerbPatch, "secret/data/app/api", `{"data": {"key": "garbage"}}`)
	i := o.Run(o.Open(annHasLeaked).ID)
	o.WantLines(i, fmt.Sprint("the provider rejects key of version ", leaked))
	if step := i.Steps[stepOf(t, i, incident.Review, "secret/app/api")]; step.Settled() {
		t.Errorf("got %+v", step)
	}
}

func TestCopyOfADynamicCredentialIsRevoked(t *testing.T) {
	t.Parallel()
	r, database := withStaticRole(t)
	copied := coretest.Data(t, r.Must(r.Root, engine.VerbRead, "db/creds/r", ""))
	other := coretest.Data(t, r.Must(r.Root, engine.VerbRead, "db/creds/r", ""))
	r.Write("secret/data/copy", fmt.Sprintf(`{"data": {"url": "postgres://%s:%s@db.example/shop"}}`, copied["username"], copied["password"]))
	id := r.Open(incident.Wish{Secret: "copy"}).ID
	r.WantLines(r.Run(id), "revoke the lease db/creds/r/", "Write a new one there first")
	r.PutSecret("copy", "a-new-password")
	r.Elapse(time.Minute)
	if r.Run(id).Left() == 0 || database.Password(fmt.Sprint(copied["username"])) == "" {
		t.Fatal("the lease's step has not waited for its approval")
	}
	r.ApproveAll(id)
	r.StartRevoker()
	testwait.Until(t, "the end of the incident", func() bool { return r.Run(id).Left() == 0 })
	if database.Password(fmt.Sprint(copied["username"])) != "" {
		t.Error("the database still accepts the leaked user")
	}
	if database.Password(fmt.Sprint(other["username"])) == "" {
		t.Error("another lease of the role was revoked")
	}
}

func TestRotationWithoutOverlapAsks(t *testing.T) {
	t.Parallel()
	r, database := withStaticRole(t)
	r.Write("sys/auth/approle", `{"type": "approle"}`)
	r.Write("db/static-roles/solo", `{"db_name": "hook", "username": "app", "rotation_period": "24h"}`)
	web := r.NewApp("web", `path "db/static-creds/solo" { capabilities = ["read"] }`)
	r.Must(web, engine.VerbRead, "db/static-creds/solo", "")
	before := database.Password("app")
	id := r.Open(incident.Wish{Secret: "db/static-creds/solo"}).ID
	r.WantLines(r.Run(id), "approle/web will fail", "!keep the old value valid")
	if database.Password("app") != before {
		t.Fatal("the application's password was changed without an approval")
	}
	r.ApproveAll(id)
	if database.Password("app") == before {
		t.Error("the database still accepts the leaked password")
	}
}

// The leak is in one copy of a static role's password, and an application reads another.
func TestConsumersOfEachCopyAreAwaited(t *testing.T) {
	t.Parallel()
	r, database := withStaticRole(t)
	r.Write("sys/auth/approle", `{"type": "approle"}`)
	leaked := r.StaticCredential(r.Root)
	for _, name := range []string{"copy", "app/db"} {
		r.Write("secret/data/"+name, fmt.Sprintf(`{"data": {"password": %q}}`, leaked.Password))
	}
	web := r.NewApp("web", coretest.ReadAppPolicy)
	r.ReadSecret(web, "app/db")
	id := r.Open(incident.Wish{Secret: "copy"}).ID
	proceed := func() {
		for range 3 {
			r.ApproveAll(id)
			r.Elapse(time.Minute)
		}
	}
	proceed()
	for _, name := range []string{"copy", "app/db"} {
		patchSecret(r.Usage, name, fmt.Sprintf(`"password": %q`, r.StaticCredential(r.Root).Password))
	}
	proceed()
	if database.Password(leaked.Username) != leaked.Password {
		t.Fatal("the old password was revoked while an application used it")
	}
	r.ReadSecret(web, "app/db")
	proceed()
	if i := r.Load(id); i.Left() > 0 || database.Password(leaked.Username) == leaked.Password {
		t.Errorf("the database still accepts the leaked password, or steps are left: %+v", i.Steps)
	}
}

func TestJoinTokenOfASuspectIsRevoked(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		t.Fatal(err)
	}
	tokenOf := func(by core.Caller) string {
		made, err := core.Send[*conclavev1.CreateJoinTokenResponse](t.Context(), o.Pipeline, by, &conclavev1.CreateJoinTokenRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return made.Token
	}
	joins := func(token string) bool {
		_, err := core.NewAdmission(o.Pipeline, time.Now).Admit(t.Context(), &conclavev1.JoinRequest{Token: token, NodeId: "new",
			CsrPem: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr}), PeerAddress: "10.0.0.1:8201", ApiAddress: "10.0.0.1:8200"})
		return err == nil
	}
	leaked, other := tokenOf(o.ann), tokenOf(o.Root)
	id := o.Open(annHasLeaked).ID
	o.WantLines(o.Run(id), "join token")
	o.ApproveAll(id)
	if joins(leaked) || !joins(other) {
		t.Error("the incident must revoke the suspect's join token, and no other")
	}
}

// The step suspends its target again, which Undo would not lift.
func TestUndoWaitsForTheDecisionOnServiceCredentials(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	o.starts(o.newMachine(o.ann, "production"))
	i := o.Run(o.Open(annHasLeaked).ID)
	n := stepOf(t, i, incident.RevokeIssued, "userpass/ann")
	if refusal := incident.IsRefusal(o.Runner().Undo(t.Context(), i)); refusal == nil {
		t.Fatalf("the suspension was lifted before step %d", n+1)
	}
}
