package pkicmd

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine/internal/setup"
	"github.com/conclave-secrets/conclave/internal/command/ca"
	"github.com/conclave-secrets/conclave/internal/format/certdiff"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

func rotateCommand(inv *cli.Invocation) *cobra.Command {
	h, withRoot := &hierarchy{}, false
	cmd := &cobra.Command{
		Use:   "rotate",
		Short: "Replace the intermediate CA, or also the root, without an outage",
		Long: `Create a new intermediate CA with the subject, key type and size, constraints and settings of the
current one, and make it the default issuer. The old one stays, so its certificates remain valid and
keep their CRL. It warns of anything that the new one lacks, and prints the root's certificate.

With --root it first creates a new root, which the old one cross-signs. New certificates then verify
against either root, so you can update trust stores at any time until the old root expires.`,
		Example: "  conclave pki rotate\n  conclave pki rotate --root > new-root.pem",
		Args:    cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			var root *ca.Authority
			if err := setup.Run(inv, func(s setup.Session) (err error) { h.Session = s; root, err = h.rotate(withRoot); return err }); err != nil {
				return err
			}
			return printRoot(inv, root)
		},
	}
	h.addFlags(cmd)
	cmd.Flags().BoolVar(&withRoot, "root", false, "also replace the root CA")
	return cmd
}

func (h *hierarchy) rotate(withRoot bool) (*ca.Authority, error) {
	old, errOld := h.issuer(h.mount.In(), "default")
	root, errRoot := h.issuer(h.root(), "default")
	switch err := cmp.Or(errOld, errRoot); {
	case err != nil:
		return nil, err
	case old == nil:
		return nil, exit.Fail(exit.NotFound, fmt.Errorf("%s has no CA", h.mount.In("")), "Create one with 'conclave pki init', or name the mount with --mount.")
	case root == nil:
		return nil, exit.Fail(exit.NotFound, fmt.Errorf("%s/ has no root CA", h.root()),
			"Name its mount with --root-mount. If the root is elsewhere, have it sign a CSR from intermediate/generate/internal.")
	}
	key, err := h.keyFields(old.Certificate)
	if err != nil {
		return nil, err
	}
	if withRoot {
		// The chain to the old root would have two more CAs: the cross-signed root, and the intermediate.
		crossSigns := root.Certificate.MaxPathLen < 0 || root.Certificate.MaxPathLen >= 2
		if root, err = h.replaceRoot(root, crossSigns); err != nil || !crossSigns {
			return root, err
		}
	}
	cas := h.cas()
	cas.Prepare = func(added *ca.Authority) error { return h.inherit(h.mount.In(), old, added) }
	return root, cas.AddIntermediate(root, key, successorOf(old.Certificate))
}

// replaceRoot changes the default root only when the cross-signed certificate is in place, so a failure breaks nothing.
func (h *hierarchy) replaceRoot(old *ca.Authority, crossSigns bool) (*ca.Authority, error) {
	key, err := h.keyFields(old.Certificate)
	if err != nil {
		return nil, err
	}
	root, err := h.cas().AddRoot(key, successorOf(old.Certificate))
	if err != nil {
		return nil, err
	}
	if err := h.inherit(h.root(), old, root); err != nil {
		return nil, err
	}
	if crossSigns {
		var crossSigned struct{ Certificate string }
		if err := h.Write(h.root()+"/issuer/"+old.ID+"/sign-self-issued", object{"certificate": root.PEM}, &crossSigned); err != nil {
			return nil, err
		}
		if err := h.cas().AddToChain(crossSigned.Certificate); err != nil {
			return nil, err
		}
		h.Tell("the old root has cross-signed it; add the new root to all trust stores before " + old.Certificate.NotAfter.Format("2006-01-02"))
	} else {
		h.warn("The old root's max_path_length does not allow cross-signing, so the intermediate is unchanged. " +
			"Add the new root to all trust stores, and only then run 'conclave pki rotate'.")
	}
	return root, h.Write(h.root()+"/config/issuers", object{"default": root.ID}, nil)
}

func (h *hierarchy) warn(format string, args ...any) {
	h.Invocation.Warn([]string{fmt.Sprintf(format, args...)})
}

// inherit gives a new issuer the settings of the one that it replaces, and warns of what it does not take over.
func (h *hierarchy) inherit(mount string, old, added *ca.Authority) error {
	subject := slices.DeleteFunc(slices.Clone(old.Certificate.Subject.Names), func(a pkix.AttributeTypeAndValue) bool {
		return a.Type.Equal(oidCommonName)
	})
	if lacks := certdiff.Missing(added.Certificate, subject, old.Certificate.Extensions); lacks != "" {
		h.warn("The new CA in %s/ lacks these parts of the old one: %s.", mount, lacks)
	}
	var settings object
	err := h.Read(mount+"/issuer/"+old.ID, &settings)
	if err == nil {
		err = h.copySettings(mount, settings, old, added)
	}
	if err == nil {
		err = h.warnOfPinnedRoles(mount, old.ID, settings["issuer_name"])
	}
	if errors.Is(err, client.ErrDenied) {
		h.warn("You lack the permissions to copy the old issuer's settings, or to check the roles in %s/. Compare the issuers with 'conclave pki issuer read'.", mount)
		return nil
	}
	return err
}

