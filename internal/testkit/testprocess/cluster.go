// Package testprocess runs clusters of real processes on loopback, for tests
// and benchmarks: the real binary, real disks, real TLS, real kill -9.
//
// It stops only the processes that it started, by their IDs, and never touches another cluster. Start at Start.
package testprocess

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// Options says what cluster to run.
type Options struct {
	Binary string   // the conclave binary; see Build
	Dir    string   // an empty directory that the caller removes
	Nodes  int      // 1, 3 or 5
	Args   []string // more arguments of every server
	// NodeArgs gives more arguments of one server. They come last, so they win.
	NodeArgs func(n *Node) []string
	// Env gives more variables of the environment of the node with this index.
	Env func(node int) []string
	// Shares and Threshold for initialization. The defaults are 3 and 2.
	Shares, Threshold int
	// Production is for tests of the manual. As its production page recommends, Start chooses the strict profile, invites an administrator
	// with MFA, and revokes the root token. Cluster.RootToken is then the token of that administrator.
	Production bool

	// DataDir is the data directory of the node with this index, which the node makes.
	// Nil: below Dir.
	DataDir func(node int) string
	// Host returns a node's IP address, on which it uses APIPort and the adjacent ports. If nil, nodes use free ports on loopback.
	Host func(node int) string
	// Spawn starts the process of a node. Nil: cmd.Start.
	Spawn func(node int, cmd *exec.Cmd) error
	// Dial is how this process reaches the nodes. Nil: TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Clock is the clients' clock, for nodes whose clocks are set to another date. If nil, it is the machine's.
	Clock client.Clock
}

// The ports of nodes that have their own host.
const (
	HTTPPort   = 8200
	PeerPort   = 8201
	GossipPort = 8202
	APIPort    = 8210
)

// Cluster is a running cluster.
type Cluster struct {
	Nodes     []*Node
	RootToken client.Token
	Shares    []client.Share

	opts Options
	ca   string // path of a copy of the CA certificate; empty before initialization
}

// Node is one process of a Cluster.
type Node struct {
	Name    string
	DataDir string
	LogFile string
	API     string // HOST:PORT
	Peer    string
	Gossip  string
	HTTP    string
	Binary  string   // what Start runs; empty: the cluster's
	Args    []string // extra arguments for its next starts, which take precedence

	cluster *Cluster
	index   int
	mu      sync.Mutex
	process *exec.Cmd     // guarded by mu; nil while the node is down
	exited  chan struct{} // guarded by mu; closed when process has ended
}

// Start initializes a cluster, joins and unseals all its nodes, and returns when all are voters.
func Start(ctx context.Context, o Options) (c *Cluster, err error) {
	if o.Shares == 0 {
		o.Shares, o.Threshold = 3, 2
	}
	c = &Cluster{opts: o}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Stop())
			c = nil
		}
	}()
	for range o.Nodes {
		if _, err := c.AddNode(); err != nil {
			return c, err
		}
	}
	if err := c.initialize(ctx); err != nil {
		return c, err
	}
	for _, n := range c.Nodes[1:] {
		if err := c.Join(ctx, n); err != nil {
			return c, err
		}
	}
	if err := c.AwaitVoters(ctx, o.Nodes); err != nil || !o.Production {
		return c, err
	}
	return c, c.followProductionPage(ctx)
}

// Empty returns an uninitialized cluster of one node that is not started.
func Empty(o Options) (*Cluster, error) {
	c := &Cluster{opts: o}
	_, err := c.AddNode()
	return c, err
}

// Restore starts a one-node cluster from another cluster's snapshot.
func Restore(ctx context.Context, o Options, snapshot io.ReadSeeker, of *Cluster) (*Cluster, error) {
	c, err := Empty(o)
	if err != nil {
		return nil, err
	}
	first := c.Nodes[0]
	if err := first.Start(); err != nil {
		return c, err
	}
	c.Shares, c.RootToken = of.Shares, of.RootToken
	return c, first.with(ctx, "restoring", func(cl *client.Client) error {
		done, err := cl.Snapshots.Restore(ctx, snapshot, c.Shares)
		if err != nil {
			return err
		}
		return c.saveCA(done.CAPEM)
	})
}

