// Package devcluster runs a cluster of child processes on this machine, for "conclave dev". Start reading at Run.
package devcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/command/sample"
)

// startTimeout limits the startup of a development cluster. That takes a second or two, but longer on a loaded machine.
const startTimeout = 60 * time.Second

// A Request holds the flags of "conclave dev".
type Request struct {
	Nodes    int
	Port     int
	Dir      string
	Verbose  bool
	Demo     bool     // show a failover, and stop
	Sample   bool     // load the sample organisation into a new cluster
	Command  []string // empty: run until a signal
	NodesSet bool     // whether the flag was given
	PortSet  bool
}

// check rejects conflicting flags, and applies the defaults of --demo.
func (r *Request) check() error {
	switch r.Nodes {
	case 1, 3, 5:
	default:
		return exit.UsageError("An odd number of nodes tolerates the most failures for its size.", "--nodes %d is not 1, 3 or 5", r.Nodes)
	}
	switch {
	case r.Demo && r.Nodes == 1:
		return exit.UsageError("Leave out --nodes.", "--demo needs 3 or 5 nodes, because it kills one")
	case r.Demo && r.Sample:
		return exit.UsageError("Use only one of them.", "--demo and --sample are mutually exclusive")
	case r.Demo && (r.Dir != "" || len(r.Command) > 0):
		return exit.UsageError("Run 'conclave dev --demo' alone.", "--demo takes no --dir and no command")
	case r.Demo && !r.PortSet:
		r.Port = 0 // use free ports; no outside client connects
	}
	return nil
}

// stopSignals returns the signals that stop a cluster. Under nohup it leaves out SIGHUP, so that the cluster and the user's
// command outlive the terminal.
func stopSignals() []os.Signal {
	if signal.Ignored(syscall.SIGHUP) {
		return []os.Signal{os.Interrupt, syscall.SIGTERM}
	}
	return []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP}
}

// Run runs a cluster until a signal arrives, the user's command exits, or a node cannot be restarted.
func Run(inv *cli.Invocation, r Request) (err error) {
	if err := r.check(); err != nil {
		return err
	}
	home, err := openDevHome(r)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, home.close()) }()

	stopRequested, stop := signal.NotifyContext(context.Background(), stopSignals()...)
	defer stop()
	cluster, err := newDevCluster(inv, r, home)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.stop()) }()

	starting, cancel := context.WithTimeout(stopRequested, startTimeout)
	defer cancel()
	if err := cluster.start(starting); err != nil {
		if stopRequested.Err() != nil {
			return exit.With(128 + int(syscall.SIGINT)) // interrupted by the user, which is not an error
		}
		return err
	}
	if r.Demo {
		return cluster.demo(starting)
	}
	stopPage, err := cluster.serveUI()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stopPage()) }()
	if r.Sample {
		if err := cluster.loadSample(stopRequested); err != nil {
			return err
		}
	}
	if len(r.Command) > 0 {
		stop() // the command handles signals from here on
		return cluster.runCommand(r.Command)
	}
	if err := cluster.announce(stopRequested); err != nil {
		return err
	}
	return cluster.supervise(stopRequested)
}

// announce prints the nodes' addresses and some commands to try.
func (d *devCluster) announce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	link, err := d.signInLink(ctx)
	if err != nil {
		return err
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Conclave: a development cluster of %s. Never keep real secrets in it.\n\n", show.Count(len(d.nodes), "node"))
	for _, n := range d.nodes {
		fmt.Fprintf(&b, "  %s   gRPC %s   log %s\n", n.name, n.ports.api(), n.logPath)
	}
	fmt.Fprintf(&b, "\nRoot token:  %s\n", d.home.state.RootToken)
	for i, share := range d.home.state.Shares {
		fmt.Fprintf(&b, "Share %d:     %s\n", i+1, share)
	}
	fmt.Fprintf(&b, "Any %d of the key shares unseal a node.\n", d.home.state.Threshold)
	program := programName()
	fmt.Fprintf(&b, "\nOpen the web UI. This link signs you in once; '%s ui' creates another:\n\n  %s\n", program, link)
	if d.samplePassword != "" {
		fmt.Fprintf(&b, "\nOr sign in at %s/ui as %s.\nTheir password: %s\n", d.uiAddress, sample.Logins, d.samplePassword)
	}
	fmt.Fprintf(&b, "\nTry in another terminal:\n\n")
	for _, v := range d.environment() {
		fmt.Fprintf(&b, "  export %s\n", v)
	}
	fmt.Fprintf(&b, "\n  %s kv put app/db user=app password=s3cret\n  %s kv get app/db\n  %s operator members\n\n", program, program, program)
	if d.home.temporary {
		b.WriteString("Ctrl-C stops it and removes everything.\n")
	} else {
		fmt.Fprintf(&b, "Ctrl-C stops it; 'conclave dev --dir %s' starts it again.\n", d.home.dir)
	}
	if _, err := fmt.Fprint(d.inv.Out, b.String()); err != nil {
		return fmt.Errorf("writing the addresses: %w", err)
	}
	return nil
}

// programName returns how the user invokes this binary: by name, or with "go run".
func programName() string {
	self, err := os.Executable()
	if err == nil && strings.Contains(self, string(filepath.Separator)+"go-build") {
		return "go run ./cmd/conclave"
	}
	return "conclave"
}
