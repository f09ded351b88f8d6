package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/client"
)

// defaultAddress is where a node on this machine listens.
const defaultAddress = "127.0.0.1:" + client.DefaultPort

// retryFor is a person's patience with a cluster that is not there; programs
// have more.
const retryFor = 3 * time.Second

// An invocation is what the global flags say, and the outside world.
type invocation struct {
	streams
	addresses   []string
	caCert      string
	nodeID      string
	tokenFile   string
	reason      string
	format      string
	timeout     time.Duration
	consistency string
	mount       string // of the kv commands
	ownLogin    ownLogin
	lost        string // what to do if the answer cannot be written; "": nothing special
}

func (inv *invocation) addGlobalFlags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringSliceVar(&inv.addresses, "address", nil, "gRPC `HOST:PORT` of nodes, repeated or separated by commas; operator init, unseal, seal and status use only the first (env CONCLAVE_ADDR; default "+defaultAddress+")")
	f.StringVar(&inv.caCert, "cacert", "", "PEM `FILE` with the certificate authority of the cluster: ca.pem in a node's data directory (env CONCLAVE_CACERT)")
	f.StringVar(&inv.nodeID, "node-id", "", "accept only the node with this `ID`, whatever its address; needed for a node that has moved, whose certificate has the old address until it is unsealed")
	f.StringVar(&inv.tokenFile, "token-file", "", "`FILE` with the token (env CONCLAVE_TOKEN: the token itself; default: the one that 'conclave login' stored)")
	f.StringVar(&inv.reason, "reason", "", "reason for the access: `TEXT` is recorded in the audit log, and a policy can require it (env CONCLAVE_REASON)")
	f.StringVar(&inv.format, "format", formatTable, "output as `FORMAT` table, json or yaml")
	f.DurationVar(&inv.timeout, "timeout", 15*time.Second, "longest `DURATION` of the whole command")
	f.StringVar(&inv.consistency, "consistency", "linearizable", "how fresh reads must be: `LEVEL` is linearizable, bounded=5s, index=N or local")
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error { return inv.check(cmd) }
	complete(root, "format", formatTable, formatJSON, formatYAML)
	complete(root, "consistency", "linearizable", "bounded=", "index=", "local")
}

// complete offers fixed values for a flag in the shell. It panics when the
// flag does not exist, which the first test run shows.
func complete(cmd *cobra.Command, flag string, values ...string) {
	completeWith(cmd, flag, func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		return values, cobra.ShellCompDirectiveNoFileComp
	})
}

// completeWith offers what a function finds, in the same way.
func completeWith(cmd *cobra.Command, flag string, offer cobra.CompletionFunc) {
	if err := cmd.RegisterFlagCompletionFunc(flag, offer); err != nil {
		panic(fmt.Sprintf("completion of --%s: %v", flag, err))
	}
}

// check refuses global flags with values that mean nothing.
func (inv *invocation) check(cmd *cobra.Command) error {
	inv.ownLogin.allowed = cmd.Flags().Lookup("login") != nil
	switch inv.format {
	case formatTable, formatJSON, formatYAML:
	default:
		use := "Use table, json or yaml."
		switch {
		case cmd.Flags().Lookup("as") != nil:
			use += " The format of the file is named with --as."
		case groupOf(cmd) == "kv":
			use += " 'conclave export PATH' writes a .env file."
		}
		return usageError(use, "unknown --format %q", inv.format)
	}
	if inv.timeout <= 0 {
		return usageError("Use a duration such as 15s.", "--timeout %v is not positive", inv.timeout)
	}
	_, err := parseConsistency(inv.consistency)
	return err
}

func parseConsistency(s string) (client.Consistency, error) {
	const allowed = "Use linearizable, bounded=DURATION (bounded=5s), index=N or local."
	level, value, _ := strings.Cut(s, "=")
	switch level {
	case "linearizable", "local":
		if value == "" && !strings.Contains(s, "=") {
			if level == "local" {
				return client.Local(), nil
			}
			return client.Linearizable(), nil
		}
	case "bounded":
		if age, err := time.ParseDuration(value); err == nil && age > 0 {
			return client.Bounded(age), nil
		}
	case "index":
		if index, err := strconv.ParseUint(value, 10, 64); err == nil {
			return client.AtLeast(index), nil
		}
	}
	return client.Consistency{}, usageError(allowed, "unknown --consistency %q", s)
}

