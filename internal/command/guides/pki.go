package guides

import (
	"cmp"
	"crypto/x509"
	"regexp"
	"strings"

	"github.com/conclave-secrets/conclave/internal/command/ca"
)

var pki = &Guide{Name: "pki", Title: "Private CA", Task: taskIssue, Page: "/ui/pki/", PageLabel: "Issue a certificate",
	Summary: "Create a root and an intermediate CA that issue TLS certificates for your domains",
	Example: "--domains corp.example.com --issuers platform",
	Fields: []Field{
		{Name: "domains", Label: "Domains", Help: "Certificates may name them and their subdomains. Separate several with commas.", Example: "corp.example.com",
			format: matching(regexp.MustCompile(`^[a-z0-9][a-z0-9., -]*$`), "domain names in lower case, without wildcards")},
		{Name: "name", Label: "Name of the CAs", Help: "By default, the first domain.", Optional: true},
		{Name: "url", Label: "Address of the cluster", Default: "{api}", format: anURL,
			Help: "Unless the nodes have pki.address, certificates name it for revocation checks, so it must outlast them."},
		groupsField("issuers", "Groups that may issue certificates", ""),
		{Name: "key-type", Label: "Keys of the CAs", Kind: Choice, Default: "ec", Advanced: true, options: options("ec", "ECDSA P-256", "rsa", "RSA 3072")},
		mountField("pki"),
	},
	Configured: recordsOf("", "pki", "roles"),
	check: func(r *run) error {
		if _, err := r.mounted(r.get("path")); err != nil {
			return err
		}
		if _, err := r.mounted(r.get("path") + "-root"); err != nil {
			return err
		}
		if err := r.unused(policyPath + r.get("path") + "-web"); err != nil {
			return err
		}
		mount := scratchName()
		root, err := createCAs(r, mount, "ec") // RSA keys take seconds
		if err != nil {
			return err
		}
		var issued ca.Authority
		name := "test." + r.list("domains")[0]
		if err := r.Write(mount+"/issue/web", object{"common_name": name, "key_type": "ec"}, &issued); err != nil {
			return during("issuing a certificate", err, "Check the domains.")
		}
		if err := issued.Parse(); err != nil {
			return err
		}
		trust := x509.VerifyOptions{DNSName: name, Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(),
			CurrentTime: issued.Certificate.NotAfter} // this machine's clock may differ from the cluster's
		trust.Roots.AddCert(root.Certificate)
		for _, text := range issued.Chain {
			trust.Intermediates.AppendCertsFromPEM([]byte(text))
		}
		_, err = issued.Certificate.Verify(trust)
		r.passed("Temporary CAs issued a certificate for %s, and its chain verifies.", name)
		return during("verifying the certificate", err, "Check the domains.")
	},
	apply: func(r *run) error {
		mount := r.get("path")
		root, err := createCAs(r, mount, r.get("key-type"))
		if err != nil {
			return err
		}
		r.changed("Created a root CA for 10 years in %s-root, and an intermediate CA for 3 years in %[1]s.", mount)
		r.changed("Created the role web, whose certificates last 30 days by default.")
		r.next("Add the root certificate to the trust stores of your clients.")
		if r.cluster.PKIURL == "" && strings.HasPrefix(r.address("url"), "https:") {
			r.next(ca.NeedsPlainHTTP)
		}
		r.snippet("root.pem", root.PEM)
		return r.grant(mount+"-web", "update", r.in["issuers"], mount+"/issue/web", mount+"/sign/web")
	},
}

// createCAs does what "conclave pki init" does, in new mounts.
func createCAs(r *run, mount, keyType string) (*ca.Authority, error) {
	name := cmp.Or(r.get("name"), r.list("domains")[0])
	if len(name) > ca.MaxName {
		return nil, reject("Give the CAs a shorter name.", "the name of the CAs is longer than %d characters", ca.MaxName)
	}
	h := ca.Hierarchy{Client: r.cluster.Client, Tell: func(string) {}, Mount: mount, Root: mount + "-root"}
	for _, m := range [][2]string{{h.Root, ca.RootTTL}, {h.Mount, ca.IntermediateTTL}} {
		if err := r.newMount(m[0], object{"type": "pki", "config": object{"max_lease_ttl": m[1]}}); err != nil {
			return nil, err
		}
		if err := h.Publish(m[0], r.address("url"), r.cluster.PKIURL); err != nil {
			return nil, err
		}
	}
	key := object{"key_type": keyType}
	if keyType == "rsa" {
		key["key_bits"] = 3072
	}
	root, err := h.AddRoot(key, object{"common_name": ca.Dated(name + " Root")})
	if err != nil {
		return nil, err
	}
	if err := h.AddIntermediate(root, key, object{"common_name": ca.Dated(name + " Intermediate")}); err != nil {
		return nil, err
	}
	return root, r.Write(mount+"/roles/web", ca.Role(r.list("domains")), nil)
}
