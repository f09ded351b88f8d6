package people_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/identity"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/ssh"
)

// An sshCA is a cluster with an SSH mount, at which ann and bob may sign.
type sshCA struct{ *coretest.Harness }

func newSSHCA(t *testing.T) sshCA {
	t.Parallel()
	o := sshCA{coretest.NewWith(t, map[string]engine.Backend{"ssh": ssh.New(), "identity": identity.Backend{}})}
	o.RaiseLevel()
	o.PutPolicy("sign", `path "ssh/*" { capabilities = ["update"] }
		path "auth/token/create" { capabilities = ["update"] }`)
	o.write("sys/auth/userpass", `{"type": "userpass"}`)
	o.write("auth/userpass/users/ann", `{"password": "p", "token_policies": "sign"}`)
	o.write("auth/userpass/users/bob", `{"password": "p", "token_policies": "sign"}`)
	o.write("sys/mounts/ssh", `{"type": "ssh"}`)
	o.write("ssh/config/ca", `{"key_type": "ed25519"}`)
	o.write("ssh/roles/any", `{"allow_user_certificates": true, "allowed_users": "*", "default_user": "u", "allow_host_certificates": true,
		"allowed_domains": "*"}`)
	return o
}

func (o sshCA) write(path, body string) *core.Reply {
	o.T.Helper()
	o.Advance(time.Second)
	return o.Must(o.Root, engine.VerbWrite, path, body)
}

func (o sshCA) field(path, name string) string {
	o.T.Helper()
	return fmt.Sprint(coretest.Data(o.T, o.Must(o.Root, engine.VerbRead, path, ""))[name])
}

func (o sshCA) login(name string) core.Caller {
	return coretest.CallerOf(o.Must(core.Caller{}, engine.VerbWrite, "auth/userpass/login/"+name, `{"password": "p"}`).Auth)
}

// issue returns the serial number of a new certificate.
func (o sshCA) issue(c core.Caller, role, more string) string {
	o.T.Helper()
	defer o.Advance(time.Second)
	return coretest.Data(o.T, o.Must(c, engine.VerbWrite, "ssh/issue/"+role, `{"key_type": "ed25519"`+more+`}`))["serial_number"].(string)
}

// want checks a status in the certificates' records and in the KRL.
func (o sshCA) want(status string, serials ...string) {
	o.T.Helper()
	list := o.Must(core.Caller{}, engine.VerbRead, "ssh/krl", "").Raw().Body
	for i, serial := range serials {
		n, err := strconv.ParseUint(serial, 16, 64)
		listed := bytes.Contains(list, binary.BigEndian.AppendUint64(nil, n))
		if got := o.field("ssh/certs/"+serial, "status"); err != nil || got != status || listed != (status == "revoked") {
			o.T.Errorf("certificate %d is %s, want %s; in the KRL: %t", i, got, status, listed)
		}
	}
}

// A suspension revokes a user's certificates for good, and reports the host certificates that stay.
func TestSuspensionRevokesSSHCertificates(t *testing.T) {
	o := newSSHCA(t)
	ann := o.login("ann")
	child := coretest.CallerOf(o.Must(ann, engine.VerbWrite, "auth/token/create", "").Auth)
	own, delegated, other := o.issue(ann, "any", ""), o.issue(child, "any", ""), o.issue(o.login("bob"), "any", "")
	host := o.issue(ann, "any", `, "cert_type": "host", "valid_principals": "web"`)
	o.want("valid", own, delegated, host, other)
	before, watch := o.Index(), o.Watch(o.Root, "ssh/trust", 0)
	watch.Next()
	report := coretest.Data(t, o.write("sys/identity/off/ann", ""))
	if !strings.Contains(fmt.Sprint(report["revoked"]), own) || !strings.Contains(fmt.Sprint(report["left"]), host) {
		t.Errorf("the report is %v", report)
	}
	watch.Next()
	o.want("revoked", own, delegated)
	o.want("valid", host, other)
	o.Watch(o.Root, "ssh/trust", before).Next() // a watch that begins late, when the KRL is cached
	o.Advance(time.Second)
	o.Must(o.Root, engine.VerbDelete, "sys/identity/off/ann", "")
	o.want("revoked", own, delegated)
	o.want("valid", o.issue(o.login("ann"), "any", ""))
	o.write("sys/identity/off/ann", `{"service_credentials": true}`)
	o.want("revoked", host)
}

