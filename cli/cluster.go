package cli

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/command/tokenfile"
)

// The cluster's addresses come from flags, the environment, or a stored login, in that order: the folder's, or else the last. That applies only
// together with the stored token, and not to 'conclave operator' or 'conclave backup': sealing or initialising targets this
// machine unless another is given.

// named returns the addresses from the flag or the environment.
func (inv *Invocation) named() []string {
	if text, _ := inv.Env("CONCLAVE_ADDR"); len(inv.Addresses) == 0 && text != "" {
		return strings.Split(text, ",")
	}
	return inv.Addresses
}

// namedURL returns the web UI's URL if that is given instead of addresses. Commands for one node take none, because a URL may stand
// for any node.
func (inv *Invocation) namedURL() string {
	if named := inv.named(); len(named) == 1 && IsURL(named[0]) && !inv.operates {
		return named[0]
	}
	return ""
}

// namedCAFile returns the CA file from the flag or the environment.
func (inv *Invocation) namedCAFile() string {
	fromEnv, _ := inv.Env("CONCLAVE_CACERT")
	return cmp.Or(inv.CaCert, fromEnv)
}

// kept returns the cluster of the given URL, or that of the last login if it applies.
func (inv *Invocation) kept() (tokenfile.Cluster, error) {
	if link := inv.namedURL(); link != "" {
		return inv.clusterAt(link)
	}
	if inv.operates || len(inv.named()) > 0 || inv.TokenSource() != "" || inv.LogsInItself() {
		return tokenfile.Cluster{}, nil
	}
	return inv.defaultCluster()
}

// defaultCluster does not change while a command runs, even if the user logs in elsewhere.
func (inv *Invocation) defaultCluster() (tokenfile.Cluster, error) {
	if inv.storedCluster != nil {
		return *inv.storedCluster, nil
	}
	l, err := tokenfile.Default(inv.Env)
	if err == nil && l.Addresses != nil {
		inv.storedCluster = &l.Cluster
	}
	return l.Cluster, err
}

// LoginPath returns the file of the stored token for this command's cluster, or "" if the user has not logged in there.
func (inv *Invocation) LoginPath() string {
	if !inv.operates && len(inv.named()) == 0 {
		c, _ := inv.defaultCluster() // ConnectBy reports it
		return tokenfile.For(inv.Env, c)
	}
	return tokenfile.For(inv.Env, inv.target())
}

func (inv *Invocation) target() tokenfile.Cluster {
	kept, _ := inv.kept() // ConnectBy reports it
	return tokenfile.Cluster{Addresses: inv.Nodes(), CAFile: inv.CAFile(), URL: kept.URL}
}

// Nodes returns the addresses of the cluster.
func (inv *Invocation) Nodes() []string {
	kept, _ := inv.kept() // ConnectBy reports it
	for _, addresses := range [][]string{kept.Addresses, inv.named()} {
		if len(addresses) > 0 {
			return addresses
		}
	}
	return []string{defaultAddress}
}

// CAFile returns the file with the cluster's CA certificate, or "" for the system's CAs.
func (inv *Invocation) CAFile() string {
	kept, _ := inv.kept() // ConnectBy reports it
	if inv.namedURL() != "" {
		return kept.CAFile // the named file may be only for the web UI
	}
	return cmp.Or(inv.namedCAFile(), kept.CAFile)
}

// KeepCluster makes this command's cluster the default of later commands. The logins at other clusters stay.
func (inv *Invocation) KeepCluster() (err error) {
	c := inv.target()
	if inv.TokenPath() == "" {
		return errNoHome
	}
	if c.CAFile != "" {
		if c.CAFile, err = filepath.Abs(c.CAFile); err != nil {
			return err
		}
	}
	return tokenfile.Switch(inv.Env, c)
}

// PageOrigin returns the origin of the web UI. Whoever serves that origin can use a sign-in link, so it must use TLS or be on
// loopback.
func PageOrigin(ctx context.Context, inv *Invocation, c *client.Client, given string) (string, error) {
	const hint = "Set the URL of the web UI with --url, such as https://secrets.example.com:8200."
	fromEnv, _ := inv.Env("CONCLAVE_UI")
	kept, _ := inv.kept() // ConnectBy has reported it
	origin := cmp.Or(given, fromEnv, kept.URL)
	told := origin != ""
	if !told {
		status, err := c.Status(ctx)
		if err != nil {
			return "", err
		}
		if origin = status.LeaderHTTPURL; origin == "" {
			return "", exit.UsageError(hint, "the cluster reports no leader that serves HTTP")
		}
	}
	u, err := url.Parse(origin)
	node, _, _ := net.SplitHostPort(inv.Nodes()[0]) // an address without a port is not known to be local
	switch {
	case err != nil || u.Host == "" || u.Scheme != "https" && !(u.Scheme == "http" && reach.Loopback(u.Hostname())):
		return "", exit.UsageError(hint, "%q is not an HTTPS URL", origin)
	case !told && reach.Loopback(u.Hostname()) && !reach.Loopback(node):
		return "", exit.UsageError("Set http.address on the nodes. "+hint, "the leader serves HTTP only on loopback")
	}
	return origin, nil
}