// Reopen returns a cluster over existing data directories, one for each of o.Nodes. It starts no node.
func Reopen(o Options, shares []client.Share, threshold int, root client.Token) (*Cluster, error) {
	o.Shares, o.Threshold = len(shares), threshold
	c := &Cluster{opts: o, Shares: shares, RootToken: root}
	for range o.Nodes {
		if _, err := c.AddNode(); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// AddNode makes a node that belongs to the cluster but was not started yet; see
// Join. Not to be called while another goroutine uses the cluster.
func (c *Cluster) AddNode() (*Node, error) {
	addresses, err := c.addresses(len(c.Nodes))
	if err != nil {
		return nil, err
	}
	name := fmt.Sprintf("node%d", len(c.Nodes)+1)
	dataDir := filepath.Join(c.opts.Dir, name)
	if f := c.opts.DataDir; f != nil {
		dataDir = f(len(c.Nodes))
	}
	n := &Node{Name: name, cluster: c, index: len(c.Nodes),
		DataDir: dataDir, LogFile: filepath.Join(c.opts.Dir, name+".log"),
		API: addresses[0], Peer: addresses[1], Gossip: addresses[2], HTTP: addresses[3]}
	c.Nodes = append(c.Nodes, n)
	return n, nil
}

// Twin returns a node on other ports for a copy of n's data directory, which the caller creates at dir. It is not among the
// cluster's Nodes.
func (n *Node) Twin(dir string) (*Node, error) {
	host, _, err := net.SplitHostPort(n.API)
	if err != nil {
		return nil, err
	}
	all := []string{"18210", "18201", "18202", "18200"} // the node has its own host
	if n.cluster.opts.Host == nil {
		free, err := testport.Free(4)
		if err != nil {
			return nil, err
		}
		for i, address := range free {
			_, all[i], _ = net.SplitHostPort(address) // JoinHostPort has just built it
		}
	}
	for i, port := range all {
		all[i] = net.JoinHostPort(host, port)
	}
	name := n.Name + "-twin"
	return &Node{Name: name, cluster: n.cluster, index: n.index, DataDir: dir, LogFile: filepath.Join(n.cluster.opts.Dir, name+".log"),
		API: all[0], Peer: all[1], Gossip: all[2], HTTP: all[3]}, nil
}

// CopyData copies a stopped node's data directory to a new directory.
func (n *Node) CopyData(to string) error { return CopyPrivately(n.DataDir, to) }

// CopyPrivately copies a directory to a new one that only its owner can use, whatever the umask is.
func CopyPrivately(from, to string) error {
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		return fmt.Errorf("copying %s: %w", from, err)
	}
	// CopyFS does not keep restrictive modes, which the server requires.
	return filepath.WalkDir(to, func(path string, entry os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return os.Chmod(path, 0o700)
		}
		return os.Chmod(path, 0o600)
	})
}

// addresses returns one node's API, peer, gossip and HTTP addresses.
func (c *Cluster) addresses(node int) (all []string, err error) {
	if c.opts.Host == nil {
		return testport.Free(4)
	}
	for _, port := range []int{APIPort, PeerPort, GossipPort, HTTPPort} {
		all = append(all, net.JoinHostPort(c.opts.Host(node), strconv.Itoa(port)))
	}
	return all, nil
}

func (c *Cluster) initialize(ctx context.Context) error {
	first := c.Nodes[0]
	if err := first.Start(); err != nil {
		return err
	}
	return first.with(ctx, "founding", func(cl *client.Client) error {
		if len(c.Shares) == 0 {
			made, err := cl.Operator.Init(ctx, client.InitRequest{Shares: c.opts.Shares, Threshold: c.opts.Threshold})
			if err != nil {
				return err
			}
			c.Shares, c.RootToken = made.Shares, made.RootToken
			return c.saveCA(made.CAPEM)
		}
		return nil
	}, first.Unseal)
}

// saveCA saves the CA certificate outside the nodes, whose disks may be lost.
func (c *Cluster) saveCA(pem []byte) error {
	path := filepath.Join(c.opts.Dir, "ca.pem")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("keeping the authority's certificate: %w", err)
	}
	_, err = f.Write(pem)
	if err = errors.Join(err, f.Sync(), f.Close(), vfs.SyncDir(vfs.Default, c.opts.Dir)); err != nil {
		return fmt.Errorf("keeping the authority's certificate: %w", err)
	}
	c.ca = path
	return nil
}

// Join starts a node on an empty data directory with a join token of any other
// node, and unseals it.
func (c *Cluster) Join(ctx context.Context, n *Node) error {
	var token client.JoinToken
	err := c.throughOthers(ctx, n, "making a join token", func(cl *client.Client) (err error) {
		token, err = cl.Operator.CreateJoinToken(ctx, time.Hour)
		return err
	})
	if err != nil {
		return err
	}
	var addresses []string
	for _, other := range c.others(n) {
		addresses = append(addresses, other.API)
	}
	if err := n.start([]string{"--join", strings.Join(addresses, ",")}, []string{"CONCLAVE_JOIN_TOKEN=" + token.Token.Reveal()}); err != nil {
		return err
	}
	return n.Unseal(ctx)
}