// Signing with no_store commits nothing, not even an idempotency record. A suspension says that it cannot revoke such certificates.
func TestUnstoredSSHCertificates(t *testing.T) {
	o := newSSHCA(t)
	o.write("ssh/roles/fast", `{"allow_user_certificates": true, "allowed_users": "u", "default_user": "u", "no_store": true}`)
	ann := o.login("ann")
	_, errFirst := o.SendOnce("first", ann, engine.VerbWrite, "ssh/issue/any", `{"key_type": "ed25519"}`) // grants the lease that all idempotency records share
	before := o.Index()
	o.Must(ann, engine.VerbWrite, "ssh/issue/fast", `{"key_type": "ed25519"}`)
	if _, err := o.SendOnce("k", ann, engine.VerbWrite, "ssh/issue/fast", `{"key_type": "ed25519"}`); err != nil || errFirst != nil || o.Index() != before {
		t.Errorf("the index has gone from %d to %d: %v, %v", before, o.Index(), errFirst, err)
	}
	if events := fmt.Sprint(o.Audit.Last().Events); !strings.Contains(events, "issued a credential: ssh/certs/") {
		t.Errorf("the audit log has the events %s", events)
	}
	report := coretest.Data(t, o.write("sys/identity/off/ann", ""))
	if got := fmt.Sprint(report["not_listed"]); !strings.Contains(got, "ssh/roles/fast") || !strings.Contains(got, "--key-id") || strings.Contains(got, "roles/any") {
		t.Errorf("the report is %v", report)
	}
	o.MustFail(ann, engine.VerbWrite, "ssh/issue/fast", `{"key_type": "ed25519"}`)
}

// Deleting a user revokes their certificates, but not those of a later user with that name.
func TestDeletionRevokesSSHCertificates(t *testing.T) {
	o := newSSHCA(t)
	ann, bob := o.issue(o.login("ann"), "any", ""), o.issue(o.login("bob"), "any", "")
	o.want("valid", ann, bob)
	o.Must(o.Root, engine.VerbDelete, "auth/userpass/users/Ann", "")
	o.want("revoked", ann)
	o.want("valid", bob)
	o.Must(o.Root, engine.VerbDelete, "auth/userpass/users/bob", `{"revoke_tokens": true}`)
	o.write("auth/userpass/users/ann", `{"password": "p", "token_policies": "sign"}`)
	later := o.issue(o.login("ann"), "any", "")
	o.want("revoked", ann, bob)
	o.want("valid", later)
	o.Must(o.Root, engine.VerbDelete, "sys/auth/userpass", "")
	o.want("revoked", ann, bob, later)
}

// A restore undoes no revocation, loses no CA key or certificate, and does not trust a retired CA key again.
func TestRestoreKeepsSSHState(t *testing.T) {
	o := newSSHCA(t)
	ann, bob, root := o.issue(o.login("ann"), "any", ""), o.issue(o.login("bob"), "any", ""), o.issue(o.Root, "any", "")
	old := o.field("ssh/certs/"+root, "issuer_id")
	image := o.Snapshot()
	id := coretest.Data(t, o.write("ssh/issuers", ""))["issuer_id"].(string)
	o.write("ssh/issuers/"+id+"/default", "")
	o.Must(o.Root, engine.VerbDelete, "ssh/issuers/"+old, "")
	newer, trusted := o.issue(o.Root, "any", ""), o.field("ssh/trust", "trusted_keys")
	o.write("ssh/revoke", `{"serial_number": "`+root+`"}`)
	o.write("sys/identity/off/ann", "")
	o.Must(o.Root, engine.VerbDelete, "auth/userpass/users/bob", "")
	restoresIssuer := func() bool {
		return strings.Contains(fmt.Sprint(o.RestoreChanges(image, core.RestoreOptions{})), "ssh/issuers/")
	}
	if restoresIssuer() {
		t.Error("an untrusted CA key is said to restore access")
	}
	o.Advance(time.Hour)
	o.want("revoked", ann, bob, root)
	o.want("valid", newer)
	if o.field("ssh/trust", "trusted_keys") != trusted || o.field("ssh/issuers/"+old, "trusted") != "false" ||
		o.field("ssh/certs/"+o.issue(o.Root, "any", ""), "issuer_id") != id {
		t.Error("the restore has changed the CA keys")
	}
	image = o.Snapshot()
	o.Must(o.Root, engine.VerbDelete, "ssh/config/ca", "")
	if !restoresIssuer() || o.field("ssh/trust", "trusted_keys") != trusted {
		t.Error("the restore has not brought back and reported the deleted CA key")
	}
}

