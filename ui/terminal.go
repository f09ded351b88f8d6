package ui

import (
	"encoding/json"
	"net/http"
	"strings"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/access/devicelogin"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file is the framework's part of 'conclave login URL'. The confirmation page is a view.

// CAHash returns the hash by which the CLI verifies the cluster's CA, or "" if the node does not tell its CA.
func (v *Visit) CAHash() string {
	if ca := devicelogin.ParseCA(v.CA()); len(ca) > 0 {
		return ca.Hash().String()
	}
	return ""
}

// LoginCommand returns the command line that logs a terminal in to this cluster, at the address that the browser uses.
func (v *Visit) LoginCommand() string {
	command := "conclave login " + show.ShellWord(v.Origin())
	if hash := v.CAHash(); hash != "" && strings.HasPrefix(v.Origin(), "https:") { // without TLS, the CLI accepts only loopback
		command += " --ca-hash " + hash
	}
	return command
}

// InvitationCA returns the CA hash for an invitation link, or nil if 'conclave user accept' could not verify the nodes with it: they have
// certificates from another CA, or the cluster's CA is being rotated.
func (v *Visit) InvitationCA() []byte {
	ca := devicelogin.ParseCA(v.CA())
	if len(ca) != 1 || v.h.ExternalAPICertificate {
		return nil
	}
	hash := ca.Hash()
	return hash[:]
}

// ClientCA returns the certificates with which a client verifies the nodes, or nil if those have certificates from another CA.
func (v *Visit) ClientCA() []byte {
	if v.h.ExternalAPICertificate {
		return nil
	}
	return v.CA()
}

// DisownToken keeps signing out from revoking the session's token, because a terminal has it too.
func (v *Visit) DisownToken() { v.session.Own = false }

// serveSite needs no session, and works on a sealed node. It has only what a client needs before it can connect.
func (h *handler) serveSite(w http.ResponseWriter, r *http.Request) {
	site := devicelogin.Site{ClusterID: h.Node.ClusterID(), Addresses: []string{}, UIDisabled: h.Disabled}
	status, err := h.Node.Status(r.Context())
	site.NotReady = err != nil || status.Sealed || status.Hindrance != conclavev1.Hindrance_HINDRANCE_UNSPECIFIED
	if h.CA != nil {
		site.CA = string(h.CA())
	}
	if h.APIAddresses != nil {
		site.Addresses = h.APIAddresses()
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(site) // a failed write cannot be reported
}