// Remove removes a member through any node but n. It succeeds if the member is already gone.
func (c *Cluster) Remove(ctx context.Context, n *Node, id string) error {
	return c.throughOthers(ctx, n, "removing a member", func(cl *client.Client) error {
		members, _, err := cl.Operator.Members(ctx)
		if err != nil || !slices.ContainsFunc(members, func(m client.Member) bool { return m.ID == id }) {
			return err
		}
		return cl.Operator.RemoveMember(ctx, id)
	})
}

// others returns the running nodes other than n.
func (c *Cluster) others(n *Node) (running []*Node) {
	for _, other := range c.Nodes {
		if other != n && other.PID() != 0 {
			running = append(running, other)
		}
	}
	return running
}

// throughOthers tries do through each other node until it succeeds.
func (c *Cluster) throughOthers(ctx context.Context, n *Node, what string, do func(*client.Client) error) error {
	err := testwait.Poll(ctx, func(context.Context) error {
		last := errors.New("no other node runs")
		for _, other := range c.others(n) {
			if last = other.try(do); last == nil {
				break
			}
		}
		return last
	})
	if err != nil {
		return fmt.Errorf("%s for %s: %w", what, n.Name, err)
	}
	return nil
}

// Start starts the node's process on what its data directory holds.
func (n *Node) Start() error { return n.start(nil, nil) }

func (n *Node) start(args, env []string) error {
	log, err := os.OpenFile(n.LogFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("opening the log of %s: %w", n.Name, err)
	}
	args = append([]string{"server", "--data-dir", n.DataDir, "--node-name", n.Name,
		"--api-address", n.API, "--peer-address", n.Peer, "--gossip-address", n.Gossip, "--http-address", n.HTTP,
		"--raft-promote-after", "100ms"}, append(n.cluster.opts.Args, args...)...)
	if f := n.cluster.opts.NodeArgs; f != nil {
		args = append(args, f(n)...)
	}
	args = append(args, n.Args...)
	cmd := exec.Command(cmp.Or(n.Binary, n.cluster.opts.Binary), args...)
	cmd.Env = append(os.Environ(), env...)
	if f := n.cluster.opts.Env; f != nil {
		cmd.Env = append(cmd.Env, f(n.index)...)
	}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	spawn := cmd.Start
	if f := n.cluster.opts.Spawn; f != nil {
		spawn = func() error { return f(n.index, cmd) }
	}
	if err := spawn(); err != nil {
		return errors.Join(fmt.Errorf("starting %s: %w", n.Name, err), log.Close())
	}
	exited := make(chan struct{})
	n.mu.Lock()
	n.process, n.exited = cmd, exited
	n.mu.Unlock()
	go func() {
		// The log has the exit reason, and a killed process always returns an error.
		_ = cmd.Wait()
		_ = log.Close()
		close(exited)
	}()
	return nil
}

// PID is the node's process id, 0 while it is down.
func (n *Node) PID() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process == nil {
		return 0
	}
	return n.process.Process.Pid
}

// Kill sends SIGKILL and waits for the process to exit.
func (n *Node) Kill() error { return n.end(syscall.SIGKILL) }

// Terminate sends SIGTERM and waits for the process to exit.
func (n *Node) Terminate() error { return n.end(syscall.SIGTERM) }

// Signal sends a signal to the process and does not wait.
func (n *Node) Signal(s syscall.Signal) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process == nil {
		return fmt.Errorf("%s is down", n.Name)
	}
	return n.process.Process.Signal(s)
}

func (n *Node) end(s syscall.Signal) error {
	n.mu.Lock()
	p, exited := n.process, n.exited
	n.process = nil
	n.mu.Unlock()
	if p == nil {
		return nil
	}
	if err := p.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("ending %s: %w", n.Name, err)
	}
	<-exited
	return nil
}

// Exited is closed when the node's process has ended, for whatever reason.
func (n *Node) Exited() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.exited
}

// Client returns a client of this node only. The caller closes it.
func (n *Node) Client() (*client.Client, error) { return n.cluster.client([]string{n.API}, n) }

// Client returns a client of all nodes. The caller closes it.
func (c *Cluster) Client() (*client.Client, error) { return c.client(c.Addresses(), c.Nodes[0]) }

// Addresses are the API addresses of all nodes.
func (c *Cluster) Addresses() []string {
	var all []string
	for _, n := range c.Nodes {
		all = append(all, n.API)
	}
	return all
}

// CAFile returns the CA file that the cluster's clients trust.
func (c *Cluster) CAFile() string { return c.caFile(c.Nodes[0]) }

// caFile returns the CA file for a node's clients. An uninitialized node has its own CA.
func (c *Cluster) caFile(n *Node) string {
	if c.ca != "" {
		return c.ca
	}
	return filepath.Join(n.DataDir, "ca.pem")
}

