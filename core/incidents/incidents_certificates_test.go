package incidents_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/pki"
	"github.com/conclave-secrets/conclave/incident"
)

// An incident revokes a role's certificates only when all are replaced, also if their mount moves meanwhile.
func TestIncidentOfCertificates(t *testing.T) {
	t.Parallel()
	o := coretest.NewWith(t, map[string]engine.Backend{"pki": pki.New()})
	o.RaiseLevel()
	r, mount := &coretest.Responder{Harness: o, Caller: o.Root}, "pki"
	r.Write("sys/mounts/pki", `{"type": "pki"}`)
	r.Write("pki/root/generate/internal", `{"common_name": "CA", "key_type": "ec"}`)
	r.Write("pki/roles/web", `{"allow_any_name": true, "key_type": "ec", "ttl": "24h"}`)
	issue := func(name string) string {
		defer r.Advance(time.Minute)
		return fmt.Sprint(coretest.Data(t, r.Write(mount+"/issue/web", `{"common_name": "`+name+`"}`))["serial_number"])
	}
	revoked := func(serial string) bool {
		return coretest.Data(t, r.Must(r.Root, engine.VerbRead, mount+"/cert/"+serial, ""))["revocation_time_rfc3339"] != ""
	}
	a, b := issue("a.example.com"), issue("b.example.com")
	for _, path := range []string{"pki/issuer/default", "pki/roles/none", "pki/cert/01"} {
		if _, err := incident.Plan(t.Context(), r, incident.Wish{Secret: path}); incident.IsRefusal(err) == nil {
			t.Errorf("%s: got %v, want a refusal", path, err)
		}
	}
	r.Run(r.Open(incident.Wish{Secret: "pki/roles/web", Drill: true}).ID, "renew-early done", "await-renewals done", "revoke-certificates done")
	r.MustFail(r.Root, engine.VerbList, "pki/early-renewals", "")

	i := r.Open(incident.Wish{Secret: "pki/roles/web"})
	r.Run(i.ID, "renew-early done", "await-renewals waiting", "revoke-certificates waiting")
	r.Advance(time.Minute)
	newA := issue("a.example.com")
	r.WantLines(r.Run(i.ID), "for the renewal of b.example.com of root")
	if revoked(a) || revoked(b) {
		t.Error("revoked before all were replaced")
	}
	r.Write("sys/remount", `{"from": "pki", "to": "moved"}`)
	mount = "moved"
	newB := issue("b.example.com")
	r.Run(i.ID, "renew-early done", "await-renewals done", "revoke-certificates done")
	if !revoked(a) || !revoked(b) || revoked(newA) || revoked(newB) {
		t.Error("it has not revoked exactly the old certificates")
	}

	r.Run(r.Open(incident.Wish{Secret: "moved/cert/" + newA, Now: true}).ID, "renew-early done", "revoke-certificates done")
	if !revoked(newA) || revoked(newB) {
		t.Error("it has not revoked exactly the one certificate")
	}
}
