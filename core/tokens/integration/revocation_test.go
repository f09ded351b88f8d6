package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/cert"
	"github.com/conclave-secrets/conclave/auth/cert/certtest"
	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/auth/kubernetes"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/identity"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/wrapped"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/format/pathname"
)

// revocationCluster has five auth methods, whose users may read a secret and issue every kind of credential.
type revocationCluster struct {
	*coretest.Harness
	signer josetest.Signer
}

var revocationCertificates = sync.OnceValue(func() (c struct{ ca, leaf certtest.Holder }) {
	c.ca = certtest.Holder{}.Authority("ca")
	c.leaf = c.ca.Issue(certtest.Named("build.example.test"))
	return c
})

func newRevocationCluster(t *testing.T) *revocationCluster {
	r := newOldRevocationCluster(t)
	r.RaiseLevel()
	r.admin("auth/kubernetes/config", `{"disable_token_review": true, "issuer": "cluster", "pem_keys": [%q]}`, josetest.PEM(r.signer.Key.Public()))
	r.admin("auth/kubernetes/role/pods",
		`{"bound_service_account_names": "cart", "bound_service_account_namespaces": "shop", "audience": "c", "token_policies": "issues"}`)
	r.admin("auth/cert/certs/hosts", `{"certificate": %q, "token_policies": "issues"}`, revocationCertificates().ca.PEM())
	r.admin("auth/approle/role/deploy/custom-secret-id", `{"secret_id": "the-secret-id-of-deploy"}`)
	return r
}

// newOldRevocationCluster stays at the first feature level.
func newOldRevocationCluster(t *testing.T) *revocationCluster {
	r := &revocationCluster{coretest.NewWith(t,
		map[string]engine.Backend{"identity": identity.Backend{}, "agency": coretest.AccountEngine{External: coretest.NewExternal()},
			"cert": cert.New(time.Now), "kubernetes": kubernetes.New(time.Now, kubernetes.Pod{})}),
		josetest.NewSigner("ES256", "")}
	r.PutPolicy("issues", `path "secret/*" { capabilities = ["read"] }
		path "acct/*" { capabilities = ["update"] }
		path "auth/*" { capabilities = ["update"] }
		path "auth/userpass/invite/*" { capabilities = ["update"] }`)
	r.admin("secret/data/a", `{"data": {"password": "value"}}`)
	r.admin("sys/mounts/acct", `{"type": "agency"}`)
	for _, method := range []string{"jwt", "approle", "cert", "kubernetes", "userpass"} {
		r.admin("sys/auth/"+method, `{"type": %q}`, method)
	}
	r.admin("auth/jwt/config", `{"jwt_validation_pubkeys": [%q]}`, josetest.PEM(r.signer.Key.Public()))
	for _, role := range []string{"people", "machines"} {
		r.admin("auth/jwt/role/"+role, `{"role_type": "jwt", "user_claim": "sub", "bound_audiences": "c", "token_policies": "issues"}`)
	}
	for _, role := range []string{"deploy", "service"} {
		r.admin("auth/approle/role/"+role, `{"role_id": "id-%s", "token_policies": "issues"}`, role)
	}
	r.admin("auth/token/roles/services", `{"orphan": true, "allowed_policies": "issues", "renewable": false}`)
	return r
}

