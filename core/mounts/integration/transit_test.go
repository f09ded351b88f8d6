package integration_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/totp"
	"github.com/conclave-secrets/conclave/engine/transit"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

func newTransit(t *testing.T) *coretest.Harness {
	o := coretest.NewWith(t, map[string]engine.Backend{"transit": transit.Backend{}})
	o.RaiseLevel()
	o.Must(o.Root, write, "sys/mounts/transit", `{"type": "transit"}`)
	o.Must(o.Root, write, "transit/keys/k", "")
	return o
}

// encrypt returns the body of a request to decrypt.
func encrypt(o *coretest.Harness, mount, key string) string {
	o.T.Helper()
	return fmt.Sprintf(`{"ciphertext": %q}`, coretest.Data(o.T, o.Must(o.Root, write, mount+"/encrypt/"+key, `{"plaintext": "aGk="}`))["ciphertext"])
}

// Applications keep their ciphertexts across a restore, so it removes no key or key version. A deleted key comes back, and a
// retired version stays retired.
func TestKeysAfterGoingBack(t *testing.T) {
	t.Parallel()
	o := newTransit(t)
	o.Must(o.Root, write, "transit/keys/deleted", "")
	o.Must(o.Root, write, "sys/mounts/replaced", `{"type": "kv"}`)
	retired := encrypt(o, "transit", "k")
	opens := map[string]string{"transit/decrypt/deleted": encrypt(o, "transit", "deleted")}
	image := o.Snapshot()

	o.Must(o.Root, write, "transit/keys/k/rotate", "")
	o.Must(o.Root, write, "transit/keys/k/config", `{"min_decryption_version": 2}`)
	opens["transit/decrypt/k"] = encrypt(o, "transit", "k")
	o.Must(o.Root, write, "transit/keys/newer", "")
	opens["transit/decrypt/newer"] = encrypt(o, "transit", "newer")
	o.Must(o.Root, write, "transit/keys/deleted/config", `{"deletion_allowed": true}`)
	o.Must(o.Root, engine.VerbDelete, "transit/keys/deleted", "")
	o.Must(o.Root, engine.VerbDelete, "sys/mounts/replaced", "")
	for mount, after := range map[string]string{"newer": "newer", "replaced": "replaced-newer1"} {
		o.Must(o.Root, write, "sys/mounts/"+mount, `{"type": "transit"}`)
		o.Must(o.Root, write, mount+"/keys/k", "")
		opens[after+"/decrypt/k"] = encrypt(o, mount, "k")
	}
	o.Restore(image)

	for path, body := range opens {
		if r, err := o.Send(o.Root, write, path, body); err != nil || coretest.Data(t, r)["plaintext"] != "aGk=" {
			t.Errorf("%s: %v", path, err)
		}
	}
	if _, err := o.Send(o.Root, write, "transit/decrypt/k", retired); err == nil {
		t.Error("a version that was retired decrypts again")
	}
}

// Using a key commits nothing, even with an idempotency key, so no plaintext is stored in an idempotency record.
func TestUsingAKeyCommitsNothing(t *testing.T) {
	t.Parallel()
	o := newTransit(t)
	sealed := encrypt(o, "transit", "k")
	before := o.Must(o.Root, read, "transit/keys/k", "").Index
	for path, body := range map[string]string{"encrypt": `{"plaintext": ""}`, "decrypt": sealed, "rewrap": sealed, "datakey/plaintext": "{}"} {
		q := core.Request{Verb: write, Path: "transit/" + path + "/k", IdempotencyKey: path}
		if err := q.Input.Body.UnmarshalJSON([]byte(body)); err != nil {
			t.Fatal(err)
		}
		if _, err := o.Pipeline.Serve(t.Context(), o.Root, q); err != nil {
			t.Fatal(err)
		}
		if after := o.Must(o.Root, read, "transit/keys/k", "").Index; after != before {
			t.Fatalf("%s: the index went from %d to %d", path, before, after)
		}
	}
}

// No mount setting can make the audit log show plaintexts or data keys.
func TestPlaintextsAreAlwaysHashed(t *testing.T) {
	t.Parallel()
	o := newTransit(t)
	o.Must(o.Root, write, "sys/mounts/transit/tune",
		`{"audit_non_hmac_request_keys": "plaintext,batch_input,key_version", "audit_non_hmac_response_keys": "plaintext,batch_results,key_version"}`)
	encrypt(o, "transit", "k")
	want := []string{"key_version"}
	if e := o.Audit.Last(); !slices.Equal(e.Request.Clear, want) || !slices.Equal(e.Response.Clear, want) {
		t.Errorf("in clear: %q of requests, %q of answers", e.Request.Clear, e.Response.Clear)
	}
}