// Principals come from the caller's entity, aliases and groups, and no value can add one or act as a wildcard.
func TestPrincipalsFromIdentity(t *testing.T) {
	o := newSSHCA(t)
	accessor := coretest.Data(t, o.Must(o.Root, engine.VerbRead, "sys/auth", ""))["userpass/"].(map[string]any)["accessor"]
	login := o.Must(core.Caller{}, engine.VerbWrite, "auth/userpass/login/ann", `{"password": "p"}`).Auth
	ann, entity := coretest.CallerOf(login), login.Token.EntityID
	o.write("identity/entity/id/"+entity, `{"metadata": {"unix": "a123"}}`)
	group := coretest.Data(t, o.write("identity/group", `{"name": "ops", "member_entity_ids": "`+entity+`"}`))["id"]
	o.write("ssh/roles/own", fmt.Sprintf(`{"allow_user_certificates": true, "allowed_users_template": true,
		"allowed_users": "root,{{identity.entity.aliases.%s.name}},{{identity.entity.metadata.unix}},g-{{identity.groups.ids.%s.name}}"}`, accessor, group))
	for want, c := range map[string]core.Caller{"[a123 ann g-ops]": ann, "[bob]": o.login("bob")} {
		if got := o.field("ssh/certs/"+o.issue(c, "own", ""), "valid_principals"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	o.MustFail(o.Root, engine.VerbWrite, "ssh/issue/own", `{"key_type": "ed25519"}`)
	o.MustFail(o.login("bob"), engine.VerbWrite, "ssh/issue/own", `{"key_type": "ed25519", "valid_principals": "ann"}`)
	for _, value := range []string{"a,admin", "*"} {
		o.write("identity/entity/id/"+entity, `{"metadata": {"unix": "`+value+`"}}`)
		if _, err := o.Send(ann, engine.VerbWrite, "ssh/issue/own", `{"key_type": "ed25519"}`); err == nil || !strings.Contains(err.Error(), "a comma, a *") {
			t.Errorf("%s: got %v", value, err)
		}
	}
	o.MustFail(o.Root, engine.VerbWrite, "ssh/roles/bad",
		`{"allow_user_certificates": true, "allowed_users_template": true, "allowed_users": "{{identity.nothing}}"}`)
}

// A policy from Vault that denies config/ca also denies the rotation of the CA key.
func TestDenyOnSSHCAHoldsForIssuers(t *testing.T) {
	o := newSSHCA(t)
	id := coretest.Data(t, o.Must(o.login("ann"), engine.VerbWrite, "ssh/issuers", ""))["issuer_id"].(string)
	c := o.CallerWith("signer", `path "ssh/*" { capabilities = ["update", "delete"] }
		path "ssh/config/ca" { capabilities = ["deny"] }`)
	for path, verb := range map[string]engine.Verb{"": engine.VerbWrite, "/" + id + "/default": engine.VerbWrite, "/" + id: engine.VerbDelete} {
		if _, err := o.Send(c, verb, "ssh/issuers"+path, ""); !coretest.IsDenied(err) {
			t.Errorf("%v issuers%s: got %v", verb, path, err)
		}
	}
}

// A user chooses the display name of a child token, but not the login that key ids and lists show.
func TestSSHCertificatesNameTheLogin(t *testing.T) {
	o := newSSHCA(t)
	o.write("ssh/roles/named", `{"allow_user_certificates": true, "allowed_users": "u", "default_user": "u", "key_id_format": "{{requester_login}}"}`)
	ann := o.login("ann")
	child := coretest.CallerOf(o.Must(ann, engine.VerbWrite, "auth/token/create", `{"display_name": "ci"}`).Auth)
	own, delegated, other := o.issue(ann, "named", ""), o.issue(child, "named", ""), o.issue(o.login("bob"), "named", "")
	host := o.issue(child, "any", `, "cert_type": "host", "valid_principals": "web"`)
	for serial, want := range map[string]string{host: "userpass/ann", o.issue(o.Root, "any", ""): "token/root"} {
		if got := o.field("ssh/certs/"+serial, "requester_login"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if found := coretest.Data(t, o.Must(o.Root, engine.VerbList, "ssh/certs", `{"search": "userpass/ann"}`))["keys"].([]any); len(found) != 3 {
		t.Errorf("the search has found %v", found)
	}
	o.write("ssh/revoke", `{"key_id": "userpass/ann"}`)
	for serial, want := range map[string]string{own: "revoked", delegated: "revoked", other: "valid"} {
		if got := o.field("ssh/certs/"+serial, "status"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
