package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/devicelogin"
	"github.com/conclave-secrets/conclave/internal/command/outfile"
	"github.com/conclave-secrets/conclave/internal/command/tokenfile"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/network/loopback"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// Discovery finds a cluster's nodes and CA from the URL of its web UI. It sends no credential.
//
// Invariant: the CA that a web UI names is trusted only if the web UI's own certificate is, if it is on loopback without TLS, or if
// the user has given or confirmed the CA's hash.

const (
	maxSiteAddresses = 32
	probeTimeout     = 5 * time.Second
)

// IsURL reports whether an address is meant as the URL of the web UI.
func IsURL(text string) bool {
	text = strings.ToLower(strings.TrimSpace(text))
	return strings.HasPrefix(text, "https://") || strings.HasPrefix(text, "http://")
}

// webOrigin reduces any URL of the web UI to its origin. Errors never repeat the rest, because a link's fragment is a credential.
func webOrigin(text string) (*url.URL, error) {
	scheme, rest, _ := strings.Cut(strings.ToLower(strings.TrimSpace(text)), "://")
	if end := strings.IndexAny(rest, "/?#"); end >= 0 {
		rest = rest[:end]
	}
	u, err := url.Parse(scheme + "://" + rest)
	switch {
	case err != nil || u.Hostname() == "" || u.User != nil:
		return nil, exit.UsageError("Copy it from the browser's address bar.", "the URL does not begin with https://HOST or https://HOST:PORT")
	case scheme == "http" && !loopback.Host(u.Hostname()):
		return nil, exit.UsageError("Use the https:// address of the web UI.", "%s has no TLS, so the cluster cannot be verified", u)
	case scheme == "https":
		u.Host = strings.TrimSuffix(u.Host, ":443")
	}
	return u, nil
}

// DiscoverOptions are the choices of 'conclave login URL'.
type DiscoverOptions struct {
	Hash      *devicelogin.Hash // the CA must have it; optional
	Ask       bool              // on a terminal, the user may confirm an unknown CA
	Addresses []string          // replace those that the web UI names
	Browser   bool              // the user is going to sign in with the web UI
}

// Discover points the invocation at the cluster whose web UI has a URL, and returns that cluster.
func (inv *Invocation) Discover(ctx context.Context, link string, o DiscoverOptions) (tokenfile.Cluster, error) {
	origin, err := webOrigin(link)
	if err != nil {
		return tokenfile.Cluster{}, err
	}
	c, err := inv.discover(ctx, origin, o)
	inv.Addresses, inv.discovered = []string{origin.String()}, &discovered{c, err}
	return c, err
}

// discovered is the outcome of resolving the URL that an invocation names.
type discovered struct {
	cluster tokenfile.Cluster
	err     error
}

// clusterAt resolves a URL in --address or CONCLAVE_ADDR, once. The URL of the last login needs no request.
func (inv *Invocation) clusterAt(link string) (tokenfile.Cluster, error) {
	if inv.discovered == nil {
		var c tokenfile.Cluster
		origin, err := webOrigin(link)
		if err == nil {
			if c = inv.lastLoginAt(origin); c.URL != "" {
				c.CAFile = cmp.Or(inv.namedCAFile(), c.CAFile)
			} else {
				c, err = inv.discover(context.Background(), origin, DiscoverOptions{})
			}
		}
		inv.discovered = &discovered{c, err}
	}
	return inv.discovered.cluster, inv.discovered.err
}

// lastLoginAt returns the cluster of a stored login with this URL. A damaged file counts as none, because a login replaces it.
func (inv *Invocation) lastLoginAt(origin *url.URL) tokenfile.Cluster {
	all, _ := tokenfile.All(inv.Env)
	if i := slices.IndexFunc(all, func(l tokenfile.Login) bool { return l.URL == origin.String() }); i >= 0 {
		return all[i].Cluster
	}
	return tokenfile.Cluster{}
}

func (inv *Invocation) discover(ctx context.Context, origin *url.URL, o DiscoverOptions) (c tokenfile.Cluster, err error) {
	var ownCA []byte // nil: the system's
	if file := inv.namedCAFile(); file != "" {
		if ownCA, err = bounded.PEM.ReadFile(file); err != nil {
			return c, exit.UsageError("Check --cacert and CONCLAVE_CACERT.", "reading the CA certificate: %w", err)
		}
		ownCA = certfile.PEM(ownCA)
	}
	site, err := inv.readSite(ctx, origin, ownCA)
	if err != nil {
		return c, err
	}
	if o.Browser && site.UIDisabled {
		return c, exit.UsageError("Name a login method after the URL, as in 'conclave login URL userpass NAME'.", "the web UI at %s is disabled", origin)
	}
	ca := devicelogin.ParseCA([]byte(site.CA))
	if err := inv.checkCA(origin, ca.Hash(), site.verified, o); err != nil {
		return c, err
	}
	var withClusterCA, withOwnCA []*probe
	for _, address := range candidates(origin, site.Site, o.Addresses) {
		withClusterCA = append(withClusterCA, &probe{address: address, ca: ca.PEM()})
		// Anyone can get a public certificate for a name of their own, so an unverified response must not choose the name.
		if host, _, _ := net.SplitHostPort(address); site.verified || host == origin.Hostname() || len(o.Addresses) > 0 {
			withOwnCA = append(withOwnCA, &probe{address: address, ca: ownCA})
		}
	}
	var probing sync.WaitGroup
	for _, p := range slices.Concat(withClusterCA, withOwnCA) {
		probing.Go(func() { p.err = p.run(ctx, site.ClusterID, min(probeTimeout, inv.Timeout)) })
	}
	probing.Wait()
	// A CA file of the user's comes first, because they keep it up to date.
	c = tokenfile.Cluster{URL: origin.String(), Addresses: reached(withOwnCA), CAFile: inv.namedCAFile()}
	if len(c.Addresses) > 0 {
		return c, nil
	}
	if c.Addresses = reached(withClusterCA); len(c.Addresses) == 0 {
		return tokenfile.Cluster{}, unreachableAPI(origin, withClusterCA)
	}
	c.CAFile, err = inv.StoreCA(ca...)
	return c, err
}

