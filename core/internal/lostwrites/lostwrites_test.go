package lostwrites_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

type site struct{ coretest.Usage }

func newSite(t *testing.T) site {
	t.Parallel()
	s := site{coretest.Usage{Harness: coretest.NewWithCatalog(t, catalogue.Builtin(catalogue.Limits{}))}}
	s.RaiseLevel()
	return s
}

// lose runs the writes, and promotes a standby that lacks them.
func (s site) lose(writes func()) core.OldSite {
	image := s.Snapshot()
	s.Advance(time.Second)
	writes()
	return s.Promote(image)
}

func (s site) delete(path string) { s.Must(s.Root, engine.VerbDelete, path, "") }

// field returns a field of the response to a write.
func (s site) field(name, path, format string, args ...any) string {
	s.T.Helper()
	return fmt.Sprint(coretest.Data(s.T, s.Write(path, fmt.Sprintf(format, args...)))[name])
}

func (s site) read(path string) string {
	s.T.Helper()
	return coretest.DataJSON(s.T, s.Must(s.Root, engine.VerbRead, path, ""))
}

func (s site) want(text string, parts ...string) {
	s.T.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			s.T.Errorf("want %q in:\n%s", part, text)
		}
	}
}

func (s site) wantValid(want bool, callers ...core.Caller) {
	s.T.Helper()
	for i, c := range callers {
		if s.TokenValid(c) != want {
			s.T.Errorf("token %d is valid: %v", i, !want)
		}
	}
}

func TestSecretsAreRecoveredAsNewVersions(t *testing.T) {
	s := newSite(t)
	for _, name := range []string{"changed", "both", "purged", "destroyed", "purged-here", "changed-and-purged"} {
		s.PutSecret(name, "replicated")
	}
	old := s.lose(func() {
		for _, name := range []string{"changed", "both", "new", "changed-and-purged"} {
			s.PutSecret(name, "lost")
		}
		s.delete("secret/metadata/purged")
		s.Write("secret/destroy/destroyed", `{"versions": [1]}`)
		s.Write("sys/mounts/team", `{"type": "kv"}`)
		s.Write("team/a", `{"n": 12345678901234567890}`)
	})
	s.PutSecret("both", "newer")
	s.delete("secret/metadata/purged-here")
	s.delete("secret/metadata/changed-and-purged")
	s.Write("sys/remount", `{"from": "secret", "to": "moved"}`)

	s.want(s.Recover(old, true), "lost secret moved/changed got version 2", "lost mount team/")
	s.want(s.read("moved/data/changed"), "replicated")

	s.want(s.Recover(old, false, "moved/", "team/"), "repeated secret moved/new", "repeated secret team/a",
		"explicit secret moved/both got version 2 (also changed or deleted here)", "explicit secret moved/changed-and-purged",
		"explicit secret moved/purged ", "explicit version moved/destroyed@1")
	s.want(s.read("moved/data/changed"), "lost")
	s.want(s.read("moved/data/both"), "newer")
	s.want(s.read("team/a"), "12345678901234567890")
	s.MustFail(s.Root, engine.VerbRead, "moved/metadata/purged-here", "")

	s.Recover(old, false, "moved/both", "moved/purged", "moved/destroyed@1", "moved/changed-and-purged")
	s.want(s.read("moved/data/both"), "lost", `"version":3`)
	s.want(s.read("moved/metadata/destroyed"), `"destroyed":true`)
	s.MustFail(s.Root, engine.VerbRead, "moved/metadata/purged", "")
	if list := s.Recover(old, false); strings.Contains(list, " secret ") {
		t.Errorf("still listed:\n%s", list)
	}
}

func TestTransitKeysDecryptAgain(t *testing.T) {
	s := newSite(t)
	s.Write("sys/mounts/transit", `{"type": "transit"}`)
	s.Write("transit/keys/rotated", "")
	s.Write("transit/keys/both", "")
	ciphertexts := map[string]string{}
	rotate := func(key string) string {
		s.Write("transit/keys/"+key+"/rotate", "")
		return s.field("ciphertext", "transit/encrypt/"+key, `{"plaintext": "aGk="}`)
	}
	old := s.lose(func() {
		s.Write("transit/keys/new", "")
		ciphertexts["rotated"], ciphertexts["new"], ciphertexts["both-recovered"] = rotate("rotated"), rotate("new"), rotate("both")
		s.Write("transit/keys/rotated/config", `{"min_decryption_version": 2}`)
	})
	since := s.field("ciphertext", "transit/encrypt/rotated", `{"plaintext": "aGk="}`)
	ciphertexts["both"] = rotate("both")
	s.want(s.Recover(old, false, "transit/", "transit/keys/both"),
		"repeated key transit/keys/both", "repeated key transit/keys/new", "repeated key transit/keys/rotated")
	for key, ciphertext := range ciphertexts {
		s.want(s.field("plaintext", "transit/decrypt/"+key, `{"ciphertext": %q}`, ciphertext), "aGk=")
		s.want(s.read("transit/keys/"+key), `"exportable":false`, `"allow_plaintext_backup":false`)
	}
	s.want(s.Recover(old, true), "explicit key transit/keys/rotated/config")
	s.want(s.field("plaintext", "transit/decrypt/rotated", `{"ciphertext": %q}`, since), "aGk=")
}

