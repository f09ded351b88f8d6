package cli

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/command/addresses"
	"github.com/conclave-secrets/conclave/internal/command/tokenfile"
)

// The cluster's addresses come from flags, the environment, or a stored login, in that order: the folder's, or else the last. A login applies
// only together with its token. Commands below 'conclave operator' and 'conclave backup' default to this machine's node instead, and only
// those that call TargetCluster can fall back to the login.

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
	if named := inv.named(); len(named) == 1 && IsURL(named[0]) && !inv.local {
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
	if inv.local || len(inv.named()) > 0 || inv.TokenSource() != "" || inv.LogsInItself() {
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
	if !inv.local && len(inv.named()) == 0 {
		c, _ := inv.defaultCluster() // ConnectBy reports it
		return tokenfile.For(inv.Env, c)
	}
	return tokenfile.For(inv.Env, inv.target())
}

func (inv *Invocation) target() tokenfile.Cluster {
	kept, _ := inv.kept() // ConnectBy reports it
	if len(kept.Addresses) == 0 {
		kept.Addresses = inv.Nodes()
	}
	kept.CAFile = inv.CAFile()
	return kept
}

// localTimeout limits the wait for a node on this machine. A closed port is refused at once.
const localTimeout = time.Second

// TargetCluster declares that the command concerns the whole cluster, so that any node will do. Connect calls it.
//
// A command that defaults to this machine's node then accepts a URL as the address. If it has no address, and no node runs here, it uses
// the stored login, and says so.
func (inv *Invocation) TargetCluster() {
	if !inv.local {
		return
	}
	inv.local = false
	if len(inv.named()) > 0 {
		return
	}
	login, _ := inv.kept() // a damaged login is not used
	inv.local = len(login.Addresses) == 0 || inv.nodeID != "" || listens(defaultAddress)
	if !inv.local {
		show.Tell(inv.Err, "", "No node listens at "+defaultAddress+", so this command uses the cluster of your login at "+cmp.Or(login.URL, login.Addresses[0])+".")
	}
}

// listens reports whether something listens at an address. A node that hangs counts.
func listens(address string) bool {
	conn, err := net.DialTimeout("tcp", address, localTimeout)
	if err != nil {
		return os.IsTimeout(err)
	}
	_ = conn.Close() // nothing was sent
	return true
}

// Nodes returns the addresses of the cluster.
func (inv *Invocation) Nodes() []string {
	kept, _ := inv.kept() // ConnectBy reports it
	for _, addresses := range [][]string{kept.Nodes(inv.Env), inv.named()} {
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
	if file := cmp.Or(inv.namedCAFile(), kept.CAFile); file != "" || len(kept.Addresses) > 0 {
		return file
	}
	return tokenfile.CAFileFor(inv.Env, inv.named())
}

// KeepCluster makes this command's cluster the default of later commands, with all its members. The logins at other clusters stay.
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
	if err := tokenfile.Switch(inv.Env, c); err != nil {
		return err
	}
	inv.keptCluster = &c
	return nil
}

// membersTimeout limits how long a command that has finished waits for the list of members.
const membersTimeout = time.Second

// updateMembers stores the current members of the login that the command has used or created. If that fails, the login keeps those that it
// has until the next command.
func (inv *Invocation) updateMembers(ctx context.Context, c *client.Client) error {
	login := inv.keptCluster
	if login == nil {
		used, _ := inv.kept() // ConnectBy has reported it
		if _, err := os.Stat(inv.LoginPath()); err != nil || len(used.Addresses) == 0 {
			return nil
		}
		login = &used
	}
	ctx, cancel := context.WithTimeout(ctx, membersTimeout)
	defer cancel()
	anonymous, err := c.WithToken(client.Token{})
	if err != nil {
		return err
	}
	status, err := anonymous.Status(ctx)
	if err != nil || status.Hindrance != "" || len(status.Members) == 0 { // a node that is cut off may have an old list
		return err
	}
	var members []tokenfile.Member
	for _, m := range status.Members {
		members = append(members, tokenfile.Member{ID: m.ID, Address: m.APIAddress})
	}
	return login.SaveMembers(inv.Env, members)
}

// ClusterStatus returns the status of an unsealed node if there is one, because a sealed node does not know the public URL.
func ClusterStatus(ctx context.Context, inv *Invocation, c *client.Client) (client.NodeStatus, error) {
	status, err := c.Status(ctx)
	if err != nil || !status.Sealed {
		return status, err
	}
	for _, address := range inv.Nodes() {
		if other, err := inv.StatusAt(ctx, address); err == nil && !other.Sealed {
			return other, nil
		}
	}
	return status, nil
}

// StatusAt returns the status of one node. It makes a single, short attempt, so that the caller can go on to the next node.
func (inv *Invocation) StatusAt(ctx context.Context, address string) (_ client.NodeStatus, err error) {
	c, err := inv.ConnectBy([]string{address}, func(cfg *client.Config) {
		cfg.Timeout = min(inv.Timeout, retryFor)
		cfg.RetryFor = -1
	})
	if err != nil {
		return client.NodeStatus{}, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	return c.Status(ctx)
}

// SharedOrigin is PageOrigin for a link that is sent to someone else. It warns if the link depends on one node.
func SharedOrigin(ctx context.Context, inv *Invocation, c *client.Client, given string) (string, error) {
	status, err := ClusterStatus(ctx, inv, c)
	if err != nil {
		return "", err
	}
	cluster := addresses.Of(status)
	origin, err := checkOrigin(inv, chosenOrigin(inv, given, cluster.PublicURL), cluster.URL(""))
	if err != nil {
		return "", err
	}
	if warning := cluster.OneNode(origin); warning != "" {
		show.Tell(inv.Err, "warning", warning)
	}
	return origin, nil
}

// PageOrigin returns the origin at which this user reaches the web UI. Whoever serves that origin can use a sign-in link, so it must use
// TLS or be on loopback.
func PageOrigin(ctx context.Context, inv *Invocation, c *client.Client, given string) (string, error) {
	if chosen := chosenOrigin(inv, given, ""); chosen != "" {
		return checkOrigin(inv, chosen, "")
	}
	status, err := ClusterStatus(ctx, inv, c)
	if err != nil {
		return "", err
	}
	return checkOrigin(inv, "", addresses.Of(status).URL(""))
}

// chosenOrigin returns the first of: the flag, the environment, preferred, and the login's URL. All may be empty.
func chosenOrigin(inv *Invocation, given, preferred string) string {
	fromEnv, _ := inv.Env("CONCLAVE_UI")
	kept, _ := inv.kept() // ConnectBy has reported it
	return cmp.Or(given, fromEnv, preferred, kept.URL)
}

// checkOrigin returns the chosen origin, or else the one that a node has reported, if it is safe for a link.
func checkOrigin(inv *Invocation, chosen, reported string) (string, error) {
	const hint = "Set the URL of the web UI with --url, such as https://secrets.example.com:8200."
	origin := cmp.Or(chosen, reported)
	if origin == "" {
		return "", exit.UsageError(hint, "the cluster reports no leader that serves HTTP")
	}
	told := chosen != ""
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