// Dialer is how clients reach the nodes; nil: by TCP.
func (c *Cluster) Dialer() func(ctx context.Context, address string) (net.Conn, error) {
	return c.opts.Dial
}

func (c *Cluster) client(addresses []string, n *Node) (*client.Client, error) {
	return n.ClientWith(client.Config{Addresses: addresses, Token: c.RootToken, AttemptTimeout: 3 * time.Second})
}

// ClientWith returns a client with these settings and the node's CA. Without addresses, it uses only this node.
func (n *Node) ClientWith(cfg client.Config) (*client.Client, error) {
	if cfg.Addresses == nil {
		cfg.Addresses = []string{n.API}
	}
	cfg.Dial, cfg.Clock = n.cluster.opts.Dial, n.cluster.opts.Clock
	if cfg.Clock == nil {
		cfg.CAFile = n.cluster.caFile(n)
		return client.New(cfg)
	}
	trusted, err := os.ReadFile(n.cluster.caFile(n))
	if err != nil {
		return nil, err
	}
	cfg.TLS = &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: certfile.Authorities(trusted), Time: cfg.Clock.Now}
	return client.New(cfg)
}

// with retries steps against the node until all succeed or ctx is done. The client trusts the node's certificate at the time of
// the attempt.
func (n *Node) with(ctx context.Context, what string, do func(*client.Client) error, then ...func(context.Context) error) error {
	err := testwait.Poll(ctx, func(context.Context) error {
		err := n.try(do)
		if err == nil {
			return nil
		}
		select {
		case <-n.Exited():
			return testwait.Permanent(fmt.Errorf("its process has ended: %w", err))
		default:
			return err
		}
	})
	if err != nil {
		return fmt.Errorf("%s %s: %w%s", what, n.Name, err, n.logTail())
	}
	for _, f := range then {
		if err := f(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) try(do func(*client.Client) error) (err error) {
	c, err := n.ClientWith(client.Config{Token: n.cluster.RootToken, AttemptTimeout: 3 * time.Second, RetryFor: -1})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	return do(c)
}

// logTail returns the end of the node's log, for error messages.
func (n *Node) logTail() string {
	raw, err := os.ReadFile(n.LogFile)
	if err != nil || len(raw) == 0 {
		return ""
	}
	if len(raw) > 2000 {
		raw = raw[len(raw)-2000:]
	}
	return "\n--- end of the log of " + n.Name + " ---\n" + string(raw)
}

// errNotYet asks for another attempt.
var errNotYet = errors.New("not yet")

// Unseal submits key shares until the node is unsealed, and retries while it is not ready.
func (n *Node) Unseal(ctx context.Context) error {
	return n.with(ctx, "unsealing", func(c *client.Client) error {
		s, err := c.Status(ctx)
		if err != nil {
			return err
		}
		if !s.Initialized {
			return errNotYet
		}
		if !s.Sealed {
			return nil
		}
		for _, share := range n.cluster.Shares[:n.cluster.opts.Threshold] {
			done, err := c.Operator.Unseal(ctx, share)
			if e := client.AsError(err); e != nil && e.Reason == client.ReasonShareRepeated {
				continue
			}
			if err != nil {
				return err
			}
			if !done.Sealed {
				return nil
			}
		}
		return errNotYet
	})
}

// AwaitVoters returns when want members are alive, unsealed voters.
func (c *Cluster) AwaitVoters(ctx context.Context, want int) error {
	return c.Nodes[0].with(ctx, "gathering voters at", func(cl *client.Client) error {
		members, _, err := cl.Operator.Members(ctx)
		if err != nil {
			return err
		}
		ready := 0
		for _, m := range members {
			if m.Voter && m.Alive && !m.Sealed {
				ready++
			}
		}
		if ready < want {
			return fmt.Errorf("%w: %d of %d vote unsealed", errNotYet, ready, want)
		}
		return nil
	})
}

// Leader returns the leader, as soon as a node knows one.
func (c *Cluster) Leader(ctx context.Context) (leader *Node, err error) {
	err = testwait.Poll(ctx, func(ctx context.Context) error {
		last := errors.New("no node leads")
		for _, n := range c.Nodes {
			if n.PID() == 0 {
				continue
			}
			var role string
			err := n.try(func(cl *client.Client) error {
				s, err := cl.Status(ctx)
				role = s.Role
				return err
			})
			if err != nil {
				last = err
			} else if role == "leader" {
				leader = n
				return nil
			}
		}
		return last
	})
	if err != nil {
		return nil, fmt.Errorf("finding the leader: %w", err)
	}
	return leader, nil
}

// Stop kills every process that still runs.
func (c *Cluster) Stop() error {
	var errs []error
	for _, n := range c.Nodes {
		errs = append(errs, n.Kill())
	}
	return errors.Join(errs...)
}
