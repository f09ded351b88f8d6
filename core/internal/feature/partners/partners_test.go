package partners_test

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

func changePartner(f coretest.Partners, name, body string) {
	f.Must(f.Root, engine.VerbPatch, "sys/partners/"+name, body)
}

func TestPartnerTermsCountInPlaceOfPolicies(t *testing.T) {
	t.Parallel()
	f := coretest.NewPartners(t)
	before := f.NewApp("acme", `path "*" { capabilities = ["create", "read", "update", "list", "sudo"] }`)
	f.AddPartner("acme", `, "identity": "approle/Acme", "networks": "10.1.0.0/16"`)
	if f.TokenValid(before) {
		t.Error("a token from before lives on")
	}
	for _, c := range []core.Caller{f.LoginApp("acme"), f.AddPartner("other", `, "networks": "10.1.0.0/16"`)} {
		f.ReadSecret(c, "acme/key")
		f.MustFail(c, read, "secret/data/ours", "")
		f.MustFail(c, read, "secret/browse/ours", "")
		f.MustFail(c, write, "secret/data/acme/key", `{"data": {"k": "v"}}`)
		f.MustFail(c, write, "auth/token/create-orphan", "")
		f.MustFail(c, read, "sys/control-group/requests", "")
		f.MustFail(c, engine.VerbPatch, "sys/partners/acme", `{"until": "1h"}`)
		for _, c.Address = range []netip.Addr{netip.MustParseAddr("10.2.0.1"), {}} {
			_, err := f.Send(c, read, "secret/data/acme/key", "")
			coretest.WantText(t, fmt.Sprint(err), "from this address")
			if f.Audit.Last().Auth.DisplayName == "" {
				t.Error("the audit log does not name who came from elsewhere")
			}
		}
	}
	f.MustFail(coretest.CallerAt("10.2.0.1"), write, "auth/approle/login", `{"role_id": "id-acme"}`)
}

func TestNoSecondLoginLeadsAroundTheTerms(t *testing.T) {
	t.Parallel()
	f := coretest.NewPartners(t)
	f.PutPolicy("all", `path "secret/*" { capabilities = ["read"] }`)
	f.Write("identity/entity/name/eve", `{"policies": "all"}`)
	f.Write("sys/auth/other", `{"type": "provider"}`)
	for _, mount := range []string{"sso", "other"} {
		f.Write("identity/entity-alias", `{"canonical_id": "eve", "name": "eve", "mount_accessor": "`+mount+`"}`)
	}
	f.AddPartner("acme", `, "identity": "sso/eve"`)
	eve := coretest.CallerOf(f.Must(core.Caller{}, write, "auth/other/login/eve", "").Auth)
	f.ReadSecret(eve, "acme/key")
	f.MustFail(eve, read, "secret/data/ours", "")
}

func TestPartnerRateHoldsOverNodes(t *testing.T) {
	t.Parallel()
	f := coretest.NewPartners(t)
	acme, other := f.AddPartner("acme", `, "rate": 3, "interval": "1m"`), f.AddPartner("other", `, "rate": 3, "interval": "1m"`)
	for range 3 {
		if _, err := f.SendOnceTo(f.NewNode(), "", 0, acme, read, "secret/data/acme/key", ""); err != nil {
			t.Fatal(err)
		}
	}
	_, err := f.Send(acme, read, "secret/data/acme/key", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_QUOTA)
	if e, ok := errors.AsType[*core.Error](err); !ok || !strings.Contains(e.Hint, "conclave share partner update acme --rate") {
		t.Errorf("got %#v, want a hint that names the partner's own limit", err)
	}
	f.ReadSecret(other, "acme/key")
	f.Advance(time.Minute)
	f.ReadSecret(acme, "acme/key")
}