// A key is rotated when it is due, once, also if a restore has removed its wake-up.
func TestRotationByAge(t *testing.T) {
	t.Parallel()
	o := newTransit(t)
	image := o.Snapshot()
	o.Must(o.Root, write, "transit/keys/k/config", `{"auto_rotate_period": "1h"}`)
	o.Must(o.Root, write, "transit/keys/k/config", `{"auto_rotate_period": "2h"}`)
	o.StartRevoker()
	for want := 2; want <= 4; want++ {
		o.Advance(2*time.Hour + time.Second)
		var got string
		testwait.Until(t, "the key is rotated", func() bool {
			o.Advance(time.Millisecond)
			got = fmt.Sprint(coretest.Data(t, o.Must(o.Root, read, "transit/keys/k", ""))["latest_version"])
			return got != fmt.Sprint(want-1)
		})
		if got != fmt.Sprint(want) {
			t.Fatalf("the latest version is %s, want %d", got, want)
		}
		if want == 3 {
			o.Restore(image)
		}
	}
}

// Counting encryptions commits before the response is made, so a data key is not stored for a retry.
func TestCountingStoresNoDataKey(t *testing.T) {
	t.Parallel()
	o := newTransit(t)
	o.Must(o.Root, write, "transit/keys/k/config", `{"auto_rotate_encryptions": 1000}`)
	seen := map[any]bool{}
	for range 2 {
		r, err := o.Pipeline.Serve(t.Context(), o.Root, core.Request{Verb: write, Path: "transit/datakey/plaintext/k", IdempotencyKey: "same"})
		if err != nil {
			t.Fatal(err)
		}
		seen[coretest.Data(t, r)["plaintext"]] = true
	}
	if count := coretest.Data(t, o.Must(o.Root, read, "transit/keys/k", ""))["estimated_encryptions"]; len(seen) != 2 || fmt.Sprint(count) != "2" {
		t.Errorf("%d different data keys, %v encryptions", len(seen), count)
	}
}

// While a node runs the last release, keys are created and rotated in its format, and nothing else is stored.
func TestTransitAtLevel7(t *testing.T) {
	t.Parallel()
	o := coretest.NewWith(t, map[string]engine.Backend{"transit": transit.Backend{}})
	if _, err := o.Ledger.Propose(t.Context(), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: fsm.LevelPeople}}}); err != nil {
		t.Fatal(err)
	}
	o.Must(o.Root, write, "sys/mounts/transit", `{"type": "transit"}`)
	o.Must(o.Root, write, "transit/keys/k", "")
	o.Must(o.Root, write, "transit/keys/k/rotate", "")
	for path, body := range map[string]string{"keys/s": `{"type": "ed25519"}`, "keys/h": `{"type": "hmac"}`, "keys/d": `{"derived": true}`,
		"keys/k/config": `{"auto_rotate_period": "1h"}`, "encrypt/new": `{"plaintext": ""}`} {
		if _, err := o.Send(o.Root, write, "transit/"+path, body); err == nil {
			t.Errorf("%s is accepted", path)
		}
	}
}

// A policy that allows the whole mount except its keys cannot create one from a backup.
func TestDenyOnKeysHoldsForRestore(t *testing.T) {
	t.Parallel()
	o := newTransit(t)
	o.Must(o.Root, write, "transit/keys/k/config", `{"exportable": true, "allow_plaintext_backup": true}`)
	backup := fmt.Sprintf(`{"backup": %q}`, coretest.Data(t, o.Must(o.Root, read, "transit/backup/k", ""))["backup"])
	o.Must(o.Root, write, "sys/policies/acl/app", fmt.Sprintf(`{"policy": %q}`,
		`path "transit/*" { capabilities = ["update"] } path "transit/keys/prod*" { capabilities = ["deny"] }`))
	app, _ := o.CreateToken(`{"policies": ["app"]}`)
	o.Must(app, write, "transit/restore/test", backup)
	if _, err := o.Send(app, write, "transit/restore/prod", backup); err == nil {
		t.Error("the key is restored")
	}
}

// A restore does not make a used TOTP code valid again.
func TestUsedCodesAfterGoingBack(t *testing.T) {
	t.Parallel()
	o := coretest.NewWith(t, map[string]engine.Backend{"totp": totp.Backend{}})
	o.RaiseLevel()
	o.Must(o.Root, write, "sys/mounts/totp", `{"type": "totp"}`)
	o.Must(o.Root, write, "totp/keys/k", `{"key": "JBSWY3DPEHPK3PXP", "period": "1h"}`)
	image := o.Snapshot()
	code := fmt.Sprintf(`{"code": %q}`, coretest.Data(t, o.Must(o.Root, read, "totp/code/k", ""))["code"])
	if coretest.Data(t, o.Must(o.Root, write, "totp/code/k", code))["valid"] != true {
		t.Fatal("the code is not valid")
	}
	o.Restore(image)
	if _, err := o.Send(o.Root, write, "totp/code/k", code); err == nil || !strings.Contains(err.Error(), "already used") {
		t.Errorf("got %v", err)
	}
}
