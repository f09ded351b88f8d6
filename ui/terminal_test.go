package ui

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/conclave-secrets/conclave/internal/access/devicelogin"
)

func visitWithCA(origin string, o Options, certificates ...[]byte) *Visit {
	o.CA = devicelogin.CA(certificates).PEM
	return &Visit{h: &handler{Options: o}, r: httptest.NewRequest(http.MethodGet, "https://upstream/ui/", nil), session: &session{Origin: origin}}
}

func TestLoginCommandHasTheBrowsersAddress(t *testing.T) {
	hash := fmt.Sprintf(" --ca-hash sha256:%x", sha256.Sum256([]byte("ca")))
	for origin, want := range map[string]string{
		"https://secrets.example.com": "https://secrets.example.com" + hash,
		"https://[::1]:8200":          `"https://[::1]:8200"` + hash,
		"http://127.0.0.1:8280":       "http://127.0.0.1:8280",
		"":                            "https://upstream" + hash,
	} {
		if got := visitWithCA(origin, Options{}, []byte("ca")).LoginCommand(); got != "conclave login "+want {
			t.Errorf("at %q the command is %s", origin, got)
		}
	}
}

func TestInvitationsPinOnlyACAThatSignsTheNodes(t *testing.T) {
	ca := []byte("ca")
	if want := sha256.Sum256(ca); !bytes.Equal(visitWithCA("", Options{}, ca).InvitationCA(), want[:]) {
		t.Error("the cluster's own CA is not pinned")
	}
	if visitWithCA("", Options{ExternalAPICertificate: true}, ca).InvitationCA() != nil || visitWithCA("", Options{}, ca, []byte("next")).InvitationCA() != nil {
		t.Error("a CA is pinned that may not have signed the nodes' certificates")
	}
}