func TestPartnerEndsWithTokensAndLeases(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(coretest.Partners, string){
		"by a command": func(f coretest.Partners, name string) { f.Write("sys/partners/"+name+"/end", "") },
		"at its date":  func(f coretest.Partners, _ string) { f.Advance(10*time.Minute + time.Second) },
		"made earlier": func(f coretest.Partners, name string) {
			changePartner(f, name, `{"until": "1m"}`)
			f.Advance(61 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := coretest.NewPartners(t)
			f.NewApp("app", `path "secret/*" { capabilities = ["read"] }`)
			without := f.Snapshot()
			all := map[string]core.Caller{"given": f.AddPartner("given", "")}
			f.AddPartner("app", `, "identity": "approle/app"`)
			f.AddPartner("batch", `, "identity": "sso/batch"`)
			all["app"], all["batch"] = f.LoginApp("app"),
				coretest.CallerOf(f.Must(core.Caller{}, write, "auth/sso/login/batch", `{"token_type": "batch"}`).Auth)
			for name, c := range all {
				f.Must(c, read, "acct/creds/pg", `{"name": "`+name+`"}`)
			}
			f.External.AwaitAccounts(t, "pg/app", "pg/batch", "pg/given")
			with, watcher := f.Snapshot(), f.Watch(all["batch"], "secret/data/acme/key", 0)
			watcher.Next()
			for _, name := range []string{"given", "app", "batch"} {
				end(f, name)
			}
			f.PutSecret("acme/key", "new")
			if watcher.Wait() == nil {
				t.Error("the watch ends well")
			}
			f.StartRevoker()
			f.External.AwaitAccounts(t)
			for _, image := range [][]byte{with, without} {
				f.Restore(image)
				for name, c := range all {
					f.MustFail(c, read, "secret/data/acme/key", "")
					f.MustFail(f.Root, engine.VerbPatch, "sys/partners/"+name, `{"until": "1h"}`)
				}
				if f.TokenValid(all["given"]) || f.TokenValid(all["app"]) {
					t.Error("a token lives")
				}
				f.MustFail(coretest.CallerAt("10.1.2.3"), write, "auth/approle/login", `{"role_id": "id-app"}`)
			}
		})
	}
}

func TestPartnerGoesOn(t *testing.T) {
	t.Parallel()
	f := coretest.NewPartners(t)
	image := f.Snapshot()
	first := f.AddPartner("acme", `, "review": "20m"`)
	changePartner(f, "acme", `{"until": "1h"}`)
	f.Advance(30 * time.Minute)
	f.ReadSecret(first, "acme/key")
	counted := func(want string) {
		t.Helper()
		if n, overdue, err := f.Pipeline.CountPartners(t.Context()); fmt.Sprint(n, overdue, err) != want {
			t.Errorf("%d partners, %d overdue, %v; want %s", n, overdue, err, want)
		}
	}
	counted("1 1 <nil>")
	coretest.WantText(t, coretest.DataJSON(t, f.Must(f.Root, engine.VerbList, "sys/partners", "")), `"state":"review overdue"`)
	f.Write("sys/partners/acme/review", "")
	counted("1 0 <nil>")
	second := coretest.CallerOf(f.Write("sys/partners/acme/token", "").Auth)
	f.ReadSecret(second, "acme/key")
	if f.TokenValid(first) {
		t.Error("its first token lives")
	}
	f.Restore(image) // it is newer than the snapshot, and so is its token
	f.ReadSecret(coretest.CallerOf(f.Write("sys/partners/acme/token", "").Auth), "acme/key")
	f.MustFail(f.Root, engine.VerbDelete, "sys/partners/acme", "")
	f.Advance(time.Hour)
	counted("0 0 <nil>")
}

func TestPartnerReportIsItsOwn(t *testing.T) {
	t.Parallel()
	f := coretest.NewPartners(t)
	f.PutSecret("acme/earlier", "three")
	f.ReadSecret(f.AddPartner("acme", ""), "acme/earlier")
	f.Write("sys/partners/acme/end", "")
	f.Must(f.Root, engine.VerbDelete, "sys/partners/acme", "")
	acme, rival := f.AddPartner("acme", ""), f.AddPartner("rival", "")
	rival.Address = netip.MustParseAddr("172.16.0.1")
	f.ReadSecret(rival, "acme/key")
	f.ReadSecret(acme, "acme/key")
	f.ReadSecret(acme, "acme/key")
	f.MustFail(acme, read, "secret/data/ours", "")
	f.Send(acme, read, "secret/data/acme/missing", "")
	f.FlushUsage()
	coretest.WantText(t, coretest.DataJSON(t, f.Must(f.Root, read, "sys/partners/acme/report", "")), `"path":"secret/data/acme/key"`, `"times":2`,
		"10.1.2.0/24", `"sponsor":"ann"`,
		"!rival", "!172.16", "!root", "!earlier", "!ours", "!missing")
}

