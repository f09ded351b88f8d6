package needs_test

import (
	"fmt"
	"testing"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// A role names its issuer by "default", by a name or by an ID, and the issuer is stored under its ID.
func TestIssuersOfRolesAreInUse(t *testing.T) {
	t.Parallel()
	for path, want := range map[string][]string{
		"pki/issuer/default": {"pki/roles/web", "!pki/roles/named"},
		"pki/issuer/second":  {"pki/roles/named", "!pki/roles/web"},
		"pki/root":           {"pki/roles/named, pki/roles/web"},
	} {
		h := coretest.Usage{Harness: coretest.NewWithCatalog(t, catalogue.Builtin(catalogue.Limits{}))}
		h.RaiseLevel()
		h.Write("sys/mounts/pki", `{"type": "pki"}`)
		for _, name := range []string{"first", "second", "unused"} {
			h.Write("pki/root/generate/internal", fmt.Sprintf(`{"common_name": %q, "issuer_name": %[1]q, "key_type": "ec"}`, name))
		}
		h.Write("pki/roles/web", `{"allowed_domains": "example.com", "allow_subdomains": true, "allow_wildcard_certificates": false, "key_type": "ec"}`)
		h.Write("pki/roles/named", `{"allowed_domains": "example.com", "allow_subdomains": true, "allow_wildcard_certificates": false, "key_type": "ec", "issuer_ref": "second"}`)

		h.Write("sys/security-profile", `{"profile": "strict"}`)
		h.Must(h.Root, engine.VerbDelete, "pki/issuer/unused", "")
		_, err := h.Send(h.Root, engine.VerbDelete, path, "")
		coretest.WantText(t, fmt.Sprint(err), append(want, "the strict security profile rejects this")...)

		h.Write("sys/security-profile", `{"profile": "standard"}`)
		coretest.WantText(t, fmt.Sprint(h.Must(h.Root, engine.VerbDelete, path, "").Warnings), want...)
	}
}