func TestOnlyRevokedTokensAreRevoked(t *testing.T) {
	s := newSite(t)
	revoked, _ := s.CreateToken(`{"ttl": "10h"}`)
	renewed, _ := s.CreateToken(`{"ttl": "10h"}`)
	parent, made := s.CreateToken(`{"ttl": "10h"}`)
	orphan := coretest.CallerOf(s.Must(parent, engine.VerbWrite, "auth/token/create", `{"ttl": "1h"}`).Auth)
	old := s.lose(func() {
		s.Must(revoked, engine.VerbWrite, "auth/token/revoke-self", "")
		s.Must(renewed, engine.VerbWrite, "auth/token/revoke-self", "")
		s.Write("auth/token/revoke-orphan", fmt.Sprintf(`{"token": %q}`, made.Text))
	})
	old.Promoted = old.Replicated // the old site has kept running
	later, _ := s.CreateToken("")
	s.Must(renewed, engine.VerbWrite, "auth/token/renew-self", "")
	s.Recover(old, false)
	s.wantValid(true, revoked, renewed, parent)
	s.Recover(old, true)
	s.wantValid(false, revoked, renewed, parent)
	s.wantValid(true, orphan, later)
}

// The old site keeps running, and never sees the renewals at the promoted one.
func TestExpiryAtTheOldSiteIsNoRevocation(t *testing.T) {
	s := newSite(t)
	token, _ := s.CreateToken(`{"ttl": "1h"}`)
	old := s.lose(func() {})
	s.Must(token, engine.VerbWrite, "auth/token/renew-self", `{"increment": "10h"}`)
	index, term := old.State.Applied()
	tick := fsm.EncodeEntry(&fsm.Entry{Time: old.Promoted.Add(2 * time.Hour), Batches: [][]byte{fsm.EncodeBatch(&fsm.Batch{})}})
	if _, err := old.State.Apply([]fsm.LogEntry{{Index: index + 1, Term: term, Data: tick}}); err != nil {
		t.Fatal(err)
	}
	s.want(s.Recover(old, true), "explicit token", "or has expired")
	s.wantValid(true, token)
}

func TestCallersTokenIsRevokedOnlyByName(t *testing.T) {
	s := newSite(t)
	parent, _ := s.CreateToken("")
	s.Root = coretest.CallerOf(s.Must(parent, engine.VerbWrite, "auth/token/create", "").Auth)
	old := s.lose(func() { s.Must(parent, engine.VerbWrite, "auth/token/revoke-self", "") })
	s.want(s.Recover(old, true, "auth/"), "explicit token", "your token depends on it")
	s.wantValid(true, s.Root)
}

func TestAccessIsRemovedAgain(t *testing.T) {
	s := newSite(t)
	s.Write("sys/auth/apps", `{"type": "approle"}`)
	logins, secretIDs, batch := map[string]string{}, map[string]string{}, map[string]core.Caller{}
	for _, role := range []string{"kept", "deleted", "suspended", "resumed", "destroyed"} {
		s.Write("auth/apps/role/"+role, `{"token_type": "batch"}`)
		s.Write("auth/apps/role/"+role+"/role-id", fmt.Sprintf(`{"role_id": "id-of-%s"}`, role))
		secretIDs[role] = s.field("secret_id", "auth/apps/role/"+role+"/secret-id", "")
		logins[role] = fmt.Sprintf(`{"role_id": "id-of-%s", "secret_id": %q}`, role, secretIDs[role])
		batch[role] = coretest.CallerOf(s.Must(core.Caller{}, engine.VerbWrite, "auth/apps/login", logins[role]).Auth)
	}
	s.PutPolicy("p", `path "a" { capabilities = ["read"] }`)
	ann := s.field("id", "identity/entity", `{"name": "ann"}`)
	s.Write("identity/group/name/admins", fmt.Sprintf(`{"member_entity_ids": [%q], "policies": ["q"]}`, ann))
	old := s.lose(func() {
		s.Must(s.Root, engine.VerbDelete, "auth/apps/role/deleted", `{"revoke_tokens": true}`)
		s.Write("sys/identity/off/apps/suspended", "")
		s.Write("sys/identity/off/apps/resumed", "")
		s.delete("sys/identity/off/apps/resumed")
		s.Write("auth/apps/role/destroyed/secret-id/destroy", fmt.Sprintf(`{"secret_id": %q}`, secretIDs["destroyed"]))
		s.delete("sys/policies/acl/p")
		s.Write("identity/group/name/admins", `{"member_entity_ids": []}`)
		s.Write("identity/entity/name/ann", `{"disabled": true}`)
	})
	s.wantValid(true, batch["deleted"], batch["suspended"], batch["resumed"])
	for line := range strings.Lines(s.Recover(old, true)) {
		s.want(line, "repeated ")
	}
	s.wantValid(false, batch["deleted"], batch["suspended"], batch["resumed"])
	s.wantValid(true, batch["kept"])
	for role, login := range logins {
		if _, err := s.Send(core.Caller{}, engine.VerbWrite, "auth/apps/login", login); (err == nil) != (role == "kept" || role == "resumed") {
			t.Errorf("the login of %s: %v", role, err)
		}
	}
	s.MustFail(s.Root, engine.VerbRead, "sys/policies/acl/p", "")
	s.want(s.read("identity/entity/name/ann"), `"disabled":true`, `"group_ids":[]`)
	s.want(s.read("identity/group/name/admins"), `"policies":["q"]`)
}

