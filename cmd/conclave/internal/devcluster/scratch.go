package devcluster

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/client"
)

// Scratch calls use with a root client of a new node, and then removes the node. Its key shares are never written, so nobody can
// decrypt files that a crash leaves behind.
func Scratch(ctx context.Context, inv *cli.Invocation, use func(*client.Client) error) (err error) {
	home, err := openTemporaryHome()
	if err != nil {
		return err
	}
	home.scratch = true
	defer func() { err = errors.Join(err, home.close()) }()
	cluster, err := newDevCluster(inv, Request{Nodes: 1}, home)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.stop()) }()
	starting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := cluster.start(starting); err != nil {
		return err
	}
	node := cluster.nodes[0]
	c, err := client.New(client.Config{Addresses: []string{node.ports.api()}, CAFile: node.caFile(), Token: client.NewToken(home.state.RootToken)})
	if err != nil {
		return err
	}
	return errors.Join(use(c), c.Close())
}
