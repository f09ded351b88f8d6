// Package wan measures a cluster with a standby site: real processes in network namespaces, 80 ms apart. It injects no random
// faults, which jepsen/real does, and it judges no duration. Start reading at Measure.
package wan

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/jepsen/fabric"
)

// The hosts of the two sites, of a cluster without a standby for comparison, and of the clients, which are near all of them.
var (
	mainHosts  = []int{0, 1, 2}
	drHosts    = []int{3, 4, 5}
	plainHosts = []int{6, 7, 8}
)

const (
	clientHost = 9
	oneWay     = 40 * time.Millisecond
)

// ErrLost reports that a write is missing which had to survive.
var ErrLost = errors.New("acknowledged writes are missing")

// A rig is the two clusters and their network.
type rig struct {
	binary       string
	out          io.Writer
	fabric       *fabric.Fabric
	sites, plain *testprocess.Cluster
	clients      []*client.Client
}

// Measure runs binary below the empty directory dir, and prints each figure to out.
func Measure(ctx context.Context, binary, dir string, out io.Writer) (err error) {
	r := &rig{binary: binary, out: out}
	if r.fabric, err = fabric.New(fabric.Options{Hosts: clientHost + 1}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	r.impose(fabric.Effect{Delay: oneWay})
	if r.plain, err = r.start(ctx, filepath.Join(dir, "plain"), plainHosts[0]); err != nil {
		return err
	}
	if r.sites, err = r.start(ctx, filepath.Join(dir, "sites"), mainHosts[0]); err != nil {
		return err
	}
	for range drHosts {
		n, err := r.sites.AddNode()
		if err != nil {
			return err
		}
		n.Args = []string{"--site", "dr"}
		if err := r.sites.Join(ctx, n); err != nil {
			return err
		}
	}
	for _, step := range []func(context.Context) error{r.latency, r.lag, r.switches, r.promotion} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// start starts a cluster of three voters on the hosts from first on.
func (r *rig) start(ctx context.Context, dir string, first int) (*testprocess.Cluster, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	return testprocess.Start(ctx, testprocess.Options{Binary: r.binary, Dir: dir, Nodes: len(mainHosts),
		Host:  func(node int) string { return r.fabric.Hosts[first+node].Address.String() },
		Spawn: func(node int, cmd *exec.Cmd) error { return r.fabric.Hosts[first+node].Start(cmd) },
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return r.fabric.Hosts[clientHost].DialContext(ctx, "tcp", address)
		}})
}

func (r *rig) close() (err error) {
	for _, c := range r.clients {
		err = errors.Join(err, c.Close())
	}
	for _, c := range []*testprocess.Cluster{r.sites, r.plain} {
		if c != nil {
			err = errors.Join(err, c.Stop())
		}
	}
	return errors.Join(err, r.fabric.Close())
}

// impose applies an effect to the links between the sites.
func (r *rig) impose(e fabric.Effect) *fabric.Fault {
	return r.fabric.Impose(e, fabric.Between(mainHosts, drHosts)...)
}

// keep has a new client closed at the end.
func (r *rig) keep(c *client.Client, err error) (*client.Client, error) {
	if err == nil {
		r.clients = append(r.clients, c)
	}
	return c, err
}

// atLeader returns a client of a cluster's present leader.
func (r *rig) atLeader(ctx context.Context, c *testprocess.Cluster) (*client.Client, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, err
	}
	return r.keep(leader.Client())
}

// operate runs a command of the runbook on the clients' host, with the key shares as its input.
func (r *rig) operate(ctx context.Context, line string) error {
	addresses := r.sites.Addresses()
	names := strings.NewReplacer("MAIN", strings.Join(addresses[:len(mainHosts)], ","), "DR", strings.Join(addresses[len(mainHosts):], ","))
	cmd := exec.CommandContext(ctx, r.binary, strings.Fields(names.Replace(line))...)
	cmd.Env = []string{"HOME=" + filepath.Dir(r.sites.CAFile()), "CONCLAVE_CACERT=" + r.sites.CAFile(), "CONCLAVE_TOKEN=" + r.sites.RootToken.Reveal()}
	var shares, said strings.Builder
	for _, s := range r.sites.Shares[:2] {
		fmt.Fprintln(&shares, s.Reveal())
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(shares.String()), &said, &said
	err := r.fabric.Hosts[clientHost].Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("conclave %s: %w: %s", line, err, said.String())
	}
	return nil
}

var value = client.Data{"value": client.Text(strings.Repeat("v", 100))}

// quantile returns the q-quantile of all, which it sorts.
func quantile(all []time.Duration, q float64) time.Duration {
	slices.Sort(all)
	return all[min(len(all)-1, int(q*float64(len(all))))]
}