func responseOf[T any](t *testing.T, r *core.Reply) (v T) {
	t.Helper()
	raw, err := engine.MarshalJSON(r.Data)
	if err == nil {
		err = json.Unmarshal(raw, &v)
	}
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// must advances cluster time first, because a real leader gives each entry a later time than the last.
func (r *revocationCluster) must(c core.Caller, verb engine.Verb, path, body string) *core.Reply {
	r.T.Helper()
	r.State().Advance(time.Millisecond)
	return r.Harness.Must(c, verb, path, body)
}

func (r *revocationCluster) admin(path, format string, args ...any) *core.Reply {
	r.T.Helper()
	return r.must(r.Root, write, path, fmt.Sprintf(format, args...))
}

func (r *revocationCluster) fails(c core.Caller, verb engine.Verb, path, body, want string) {
	r.T.Helper()
	if _, err := r.Send(c, verb, path, body); err == nil || !strings.Contains(err.Error(), want) {
		r.T.Errorf("%v %s: got %v, want an error with %q", verb, path, err, want)
	}
}

func (r *revocationCluster) jwt(role, subject, email string) string {
	claims := map[string]any{"sub": subject, "aud": "c", "email": email, "iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix(),
		"iss": "cluster", "kubernetes.io": map[string]any{"namespace": "shop", "serviceaccount": map[string]string{"name": "cart", "uid": "uid-of-cart"}}}
	return fmt.Sprintf(`{"role": %q, "jwt": %q}`, role, r.signer.Token(r.T, claims))
}

func (r *revocationCluster) sso(subject string) core.Caller {
	r.T.Helper()
	return coretest.CallerOf(r.must(core.Caller{}, write, "auth/jwt/login", r.jwt("people", subject, "")).Auth)
}

func (r *revocationCluster) addUser(name string) {
	r.admin("auth/userpass/users/"+name, `{"password": "first-password", "token_policies": "issues"}`)
}

func (r *revocationCluster) reads(c core.Caller) bool {
	_, err := r.Send(c, engine.VerbRead, "secret/data/a", "")
	return err == nil
}

func (r *revocationCluster) orphan(c core.Caller) core.Caller {
	return coretest.CallerOf(r.must(c, write, "auth/token/create-orphan", "{}").Auth)
}

func (r *revocationCluster) share(c core.Caller) *wrapped.WrapInfo {
	reply, err := r.Pipeline.Serve(r.T.Context(), c, core.Request{Verb: engine.VerbRead, Path: "secret/data/a", WrapTTL: time.Hour})
	if err != nil {
		r.T.Fatal(err)
	}
	return reply.Wrap
}

// linkOpens reports whether a link works, without consuming it.
func (r *revocationCluster) linkOpens(w *wrapped.WrapInfo) bool {
	_, err := r.Send(core.Caller{Token: w.Token}, write, "sys/wrapping/lookup", "")
	return err == nil
}

func (r *revocationCluster) leaseActive(id string) bool {
	_, err := r.RenewLease(id, time.Minute)
	return err == nil
}

func (r *revocationCluster) secretID(c core.Caller, mount string) (id, accessor string) {
	s := responseOf[struct {
		ID       string `json:"secret_id"`
		Accessor string `json:"secret_id_accessor"`
	}](r.T, r.must(c, write, "auth/"+mount+"/role/service/secret-id", "{}"))
	return s.ID, s.Accessor
}

// serviceLogin returns nil if the login is denied.
func (r *revocationCluster) serviceLogin(mount, secretID string) *core.Auth {
	reply, err := r.Send(core.Caller{}, write, "auth/"+mount+"/login", `{"role_id": "id-service", "secret_id": "`+secretID+`"}`)
	if err != nil {
		return nil
	}
	return reply.Auth
}

func (r *revocationCluster) entityID(name string) string {
	return responseOf[struct{ ID string }](r.T, r.must(r.Root, engine.VerbRead, "identity/entity/name/"+name, "")).ID
}

func (r *revocationCluster) suspend(name, body string) issued.Suspension {
	r.T.Helper()
	return responseOf[issued.Suspension](r.T, r.must(r.Root, write, "sys/identity/off/"+pathname.Escape(name), body))
}

func TestSuspendingALoginSparesOthersOfItsName(t *testing.T) {
	t.Parallel()
	r := newRevocationCluster(t)
	id, _ := r.secretID(r.Root, "approle")
	person := r.sso("service")
	if s := r.suspend("jwt/service", ""); r.reads(person) || r.serviceLogin("approle", id) == nil || s.Name != "jwt/service" {
		t.Errorf("one login: %+v", s)
	}
	if s := r.suspend("service", ""); r.serviceLogin("approle", id) != nil || !slices.Equal(s.Identities, []string{"approle/service", "jwt/service"}) {
		t.Errorf("the plain name: %+v", s)
	}
	r.must(r.Root, engine.VerbDelete, "sys/identity/off/approle/service", "")
	r.fails(core.Caller{}, write, "auth/jwt/login", r.jwt("people", "service", ""), "identity is suspended")
	if r.serviceLogin("approle", id) == nil {
		t.Error("the application stays suspended")
	}
	r.fails(r.Root, write, "identity/entity/name/service", `{"disabled": true}`, "several identities")
}

func TestUnknownNames(t *testing.T) {
	t.Parallel()
	r := newRevocationCluster(t)
	r.sso("dana")
	if w := r.admin("sys/identity/off/jwt/dena", "").Warnings; len(w) != 1 || !strings.HasPrefix(w[0], "nobody matched this name (did you mean jwt/dana?)") {
		t.Errorf("warnings: %q", w)
	}
	r.fails(core.Caller{}, write, "auth/jwt/login", r.jwt("people", "dena", ""), "identity is suspended")
	r.suspend("new@example.test", "")
	r.fails(core.Caller{}, write, "auth/jwt/login", r.jwt("people", "00u7", "New@example.test"), "identity is suspended")
	r.fails(r.Root, write, "identity/entity/name/jwt/danna", `{"disabled": true, "resolve": true}`, "did you mean jwt/dana")
	r.fails(r.Root, engine.VerbDelete, "identity/entity/name/danna", `{"resolve": true}`, "did you mean jwt/dana")
	r.must(r.Root, engine.VerbDelete, "identity/entity/name/danna", "") // as Vault's clients expect
}

func TestSpellingsDoNotBypassPolicies(t *testing.T) {
	t.Parallel()
	r := newRevocationCluster(t)
	boss := r.sso("boss")
	r.admin("identity/entity/name/boss", "{}")
	r.admin("identity/entity-alias", `{"canonical_id": "boss", "mount_accessor": "jwt", "name": "boss"}`)
	helpdesk := r.CallerWith("helpdesk", `path "sys/identity/off/*" { capabilities = ["update", "sudo"] }
		path "sys/identity/off/boss" { capabilities = ["deny"] }
		path "identity/entity/name/*" { capabilities = ["update"] }
		path "identity/entity/name/boss" { capabilities = ["deny"] }`)
	for _, spelling := range []string{"BOSS", "jwt/boss", "jwt-boss", r.entityID("boss")} {
		r.fails(helpdesk, write, "sys/identity/off/"+spelling, "", "denied")
		r.fails(helpdesk, write, "identity/entity/name/"+spelling, `{"disabled": true}`, "denied")
	}
	dana := r.sso("dana")
	r.must(helpdesk, write, "sys/identity/off/jwt/dana", "")
	if !r.reads(boss) || r.reads(dana) {
		t.Error("the wrong user was suspended")
	}
}

func TestDisabledEntity(t *testing.T) {
	t.Parallel()
	r := newRevocationCluster(t)
	dana := r.sso("dana")
	orphan, link := r.orphan(dana), r.share(dana)
	want := func(when string, access bool) {
		if r.reads(dana) != access || r.reads(orphan) != access || r.linkOpens(link) != access {
			t.Errorf("%s: token %v, orphan %v, link %v", when, r.reads(dana), r.reads(orphan), r.linkOpens(link))
		}
	}
	for _, disabled := range []bool{true, false, true} {
		r.admin("identity/entity/name/jwt/dana", `{"disabled": %v}`, disabled)
		want(fmt.Sprint("disabled is ", disabled), !disabled)
	}
	r.must(r.Root, engine.VerbDelete, "identity/entity/name/jwt/dana", "")
	want("deleted", false)
	r.fails(core.Caller{}, write, "auth/jwt/login", r.jwt("people", "dana", ""), "identity is suspended")
	r.must(r.Root, engine.VerbDelete, "sys/identity/off/dana", "")
	r.sso("dana")
}

func TestJoiningASuspendedEntityRevokes(t *testing.T) {
	t.Parallel()
	r := newRevocationCluster(t)
	token := r.sso("00u1")
	lease := r.must(token, write, "acct/creds/pg", `{"name": "a"}`).LeaseID
	r.admin("identity/entity/name/dana", "{}")
	r.suspend("dana", "")
	r.admin("identity/entity-alias", `{"canonical_id": "dana", "mount_accessor": "jwt", "name": "00u1"}`)
	r.must(r.Root, engine.VerbDelete, "sys/identity/off/dana", "")
	if r.reads(token) || r.leaseActive(lease) || !r.reads(r.sso("00u1")) {
		t.Error("the old token or its lease is valid, or a new login is not")
	}
}

func TestDeletedPartnerKeepsNoBatchToken(t *testing.T) {
	t.Parallel()
	r := newRevocationCluster(t)
	orphan := r.orphan(r.sso("acme"))
	r.admin("sys/auth/jwt/tune", `{"token_type": "batch"}`)
	r.admin("sys/partners/acme", `{"paths": "secret/data/a", "until": "1h", "purpose": "audit", "sponsor": "dana", "identity": "jwt-acme"}`)
	if r.reads(orphan) {
		t.Error("an earlier orphan escapes the terms")
	}
	batch := r.sso("acme")
	r.admin("sys/partners/acme/end", "")
	r.must(r.Root, engine.VerbDelete, "sys/partners/acme", "")
	if r.reads(batch) || r.reads(orphan) || !r.reads(r.sso("acme")) {
		t.Errorf("batch token %v, orphan %v, or a new login fails", r.reads(batch), r.reads(orphan))
	}
}

func TestPasswordResetRevokesSessions(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"service", "batch"} {
		r := newRevocationCluster(t)
		r.admin("sys/auth/userpass/tune", `{"token_type": %q}`, kind)
		r.addUser("erin")
		logIn := func(password string) core.Caller {
			return coretest.CallerOf(r.must(core.Caller{}, write, "auth/userpass/login/erin", `{"password": "`+password+`"}`).Auth)
		}
		session := logIn("first-password")
		r.addUser("erin")
		r.must(session, write, "auth/userpass/users/erin/password", `{"password": "her-own"}`)
		r.admin("auth/userpass/users/erin/password", `{"password": "kept", "keep_tokens": true}`)
		if !r.reads(session) {
			t.Errorf("%s: the same password, her own change or keep_tokens has revoked the session", kind)
		}
		r.admin("auth/userpass/users/erin/password", `{"password": "reset"}`)
		if r.reads(session) || !r.reads(logIn("reset")) {
			t.Errorf("%s: the old session is valid, or a new one is not", kind)
		}
	}
}