func TestPartnerTermsAreChecked(t *testing.T) {
	t.Parallel()
	f := coretest.NewPartners(t)
	f.NewApp("acme", `path "x" { capabilities = ["read"] }`)
	for name, warning := range map[string]string{"acme": "!no login", "acem": "no login approle/acem"} {
		coretest.WantText(t, fmt.Sprint(f.Write("sys/partners/"+name, "{"+coretest.AcmeTerms+`, "identity": "approle/`+name+`"}`).Warnings), warning)
	}
	f.MustFail(f.Root, write, "sys/partners/acme", "{"+coretest.AcmeTerms+"}")
	for _, wrong := range []string{`"paths": []`, `"paths": "*"`, `"paths": "sys/*"`, `"paths": "secret/*"`,
		`"paths": "secret/data/{{identity.entity.id}}"`, `"paths": "secret/data/+*"`,
		`"until": "2001-01-01T00:00:00Z"`, `"until": ""`, `"purpose": " "`, `"sponsor": "a\nb"`, `"networks": "here"`, `"rate": -1`, `"interval": "1ms"`} {
		f.MustFail(f.Root, engine.VerbPatch, "sys/partners/acme", "{"+wrong+"}")
	}
	for _, identity := range []string{"approle/acme", "nowhere/acme", "approle", "token/root"} {
		f.MustFail(f.Root, write, "sys/partners/new", "{"+coretest.AcmeTerms+`, "identity": "`+identity+`"}`)
	}
	f.MustFail(f.CallerWith("clerk", `path "sys/partners/*" { capabilities = ["update"] }`), write, "sys/partners/new", "{"+coretest.AcmeTerms+"}")
}

// Credentials obtained through a temporary policy expire with it, and an approved read counts as a use of its path.
func TestApprovalsWithLeasesAndUses(t *testing.T) {
	t.Parallel()
	f := coretest.NewPartners(t)
	b := coretest.Approvals{Harness: f.Harness}
	b.PutPolicy("guarded", `path "secret/data/ours" { capabilities = ["read"] `+strings.Replace(coretest.TwoApprovers, "= 2", "= 1", 1)+` }`)
	b.PutPolicy("b", `path "acct/creds/*" { capabilities = ["read"] }`)
	b.Ann, b.Bob = b.LoginAs("sso", "ann"), b.LoginAs("sso", "bob")
	b.AdminWrite("identity/group/name/judges", `{"member_entity_ids": %q}`, b.EntityID(b.Bob))
	b.AdminWrite("sys/control-group/offers/b", `{"approvers": "judges", "approvals": 1}`)
	id := b.RequestAccess("10m")
	b.Approve(id, b.Bob)
	if lasts := b.Must(b.Ann, read, "acct/creds/pg", `{"name": "ann"}`).LeaseDuration; lasts > 10*time.Minute {
		t.Errorf("the lease lasts %v", lasts)
	}
	f.External.AwaitAccounts(t, "pg/ann")
	b.Must(b.Ann, write, "sys/control-group/withdraw", fmt.Sprintf(`{"accessor": %q}`, id))
	f.StartRevoker()
	f.External.AwaitAccounts(t)

	readers := func() string {
		f.FlushUsage()
		return coretest.DataJSON(t, f.Must(f.Root, read, "sys/insight/secret/secret/ours", ""))
	}
	id, wrapping := b.WantPending(b.Ann, read, "secret/data/ours", "")
	b.Approve(id, b.Bob)
	coretest.WantText(t, readers(), "!sso/ann")
	b.Must(wrapping, write, "sys/wrapping/unwrap", "")
	coretest.WantText(t, readers(), "sso/ann")
}
