package pkicmd

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine/internal/setup"
	"github.com/conclave-secrets/conclave/internal/command/addresses"
	"github.com/conclave-secrets/conclave/internal/command/ca"
)

// A hierarchy is a root in one mount and an intermediate in another, so that a policy for issuing never reaches the root.
type hierarchy struct {
	setup.Session
	mount    offer.MountFlag
	rootFlag string
	keyType  string
}

func (h *hierarchy) addFlags(cmd *cobra.Command) {
	h.mount.Add(cmd, "pki")
	cmd.Flags().StringVar(&h.rootFlag, "root-mount", "", "`PATH` of the root CA's mount (default: the mount's path with -root)")
	cmd.Flags().StringVar(&h.keyType, "key-type", "", "`TYPE` of the new CA keys: ec or rsa (default: ec, or the type and size of the key to replace)")
	cli.Complete(cmd, "key-type", "ec", "rsa")
}

func (h *hierarchy) root() string { return cmp.Or(strings.Trim(h.rootFlag, "/"), h.mount.In()+"-root") }

// keyFields returns the fields that choose a key like that of old, which may be nil. Another --key-type gets its default size.
func (h *hierarchy) keyFields(old *x509.Certificate) (object, error) {
	kind, bits := "", 0
	if old != nil {
		switch key := old.PublicKey.(type) {
		case *rsa.PublicKey:
			kind, bits = "rsa", (key.N.BitLen()+1023)/1024*1024
			if bits > 4096 { // the engine has no size between them
				bits = 8192
			}
		case *ecdsa.PublicKey:
			kind, bits = "ec", key.Params().BitSize
		case ed25519.PublicKey:
			kind = "ed25519"
		}
	}
	switch {
	case kind != "" && cmp.Or(h.keyType, kind) == kind:
		return object{"key_type": kind, "key_bits": bits}, nil
	case h.keyType == "rsa":
		return object{"key_type": "rsa", "key_bits": 3072}, nil
	case h.keyType == "ec", h.keyType == "":
		return object{"key_type": "ec"}, nil
	}
	return nil, exit.UsageError("", "--key-type is ec or rsa")
}

// issuer reads an issuer; nil: there is none.
func (h *hierarchy) issuer(mount, ref string) (*ca.Authority, error) {
	a, err := h.cas().Issuer(mount, ref)
	if errors.Is(err, client.ErrInvalid) || errors.Is(err, client.ErrNotFound) {
		return nil, nil
	}
	return a, err
}

func (h *hierarchy) cas() ca.Hierarchy {
	return ca.Hierarchy{Client: h.Client, Tell: h.Tell, Mount: h.mount.In(), Root: h.root()}
}

// printRoot prints the certificate that clients must trust.
func printRoot(inv *cli.Invocation, root *ca.Authority) error {
	root.Chain = nil
	return inv.Render(root, func(out io.Writer) {
		fmt.Fprint(out, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate.Raw})))
	})
}

type initializer struct {
	hierarchy
	domains     []string
	name, role  string
	url, pkiURL string
	constrain   bool
}

func initCommand(inv *cli.Invocation) *cobra.Command {
	in := &initializer{}
	cmd := &cobra.Command{
		Use:   "init --domain DOMAIN",
		Short: "Set up a root CA, an intermediate CA and a role",
		Long: `Set up a root CA for 10 years, an intermediate CA for 3 years, and a role that issues certificates
for the domains and their subdomains, for 30 days by default and 90 at most. It prints the root's
certificate, which clients must trust. Whatever exists already is left as it is.

Certificates name their CRL, OCSP responder and issuer at --pki-url, so it must outlast them: use
the address of your load balancer. Most clients fetch these only over plain HTTP, which the nodes
serve at their pki.address. Without that listener, certificates name --url.`,
		Example: `  conclave pki init --domain example.com > root.pem
  conclave pki init --domain corp.example.com --name "Example Corp" --url https://conclave.example.com --constrain`,
		Args: cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			if len(in.domains) == 0 {
				return exit.UsageError("For example: conclave pki init --domain example.com", "--domain is required")
			}
			var root *ca.Authority
			if err := setup.Run(inv, func(s setup.Session) (err error) { in.Session = s; root, err = in.run(); return err }); err != nil {
				return err
			}
			return printRoot(inv, root)
		},
	}
	in.addFlags(cmd)
	f := cmd.Flags()
	f.StringSliceVar(&in.domains, "domain", nil, "issue certificates for this `DOMAIN` and its subdomains; repeatable")
	f.StringVar(&in.name, "name", "", "`NAME` of the CAs (default: the first domain)")
	f.StringVar(&in.role, "role", "web", "`NAME` of the role")
	f.StringVar(&in.url, "url", "", "`URL` at which clients reach the cluster (default: the public URL, or else the leader's)")
	f.StringVar(&in.pkiURL, "pki-url", "", "`URL` at which clients get CRLs and OCSP over plain HTTP (default: the node's pki.url)")
	f.BoolVar(&in.constrain, "constrain", false, "limit the intermediate CA to the domains, with name constraints that clients enforce")
	return cmd
}