func TestInvitationsFollowTheirIssuer(t *testing.T) {
	t.Parallel()
	r := newRevocationCluster(t)
	dana := r.sso("dana")
	invite := func(name string) string {
		return `{"password": "a-long-password", "code": "` + responseOf[struct{ Code string }](t,
			r.must(dana, write, "auth/userpass/invite/"+name, "{}")).Code + `"}`
	}
	r.must(core.Caller{}, write, "auth/userpass/invitation/used", invite("used"))
	open := invite("open")
	s := r.suspend("dana", "")
	if fmt.Sprint(s.Revoked, s.Left) != "[invitation auth/userpass/users/open] [password auth/userpass/users/used]" {
		t.Errorf("revoked %v, left %v", s.Revoked, s.Left)
	}
	r.must(r.Root, engine.VerbDelete, "sys/identity/off/dana", "")
	r.fails(core.Caller{}, write, "auth/userpass/invitation/open", open, "revoked")
}

// The origin of a long chain of orphans stays known. Service credentials from before the leak, and the responder's token, are listed.
func TestLeakedTokenIsFollowed(t *testing.T) {
	t.Parallel()
	r := newRevocationCluster(t)
	leaked, a := r.CreateToken(`{"policies": "issues"}`)
	earlier, _ := r.secretID(leaked, "approle")
	r.State().Advance(2 * time.Hour)
	last, responder := leaked, r.orphan(leaked)
	for range 20 {
		last = r.orphan(last)
	}
	later, _ := r.secretID(last, "approle")
	report := responseOf[issued.Report](t, r.must(responder, write, "auth/token/revoke-accessor",
		`{"accessor": "`+a.Token.Accessor+`", "service_credentials": true, "since": "1h"}`))
	if r.reads(leaked) || r.reads(last) || r.serviceLogin("approle", later) != nil || len(report.Revoked) != 21 {
		t.Errorf("something works after revoking %v", report.Revoked)
	}
	if !r.reads(r.orphan(responder)) || r.serviceLogin("approle", earlier) == nil || len(report.Left) != 2 {
		t.Errorf("left: %v", report.Left)
	}
}