// checkCA returns an error unless the CA with this hash may be trusted.
func (inv *Invocation) checkCA(origin *url.URL, hash devicelogin.Hash, verified bool, o DiscoverOptions) error {
	page := origin.String() + devicelogin.Page
	switch {
	case o.Hash != nil && *o.Hash != hash:
		return exit.Fail(exit.Denied, fmt.Errorf("the CA of the cluster at %s does not match --ca-hash, so no login was started", origin),
			"If the CA was rotated, copy the command again from "+page+". Otherwise someone may be intercepting the connection: tell your administrator.")
	case o.Hash != nil, verified:
		return nil
	}
	if known, err := bounded.PEM.ReadFile(inv.lastLoginAt(origin).CAFile); err == nil && devicelogin.ParseCA(known).Hash() == hash {
		return nil
	}
	hint := "Run the login command that " + page + " shows: it has the hash of the cluster's CA."
	if !o.Ask || !inv.InIsTerminal {
		return exit.Fail(exit.Denied, fmt.Errorf("this machine does not trust the certificate of %s", origin), hint)
	}
	fmt.Fprintf(inv.Err, "This machine does not trust the certificate of %s. The cluster's CA has the fingerprint\n\n    %s\n\n"+
		"Compare it with the one at %s. Type yes if they are the same: ", origin, hash, page)
	var answer string
	if _, err := fmt.Fscanln(inv.In, &answer); err != nil || answer != "yes" {
		return exit.Fail(exit.Denied, errors.New("the CA was not confirmed, so no login was started"), hint)
	}
	return nil
}

// candidates returns the addresses at which the gRPC API may be, in order of preference. A load balancer may forward the API's own
// port, or serve it on the web UI's port.
func candidates(origin *url.URL, site devicelogin.Site, given []string) (all []string) {
	if len(given) > 0 {
		return given
	}
	add := func(host, port string) {
		// A node that advertises loopback to a remote client is not on this machine.
		if address := net.JoinHostPort(host, port); !slices.Contains(all, address) && (!loopback.Host(host) || loopback.Host(origin.Hostname())) {
			all = append(all, address)
		}
	}
	if _, port, err := net.SplitHostPort(site.Addresses[0]); err == nil {
		add(origin.Hostname(), port)
	}
	if origin.Scheme == "https" {
		add(origin.Hostname(), cmp.Or(origin.Port(), "443"))
	}
	for _, address := range sliceops.First(site.Addresses, maxSiteAddresses) {
		if host, port, err := net.SplitHostPort(address); err == nil {
			add(host, port)
		}
	}
	return all
}

// A probe checks whether a node of the cluster responds at an address, with a certificate from a CA.
type probe struct {
	address string
	ca      []byte // nil: the system's
	err     error
}

func (p *probe) run(ctx context.Context, clusterID string, timeout time.Duration) (err error) {
	c, err := client.New(client.Config{Addresses: []string{p.address}, CAPEM: p.ca, Timeout: timeout, RetryFor: -1})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	status, err := c.Status(ctx)
	if err == nil && status.ClusterID != clusterID {
		err = errors.New("the node belongs to another cluster")
	}
	return err
}

func reached(probes []*probe) (addresses []string) {
	for _, p := range probes {
		if p.err == nil {
			addresses = append(addresses, p.address)
		}
	}
	return addresses
}

func unreachableAPI(origin *url.URL, probes []*probe) error {
	var causes []string
	for _, p := range probes {
		causes = append(causes, show.Printable(p.address+" ("+strings.TrimPrefix(p.err.Error(), "reading the status: ")+")"))
	}
	return exit.Fail(exit.Server, fmt.Errorf("the web UI at %s responds, but its gRPC API does not: %s", origin, strings.Join(causes, "; ")),
		"The CLI needs the gRPC API. Ask your administrator to forward its port at the load balancer, or for its address: "+
			"'conclave login URL --address HOST:PORT'.")
}

// StoreCA writes CA certificates, given in DER, beside the token, under their hash, and returns the file's path.
func (inv *Invocation) StoreCA(certificates ...[]byte) (string, error) {
	ca := devicelogin.CA(certificates)
	hash := ca.Hash()
	file := tokenfile.Beside(inv.Env, fmt.Sprintf("ca-%x.pem", hash[:6]))
	if file == "" {
		return "", exit.UsageError("Set CONCLAVE_HOME.", "there is no home directory in which to store the cluster's CA certificate")
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return "", err
	}
	return file, outfile.Write(file, ca.PEM())
}