func (in *initializer) run() (*ca.Authority, error) {
	err := in.findOrigins()
	key, errKey := in.keyFields(nil)
	if err := cmp.Or(errKey, err); err != nil {
		return nil, err
	}
	name := cmp.Or(in.name, in.domains[0])
	if len(name) > ca.MaxName {
		return nil, exit.UsageError("Choose a shorter one with --name.", "the CAs' name is longer than %d characters", ca.MaxName)
	}
	if err := in.enable(in.mount.In(), ca.IntermediateTTL); err != nil {
		return nil, err
	}
	intermediate, err := in.issuer(in.mount.In(), "default")
	if err != nil {
		return nil, err
	}
	if intermediate == nil {
		if intermediate, err = in.createCAs(name, key); err != nil {
			return nil, err
		}
	} else {
		in.Tell(in.mount.In("") + " has a CA, which is unchanged")
	}
	if err := in.Create(in.mount.In("roles", in.role), client.ErrNotFound, ca.Role(in.domains)); err != nil {
		return nil, err
	}
	var role struct {
		Domains []string `json:"allowed_domains"`
	}
	if err := in.Read(in.mount.In("roles", in.role), &role); err != nil {
		return nil, err
	}
	if at := slices.IndexFunc(in.domains, func(domain string) bool { return !slices.Contains(role.Domains, domain) }); at >= 0 {
		return nil, exit.Fail(exit.Conflict, fmt.Errorf("the role %s exists, and does not allow %s", in.role, in.domains[at]),
			"Create another role with --role, or change this one with 'conclave pki role update'.")
	}
	in.Tell(fmt.Sprintf("clients need the capability update on %s, or on %s for a CSR", in.mount.In("issue", in.role), in.mount.In("sign", in.role)))
	root := &ca.Authority{PEM: intermediate.Chain[len(intermediate.Chain)-1]}
	if err := root.Parse(); err != nil {
		return root, err
	}
	return root, in.checkRevocationURL()
}

// findOrigins completes url and pkiURL. The address of the web UI will not do: it may serve nothing else.
func (in *initializer) findOrigins() error {
	status, err := cli.ClusterStatus(in.Context, in.Invocation, in.Cluster)
	if err != nil {
		return err
	}
	cluster := addresses.Of(status)
	in.url = cmp.Or(in.url, cluster.URL(""))
	if warning := cluster.OneNode(in.url); warning != "" {
		in.Invocation.Warn([]string{warning})
	}
	if in.url != status.LeaderHTTPURL && in.pkiURL == "" && status.PKIURL != "" && hostOf(status.PKIURL) == hostOf(status.HTTPURL) && hostOf(status.PKIURL) != hostOf(in.url) {
		in.Invocation.Warn([]string{status.PKIURL + " is the address of a single node, which certificates may outlast. Set pki.url on the nodes, or pass --pki-url."})
	}
	in.url, in.pkiURL = strings.TrimRight(in.url, "/"), strings.TrimRight(cmp.Or(in.pkiURL, status.PKIURL), "/")
	switch {
	case !isOrigin(in.url):
		return exit.UsageError("Set --url to the address at which clients reach the cluster, such as https://conclave.example.com.",
			"%q is not the URL of an HTTP server", in.url)
	case in.pkiURL != "" && !isOrigin(in.pkiURL):
		return exit.UsageError("Set --pki-url to an address such as http://pki.example.com.", "%q is not the URL of an HTTP server", in.pkiURL)
	}
	return nil
}

func isOrigin(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http") && !strings.HasSuffix(u.Path, "/v1")
}

func hostOf(text string) string {
	if u, err := url.Parse(text); err == nil {
		return u.Hostname()
	}
	return ""
}

// checkRevocationURL warns if most clients cannot use the URLs in the mount's certificates.
func (in *initializer) checkRevocationURL() error {
	var cluster struct {
		AIAPath string `json:"aia_path"`
	}
	err := in.Read(in.mount.In("config/cluster"), &cluster)
	if strings.HasPrefix(cluster.AIAPath, "https:") {
		in.Invocation.Warn([]string{ca.NeedsPlainHTTP})
	}
	return err
}

func (in *initializer) createCAs(name string, key object) (*ca.Authority, error) {
	if err := in.enable(in.root(), ca.RootTTL); err != nil {
		return nil, err
	}
	root, err := in.issuer(in.root(), "default")
	if err == nil && root == nil {
		root, err = in.cas().AddRoot(key, object{"common_name": ca.Dated(name + " Root")})
	}
	if err != nil {
		return nil, err
	}
	fields := object{"common_name": ca.Dated(name + " Intermediate")}
	if in.constrain {
		fields["permitted_dns_domains"] = in.domains
	}
	if err := in.cas().AddIntermediate(root, key, fields); err != nil {
		return nil, err
	}
	return in.issuer(in.mount.In(), "default")
}

// enable mounts the engine. If the mount has neither a CA nor an address, it also gets URLs and periodic tidying.
func (in *initializer) enable(mount, maxTTL string) error {
	if err := in.Enable(mount, "pki", object{"max_lease_ttl": maxTTL}); err != nil {
		return err
	}
	var cluster struct{ Path string }
	if err := in.Read(mount+"/config/cluster", &cluster); err != nil || cluster.Path != "" {
		return err
	}
	if found, err := in.issuer(mount, "default"); err != nil || found != nil {
		return err
	}
	return in.cas().Publish(mount, in.url, in.pkiURL)
}