func TestWritesNeedTheCallersPermissions(t *testing.T) {
	s := newSite(t)
	operator := s.CallerWith("operator", `path "sys/storage/raft/snapshot" { capabilities = ["update", "sudo"] }`)
	writer := s.CallerWith("writer", `path "*" { capabilities = ["create", "update"] }`)
	old := s.lose(func() { s.PutSecret("a", "lost") })
	if _, err := s.Pipeline.RecoverLostWrites(t.Context(), writer, old, &conclavev1.RecoverLostWritesRequest{}); !coretest.IsDenied(err) {
		t.Errorf("without sudo: %v", err)
	}
	s.Root = operator
	s.want(s.Recover(old, false, "secret/a"), "failed secret secret/a", "denied")
}

func TestOtherHistoriesAreRefused(t *testing.T) {
	s := newSite(t)
	refused := func(old core.OldSite, why string) {
		t.Helper()
		_, err := s.Pipeline.RecoverLostWrites(t.Context(), s.Root, old, &conclavev1.RecoverLostWritesRequest{Revoke: true})
		s.want(fmt.Sprint(err), why)
	}
	image := s.Snapshot()
	first := s.Promote(image)
	other := coretest.NewWithCatalog(t, catalogue.Builtin(catalogue.Limits{}))
	refused(other.Promote(other.Snapshot()), "another cluster")
	older := first
	older.Replicated++
	refused(older, "older than")

	s.PutSecret("a", "of the rival")
	s.Advance(time.Second)
	rival := s.Promote(image) // to epoch 1 again
	token, _ := s.CreateToken("")
	second := s.lose(func() { s.PutSecret("b", "lost") })
	refused(first, "does not directly precede")
	refused(rival, "another promotion")
	s.want(s.Recover(second, true), "lost secret secret/b")
	s.wantValid(true, token)
}

func TestMountIsDisabledOnlyByName(t *testing.T) {
	s := newSite(t)
	s.PutSecret("a", "replicated")
	old := s.lose(func() { s.delete("sys/mounts/secret") })
	s.Write("sys/mounts/newer", `{"type": "kv"}`)
	s.Write("newer/a", `{"v": "newer"}`)
	s.want(s.Recover(old, true, "sys/", "secret", "sys/mounts/newer"), "explicit mount sys/mounts/secret")
	s.want(s.read("secret/data/a")+s.read("newer/a"), "replicated", "newer")
	s.want(s.Recover(old, false, "sys/mounts/secret"), "repeated mount")
}

func TestDeletedRoleLosesItsLaterTokens(t *testing.T) {
	t.Parallel()
	s := site{coretest.NewUsage(t)}
	s.NewApp("web", `path "a" { capabilities = ["read"] }`)
	old := s.lose(func() { s.Must(s.Root, engine.VerbDelete, "auth/approle/role/web", `{"revoke_tokens": true}`) })
	later := s.LoginApp("web")
	s.Recover(old, true)
	s.wantValid(false, later)
}

func TestPartnerIsRevokedAgain(t *testing.T) {
	t.Parallel()
	p := coretest.NewPartners(t)
	s, revoked := site{p.Usage}, p.AddPartner("acme", "")
	old := s.lose(func() { s.Write("sys/partners/acme/end", "") })
	later := p.AddPartner("later", "")
	s.want(s.Recover(old, true), "repeated partner sys/partners/acme")
	s.MustFail(s.Root, engine.VerbWrite, "sys/partners/acme/token", "")
	s.wantValid(false, revoked)
	s.wantValid(true, later)
}

func TestTemporaryAccessIsRevokedAgain(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	b.AdminWrite("sys/control-group/offers/b", `{"approvers": "judges", "longest": "3d"}`)
	s, id := site{coretest.Usage{Harness: b.Harness}}, b.RequestAccess("1h")
	b.Approve(id, b.Bob, b.Cat)
	old := s.lose(func() { s.Write("sys/control-group/withdraw", fmt.Sprintf(`{"accessor": %q}`, id)) })
	s.Must(b.Ann, engine.VerbRead, "secret/data/b", "")
	s.want(s.Recover(old, true), "repeated approval sys/control-group/"+id)
	s.MustFail(b.Ann, engine.VerbRead, "secret/data/b", "")
}