func TestShareLinksBelongToTheirAuthor(t *testing.T) {
	t.Parallel()
	r := newRevocationCluster(t)
	link, other := r.share(r.sso("dana")), r.sso("erin")
	list := func(c core.Caller) []issued.ShareLink {
		return responseOf[issued.Links](t, r.must(c, engine.VerbRead, "sys/wrapping/links", "")).Links
	}
	if all := list(r.Root); len(all) != 1 || all[0].By != "jwt/dana" || len(list(other)) != 0 || len(list(r.sso("dana"))) != 1 {
		t.Errorf("links: %+v", all)
	}
	body := `{"accessor": "` + link.Accessor + `"}`
	r.fails(other, write, "sys/wrapping/revoke", body, "no unopened link")
	r.must(r.sso("dana"), write, "sys/wrapping/revoke", body)
	if r.linkOpens(link) {
		t.Error("the revoked link opens")
	}
}

func TestIssuersOfEarlierReleasesAreUnknown(t *testing.T) {
	t.Parallel()
	r := newOldRevocationCluster(t)
	dana := r.sso("dana")
	r.orphan(dana)
	r.share(dana)
	r.secretID(dana, "approle")
	r.fails(r.Root, write, "sys/identity/off/jwt/people", "", "upgrade all nodes")
	r.RaiseLevel()
	if s := r.suspend("jwt/people", ""); r.reads(dana) || fmt.Sprint(s.Unknown) != "map[orphan token:1 secret id:1 share link:1]" {
		t.Errorf("%+v", s)
	}
}

