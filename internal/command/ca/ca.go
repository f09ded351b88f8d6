// Package ca creates root and intermediate CAs through the API, for "conclave pki" and the guided set-up. Start at Hierarchy.
package ca

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// The lifetimes of certificates.
const (
	RootTTL         = "3650d"
	IntermediateTTL = "1095d"
	leafTTL         = "30d"
	leafMaxTTL      = "90d"
)

// MaxName leaves room for "Intermediate" and a date in the 64 characters of a common name.
const MaxName = 33

type object = map[string]any

// A Hierarchy is a root in the mount Root and an intermediate in the mount Mount. Neither path ends in a slash.
type Hierarchy struct {
	steps.Client
	Mount, Root string
	Tell        func(message string) // reports progress
	// Prepare, if set, configures a new intermediate before it becomes the default.
	Prepare func(added *Authority) error
}

// An Authority is the certificate of a CA.
type Authority struct {
	ID          string            `json:"issuer_id,omitempty"`
	PEM         string            `json:"certificate"`
	Chain       []string          `json:"ca_chain,omitempty"`
	Certificate *x509.Certificate `json:"-"`
}

// Issuer reads an issuer.
func (h Hierarchy) Issuer(mount, ref string) (*Authority, error) {
	var a Authority
	if err := h.Read(mount+"/issuer/"+ref+"/json", &a); err != nil {
		return nil, err
	}
	return &a, a.Parse()
}

// Parse sets Certificate from PEM.
func (a *Authority) Parse() (err error) {
	block, _ := pem.Decode([]byte(a.PEM))
	if block == nil {
		return errors.New("the response has no certificate: check --mount")
	}
	a.Certificate, err = x509.ParseCertificate(block.Bytes)
	return err
}

var datedName = lazyregexp.New(` \d{4}-\d\d-\d\d \d{6}$`)

// Dated makes the names of a CA's generations differ, because some verifiers find a CRL by the issuer's name alone. It shortens
// a name that leaves no room for the date.
func Dated(name string) string {
	const layout, maxCommonName = " 2006-01-02 150405", 64
	return fmt.Sprintf("%.*s", maxCommonName-len(layout), datedName.ReplaceAllString(name, "")) + time.Now().UTC().Format(layout)
}

func with(a, b object) object {
	out := maps.Clone(a)
	maps.Copy(out, b)
	return out
}

// AddIntermediate creates an intermediate under an issuer of the root's mount, and makes it the default once its chain is complete.
func (h Hierarchy) AddIntermediate(parent *Authority, key, fields object) error {
	var generated struct{ CSR string }
	var signed struct{ Certificate string }
	var imported struct {
		IDs []string `json:"imported_issuers"`
	}
	if err := h.Write(h.Mount+"/issuers/generate/intermediate/internal",
		with(key, object{"common_name": fields["common_name"], "exclude_cn_from_sans": true}),
		&generated); err != nil {
		return err
	}
	if err := h.Write(h.Root+"/issuer/"+parent.ID+"/sign-intermediate",
		with(object{"csr": generated.CSR, "ttl": IntermediateTTL, "max_path_length": 0, "exclude_cn_from_sans": true}, fields), &signed); err != nil {
		return err
	}
	if err := h.Write(h.Mount+"/issuers/import/cert", object{"pem_bundle": signed.Certificate}, &imported); err != nil {
		return err
	} else if len(imported.IDs) != 1 {
		return errors.New("the new intermediate was not imported")
	}
	added, err := h.Issuer(h.Mount, imported.IDs[0])
	if err != nil {
		return err
	}
	if len(added.Certificate.CRLDistributionPoints)+len(added.Certificate.OCSPServer) == 0 {
		h.Tell(fmt.Sprintf("warning: clients cannot check the new intermediate for revocation, because %s/config/urls names no CRL or OCSP "+
			"responder; set those, then run 'conclave pki rotate'", h.Root))
	}
	if len(added.Chain) == 1 { // otherwise the mount has the root, or a cross-signed certificate that must stay in the chain
		if err := h.AddToChain(parent.Chain...); err != nil {
			return err
		}
	}
	if h.Prepare != nil {
		if err := h.Prepare(added); err != nil {
			return err
		}
	}
	if err := h.Write(h.Mount+"/config/issuers", object{"default": added.ID}, nil); err != nil {
		return err
	}
	h.Tell(fmt.Sprintf("created the intermediate CA %q, which issues from now on", added.Certificate.Subject.CommonName))
	return nil
}

// AddToChain imports certificates without their keys, which needs no warning here.
func (h Hierarchy) AddToChain(certificates ...string) error {
	return h.Using(steps.Options{Quiet: true}).Write(h.Mount+"/issuers/import/cert", object{"pem_bundle": strings.Join(certificates, "\n")}, nil)
}

// AddRoot creates a root CA.
func (h Hierarchy) AddRoot(key, fields object) (*Authority, error) {
	var root Authority
	if err := h.Write(h.Root+"/issuers/generate/root/internal",
		with(with(key, fields), object{"ttl": RootTTL, "exclude_cn_from_sans": true}), &root); err != nil {
		return nil, err
	}
	h.Tell(fmt.Sprintf("created the root CA %q", fields["common_name"]))
	return h.Issuer(h.Root, root.ID)
}

// Role returns a role that issues certificates for the domains and their subdomains.
func Role(domains []string) map[string]any {
	return object{"allowed_domains": domains, "allow_bare_domains": true,
		"allow_subdomains": true, "allow_localhost": false, "allow_ip_sans": false, "require_cn": false, "key_type": "any", "ttl": leafTTL,
		"max_ttl": leafMaxTTL}
}

// NeedsPlainHTTP is the advice for a CA whose CRL and OCSP URLs use TLS.
const NeedsPlainHTTP = "OpenSSL, Java and Windows do not fetch CRLs or OCSP responses over https, so they cannot check for revocation. " +
	"Set pki.address on the nodes, and write that listener's URL for each mount as aia_path to its config/cluster."

// Publish gives a mount periodic tidying, and the URLs that its certificates name. api and plain are the origins of the HTTP API and
// of the listener for CRLs and OCSP; without the latter, the API serves those too.
func (h Hierarchy) Publish(mount, api, plain string) error {
	if err := h.Write(mount+"/config/auto-tidy",
		object{"enabled": true, "tidy_cert_store": true, "tidy_revoked_certs": true, "safety_buffer": "90d"}, nil); err != nil {
		return err
	}
	const issuer = "{{cluster_aia_path}}/issuer/{{issuer_id}}"
	if err := h.Write(mount+"/config/urls", object{"enable_templating": true, "issuing_certificates": issuer + "/der",
		"crl_distribution_points": issuer + "/crl/der", "ocsp_servers": "{{cluster_aia_path}}/ocsp"}, nil); err != nil {
		return err
	}
	aia := cmp.Or(plain, api) + "/v1/" + mount
	h.Tell("its certificates will point to " + aia + "; change that at " + mount + "/config/cluster")
	return h.Write(mount+"/config/cluster", object{"path": api + "/v1/" + mount, "aia_path": aia}, nil)
}