var oidCommonName = asn1.ObjectIdentifier{2, 5, 4, 3}

func (h *hierarchy) copySettings(mount string, settings object, old, added *ca.Authority) error {
	kept := object{"leaf_not_after_behavior": settings["leaf_not_after_behavior"]}
	if added.Certificate.PublicKeyAlgorithm == old.Certificate.PublicKeyAlgorithm {
		kept["revocation_signature_algorithm"] = settings["revocation_signature_algorithm"]
	}
	for _, field := range []string{"issuing_certificates", "crl_distribution_points", "ocsp_servers"} {
		if urls, _ := settings[field].([]any); len(urls) > 0 {
			if settings["enable_templating"] != true || field != "ocsp_servers" && !strings.Contains(fmt.Sprint(urls), "{{issuer_id}}") {
				h.warn("The old issuer in %s/ has URLs of its own, which would lead to its CRL. The new one uses those at config/urls.", mount)
				maps.DeleteFunc(kept, func(_ string, value any) bool { _, text := value.(string); return !text })
				break
			}
			kept[field], kept["enable_templating"] = urls, true
		}
	}
	_, err := h.Cluster.Paths.Patch(h.Context, mount+"/issuer/"+added.ID, kept, client.PathOptions{})
	return err
}

// warnOfPinnedRoles names the roles that refer to an issuer by its id or name, instead of using the default.
func (h *hierarchy) warnOfPinnedRoles(mount string, refs ...any) error {
	answer, err := h.Cluster.Paths.List(h.Context, mount+"/roles", client.PathOptions{})
	if errors.Is(err, client.ErrNotFound) {
		return nil
	}
	var roles struct{ Keys []string }
	if err == nil {
		err = answer.Decode(&roles)
	}
	for i := 0; err == nil && i < len(roles.Keys); i++ {
		var role object
		err = h.Read(mount+"/roles/"+roles.Keys[i], &role)
		if slices.Contains(refs, role["issuer_ref"]) {
			h.warn("The role %s keeps issuing from the old CA. Change that with 'conclave pki role update %[1]s --mount %s --issuer-ref default'.", roles.Keys[i], mount)
		}
	}
	return err
}

// rsaSignatures has the fields that select each signature algorithm of an RSA key but the default.
var rsaSignatures = map[x509.SignatureAlgorithm]struct {
	bits int
	pss  bool
}{x509.SHA384WithRSA: {384, false}, x509.SHA512WithRSA: {512, false},
	x509.SHA256WithRSAPSS: {256, true}, x509.SHA384WithRSAPSS: {384, true}, x509.SHA512WithRSAPSS: {512, true}}

// successorOf returns the fields for a CA with the names, constraints, key usage and signature algorithm of old.
func successorOf(old *x509.Certificate) object {
	var usages []string
	if old.KeyUsage&x509.KeyUsageDigitalSignature != 0 {
		usages = append(usages, "DigitalSignature")
	}
	s, signature := old.Subject, rsaSignatures[old.SignatureAlgorithm]
	return object{"common_name": ca.Dated(s.CommonName), "ou": s.OrganizationalUnit, "organization": s.Organization, "country": s.Country,
		"serial_number": s.SerialNumber, "alt_names": slices.Concat(old.DNSNames, old.EmailAddresses), "ip_sans": sliceops.Strings(old.IPAddresses),
		"uri_sans": sliceops.Strings(old.URIs), "max_path_length": old.MaxPathLen, "key_usage": usages, "signature_bits": signature.bits, "use_pss": signature.pss,
		"locality": s.Locality, "province": s.Province, "street_address": s.StreetAddress, "postal_code": s.PostalCode,
		"permitted_dns_domains": old.PermittedDNSDomains, "excluded_dns_domains": old.ExcludedDNSDomains,
		"permitted_ip_ranges": sliceops.Strings(old.PermittedIPRanges), "excluded_ip_ranges": sliceops.Strings(old.ExcludedIPRanges),
		"permitted_email_addresses": old.PermittedEmailAddresses, "excluded_email_addresses": old.ExcludedEmailAddresses,
		"permitted_uri_domains": old.PermittedURIDomains, "excluded_uri_domains": old.ExcludedURIDomains}
}
