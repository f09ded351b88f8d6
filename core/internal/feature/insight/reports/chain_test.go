package reports_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/pki"
	"github.com/conclave-secrets/conclave/insight"
)

// A hierarchy has a root in the mount root, and an intermediate that outlives it in pki.
type hierarchy struct {
	coretest.Usage
	root, intermediate string // PEM
}

func newHierarchy(t *testing.T, rootTTL string) *hierarchy {
	h := &hierarchy{Harness: coretest.NewWith(t, map[string]engine.Backend{"pki": pki.New()})}
	h.RaiseLevel()
	for _, mount := range []string{"root", "pki", "other"} {
		h.Write("sys/mounts/"+mount, `{"type": "pki", "config": {"max_lease_ttl": "4000d"}}`)
	}
	h.root = h.field("certificate", "root/root/generate/internal", `{"common_name": "Root", "issuer_name": "old", "key_type": "ec", "ttl": %q}`, rootTTL)
	h.Must(h.Root, engine.VerbPatch, "root/issuer/old", `{"leaf_not_after_behavior": "permit"}`)
	h.addIntermediate("old", h.root)
	h.Write("pki/roles/web", `{"allow_any_name": true, "ttl": "3d", "key_type": "ec"}`)
	return h
}

func (h *hierarchy) field(name, path, body string, args ...any) string {
	return fmt.Sprint(coretest.Data(h.T, h.Write(path, fmt.Sprintf(body, args...)))[name])
}

func (h *hierarchy) addIntermediate(signer, chain string) {
	csr := h.field("csr", "pki/intermediate/generate/internal", `{"common_name": "Issuing", "key_type": "ec"}`)
	h.intermediate = h.field("certificate", "root/issuer/"+signer+"/sign-intermediate", `{"csr": %q, "common_name": "Issuing", "ttl": "1000d"}`, csr)
	imported := coretest.Data(h.T, h.Write("pki/intermediate/set-signed", fmt.Sprintf(`{"certificate": %q}`, h.intermediate+"\n"+chain)))
	h.Write("pki/config/issuers", fmt.Sprintf(`{"default": %q}`, imported["imported_issuers"].([]any)[0]))
}

const leafRequest = `{"common_name": "www.example.com"}`

func TestAnIntermediateThatItsRootHasRevokedIsReported(t *testing.T) {
	t.Parallel()
	h := newHierarchy(t, "3000d")
	revocation := fmt.Sprintf(`{"certificate": %q}`, h.intermediate)
	h.Write("other/issuers/import/cert", fmt.Sprintf(`{"pem_bundle": %q}`, h.root))
	h.Write("other/revoke", revocation) // a mount without the root's key has no say
	status := "pki/cert/" + h.field("serial_number", "pki/issue/web", leafRequest)
	wantEqual(t, raiseExpiry(h.Usage), "")

	h.Write("root/revoke", revocation)
	h.WantError(h.Root, engine.VerbWrite, "pki/issue/web", leafRequest, "is revoked")
	coretest.WantText(t, raiseExpiry(h.Usage), "pki/ high 1;", "pki/issuer/")
	coretest.WantText(t, expiries(h.Usage, `{"below": "pki"}`), status+" certificate renewal-failing;", "ca-certificate renewal-failing;")
	if coretest.Data(t, h.Must(h.Root, engine.VerbRead, status, ""))["renew_early"] != true {
		t.Error("its holder is not asked to renew")
	}
	h.addIntermediate("old", h.root)
	h.Advance(day)
	h.Write("pki/issue/web", leafRequest)
	wantEqual(t, expiries(h.Usage, `{"only": "attention"}`), "")
}

// A revoked root stops the CAs below it, but not those below a new root that it has cross-signed.
func TestARevokedRootStopsOnlyItsOwnIntermediates(t *testing.T) {
	t.Parallel()
	h := newHierarchy(t, "3000d")
	first := fmt.Sprint(coretest.Data(t, h.Must(h.Root, engine.VerbRead, "pki/issuer/default", ""))["issuer_id"])
	next := h.field("certificate", "root/root/generate/internal", `{"common_name": "Root", "issuer_name": "new", "key_type": "ec", "ttl": "3000d"}`)
	h.addIntermediate("new", h.field("certificate", "root/issuer/old/sign-self-issued", `{"certificate": %q}`, next))
	h.Write("root/issuer/old/revoke", "")
	h.WantError(h.Root, engine.VerbWrite, "pki/issuer/"+first+"/issue/web", leafRequest, "is revoked")
	h.Write("pki/issue/web", leafRequest)
}

func TestAnOfflineRootThatExpiresRaisesAnAlert(t *testing.T) {
	t.Parallel()
	h := newHierarchy(t, "10d")
	h.Must(h.Root, engine.VerbDelete, "sys/mounts/root", "")
	coretest.WantText(t, raiseExpiry(h.Usage), "pki/issuer/", "high 1;")
	h.WantLines(coretest.Insight[insight.Expiries](h.Usage, "expiry", `{"only": "attention"}`), "expiring", "Root", "!Issuing")
	h.Advance(11 * day)
	if warnings, err := json.Marshal(h.Write("pki/issue/web", leafRequest).Warnings); err != nil || !strings.Contains(string(warnings), "expired at") {
		t.Errorf("got the warnings %s, %v", warnings, err)
	}
}

// This certificate has the serial number -0x1234, and expires in 2126.
const negativeSerial = `-----BEGIN CERTIFICATE-----
MIIBIjCB1aADAgECAgLtzDAFBgMrZXAwEjEQMA4GA1UEAwwHcHJpbnRlcjAgFw0y
NjEyMzAxODM2NTRaGA8yMTI2MTIwNjE4MzY1NFowEjEQMA4GA1UEAwwHcHJpbnRl
cjAqMAUGAytlcAMhAEdPwR4uqeBRwwSXrADgvnXvJ8DJ3DvP+Qwc/ManRTxzo00w
SzAdBgNVHQ4EFgQUnks40qIeII7CLuhEGuHjmYz1aiswHwYDVR0jBBgwFoAUnks4
0qIeII7CLuhEGuHjmYz1aiswCQYDVR0TBAIwADAFBgMrZXADQQBfD7mt6DhoywZi
8j7SnOWGt22KR6cGVJsDCAvX9pg7ps8aBFkgx3dwTtJM7XzONae0OntdWTVYONTi
rF/z3psH
-----END CERTIFICATE-----
`

func TestAStoredCertificateWithANegativeSerialNumberIsListed(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.Write("secret/data/printer", fmt.Sprintf(`{"data": {"cert": %q}}`, negativeSerial))
	wantEqual(t, expiries(f, ""), "secret/printer certificate valid;")
}