func TestSuspensionRemembersSpellings(t *testing.T) {
	t.Parallel()
	r := newRevocationCluster(t)
	login := r.jwt("people", "00uZ", "z@example.test")
	for _, names := range [][2]string{{"z@example.test", "jwt/00uz"}, {"jwt/00uz", "z@example.test"}} {
		r.must(core.Caller{}, write, "auth/jwt/login", login)
		r.suspend(names[0], "")
		r.must(r.Root, engine.VerbDelete, "sys/identity/off/"+names[1], `{"resolve": true}`)
	}
	r.must(core.Caller{}, write, "auth/jwt/login", login)
}

// An incident rotates what was read through an orphan, even an unstored one, and through a secret id.
func TestIncidentCoversReadsOfIssuedCredentials(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	const reading = `path "secret/*" { capabilities = ["read"] }`
	thief, service := r.NewApp("thief", reading+"\n"+`path "auth/*" { capabilities = ["update"] }`), r.NewApp("service", reading)
	r.PutSecret("by-orphan", "one")
	r.PutSecret("by-service", "two")
	r.ReadSecret(coretest.CallerOf(r.Must(thief, write, "auth/token/create-orphan", `{"type": "batch"}`).Auth), "by-orphan")
	coretest.WantText(t, coretest.DataJSON(t, r.Must(r.Root, engine.VerbRead, "sys/audit/records", `{"path": "by-orphan", "operation": "read"}`)),
		`"issued_by":"approle-thief"`)
	r.Write("auth/approle/role/service", `{"bind_secret_id": true}`)
	r.Must(thief, write, "auth/approle/role/service/secret-id", "{}")
	r.ReadSecret(service, "by-service")
	if _, err := incident.Plan(t.Context(), r, incident.Wish{Identity: "approle/thieff"}); err == nil ||
		!strings.Contains(err.Error(), "did you mean approle/thief") {
		t.Errorf("a mistyped name: %v", err)
	}
	before, i := r.Snapshot(), r.Open(incident.Wish{Identity: "approle-thief"})
	var paths []string
	for _, s := range i.Scope.Secrets {
		paths = append(paths, s.Path)
	}
	if !slices.Equal(paths, []string{"secret/by-orphan", "secret/by-service"}) {
		t.Errorf("the incident covers %q", paths)
	}
	r.Elapse(time.Minute)
	if err := r.Runner().Close(t.Context(), i, "enough"); err != nil {
		t.Fatal(err)
	}
	if got := r.RestoreChanges(before, core.RestoreOptions{DryRun: true, KeepAccess: true}); len(got) != 1 ||
		!strings.Contains(got[0], "closed after the snapshot") {
		t.Errorf("a restore says %q", got)
	}
}

// A suspension that times out after its first commit does not claim that nothing happened, and a retry completes it.
func TestInterruptedSuspension(t *testing.T) {
	t.Parallel()
	r := newRevocationCluster(t)
	orphan := r.orphan(r.sso("dana"))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ledger := r.Ledger.Ledger
	r.Ledger.Ledger = timesOutRevoking{ledger, cancel}
	_, err := r.Pipeline.Serve(ctx, r.Root, core.Request{Verb: write, Path: "sys/identity/off/jwt/dana"})
	r.Ledger.Ledger = ledger
	if err == nil || !strings.Contains(err.Error(), "a part of its steps") {
		t.Fatalf("got %v", err)
	}
	r.fails(orphan, write, "auth/token/create-orphan", "{}", "the token is not valid")
	r.Pipeline = r.NewNode()
	if s := r.suspend("jwt/dana", ""); r.reads(orphan) || s.Ended != 2 {
		t.Errorf("%+v", s)
	}
}

type timesOutRevoking struct {
	core.Ledger
	cancel func()
}

func (l timesOutRevoking) Propose(ctx context.Context, b *fsm.Batch) (fsm.Result, error) {
	if b.Operations[0].Kind == fsm.OpRevokeLease {
		l.cancel()
		return fsm.Result{}, fsm.ErrNotDone
	}
	return l.Ledger.Propose(ctx, b)
}
