package pki

import (
	"crypto/x509"
	"maps"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	origin "github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func auditDeclaration() manifest.Audit {
	a := manifest.Audit{Public: []string{
		"ip_sans", "uri_sans", "instance", "renewer", "not_after", "format", "revocation_reason",
		"role", "issuer_ref", "issuer_name", "certificate_name", "serial_numbers",
		"default", "expiry", "ocsp_expiry", "delta_rebuild_interval", "eab_policy", "default_directory_policy", "dns_resolver",
		"challenge_permitted_ip_ranges", "challenge_excluded_ip_ranges", "status"}}
	for _, prefix := range directoryPrefixes {
		a.ByHandler = append(a.ByHandler, prefix+acmeResourcePath)
	}
	return a
}

// auditCertificate tells the audit log which certificate the request issues or revokes. more may be nil.
func auditCertificate(c *engine.Call, action auditevent.Action, signed *x509.Certificate, more map[string]string) {
	number := serialOf(signed.SerialNumber).colons()
	fields := map[string]string{auditevent.FieldNames: strings.Join(searchNames(signed), auditevent.NameSeparator)}
	maps.Copy(fields, more)
	origin.Audit(c, action, "cert/"+number, fields)
}

func auditIssued(c *engine.Call, signed *x509.Certificate, more map[string]string) {
	auditCertificate(c, auditevent.CredentialIssue, signed, more)
}

func (r *certificate) auditRevoked(c *engine.Call) {
	fields := map[string]string{"owner": r.Owner}
	for name, code := range reasons {
		if code == r.Reason {
			fields["revocation_reason"] = name
		}
	}
	auditCertificate(c, auditevent.CredentialRevoke, r.parsed, fields)
}

// auditAsCaller names the account as the caller of the request.
func (a *account) auditAsCaller(c *engine.Call) { origin.AuditCaller(c, "acme/"+a.ID) }

// auditChanged records that an account has registered or changed itself.
func (a *account) auditChanged(c *engine.Call, change string) {
	a.auditAsCaller(c)
	origin.Audit(c, auditevent.ConfigWrite, "acme/mgmt/account/keyid/"+a.ID, map[string]string{"change": change, "owner": a.Owner, "status": a.Status})
}

// auditMassRevocation adds the counts of an early renewal's revocation, after the events of its certificates.
func auditMassRevocation(c *engine.Call, e *earlyRenewal, out *renewalRevoked) {
	if out.Revoked > 0 {
		origin.Audit(c, auditevent.CredentialRevoke, "early-renewals/"+e.Name+"/revoke",
			map[string]string{"revoked": strconv.Itoa(out.Revoked), "pending": strconv.Itoa(out.Pending)})
	}
}