// nodes returns the addresses by flag, environment and default, in this order.
func (inv *invocation) nodes() []string {
	if len(inv.addresses) > 0 {
		return inv.addresses
	}
	if text, ok := inv.env("CONCLAVE_ADDR"); ok && text != "" {
		return strings.Split(text, ",")
	}
	return []string{defaultAddress}
}

// why is the reason by flag and environment, in this order.
func (inv *invocation) why() string {
	if inv.reason != "" {
		return inv.reason
	}
	text, _ := inv.env("CONCLAVE_REASON")
	return text
}

// connect makes a client for the whole cluster.
func (inv *invocation) connect() (*client.Client, error) {
	login, err := inv.logsIn()
	if err != nil {
		return nil, err
	}
	if login == nil {
		return inv.connectTo(inv.nodes())
	}
	return inv.connectBy(inv.nodes(), func(cfg *client.Config) { cfg.Login = *login })
}

// connectAs makes a client for the whole cluster that sends the given token, and
// not the user's.
func (inv *invocation) connectAs(token client.Token) func() (*client.Client, error) {
	return func() (*client.Client, error) { return inv.connectWith(inv.nodes(), token) }
}

// connectToFirst makes a client for the first address alone, for what concerns
// one node.
func (inv *invocation) connectToFirst() (*client.Client, error) {
	return inv.connectTo(inv.nodes()[:1])
}

func (inv *invocation) connectTo(addresses []string) (*client.Client, error) {
	token, err := inv.token()
	if err != nil {
		return nil, err
	}
	return inv.connectWith(addresses, token)
}

func (inv *invocation) connectWith(addresses []string, token client.Token) (*client.Client, error) {
	return inv.connectBy(addresses, func(cfg *client.Config) { cfg.Token = token })
}

// connectBy makes a client. identify says by which token or login.
func (inv *invocation) connectBy(addresses []string, identify func(*client.Config)) (*client.Client, error) {
	level, err := parseConsistency(inv.consistency)
	if err != nil {
		return nil, err
	}
	ca := inv.caCert
	if fromEnv, ok := inv.env("CONCLAVE_CACERT"); ca == "" && ok {
		ca = fromEnv
	}
	cfg := client.Config{
		Addresses: addresses, CAFile: ca, NodeID: inv.nodeID, Reason: inv.why(), Consistency: level,
		Timeout: inv.timeout, RetryFor: retryFor, Logger: inv.complaints(),
	}
	identify(&cfg)
	c, err := client.New(cfg)
	if err != nil {
		return nil, &failure{exitUsage, err, "Check --address, --cacert, --token-file and --reason (CONCLAVE_ADDR, CONCLAVE_CACERT, CONCLAVE_TOKEN and CONCLAVE_REASON)."}
	}
	c.Secrets = c.Secrets.At(inv.mount)
	return c, nil
}

// A task is what a command does with a client.
type task func(ctx context.Context, c *client.Client) error

// withCluster runs a task with a client for the cluster; withNode with one for
// the first address. Both stop at Ctrl-C.
func (inv *invocation) withCluster(do task) error { return inv.with(inv.connect, do) }
func (inv *invocation) withNode(do task) error    { return inv.with(inv.connectToFirst, do) }

func (inv *invocation) with(connect func() (*client.Client, error), do task) (err error) {
	c, err := connect()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err = do(ctx, c); errors.Is(err, client.ErrDenied) && inv.tokenSource() == "" {
		if text, _ := inv.env("CONCLAVE_TOKEN"); text != "" {
			tell(inv.err, "", "You are logged in, so CONCLAVE_TOKEN is not used: 'conclave logout' ends that.")
		}
	}
	return err
}
