package devcluster

import (
	"context"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/command/sample"
)

// loadSample loads the sample organisation, unless the cluster has data from an earlier run.
func (d *devCluster) loadSample(ctx context.Context) error {
	if d.home.known {
		show.Tell(d.inv.Err, "warning", "the sample is loaded only into a new cluster, and "+d.home.dir+" has one already")
		return nil
	}
	first := d.nodes[0]
	waiting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err := d.poll(waiting, first, "waiting for the feature level", func(ctx context.Context, c *client.Client) (bool, error) {
		status, err := c.Status(ctx)
		return err == nil && status.FeatureLevel == fsm.FeatureLevel, err
	})
	if err != nil {
		return err
	}
	config := client.Config{CAFile: first.caFile(), Token: client.NewToken(d.home.state.RootToken)}
	for _, n := range d.nodes {
		config.Addresses = append(config.Addresses, n.ports.api())
	}
	if d.samplePassword, err = sample.Load(ctx, config, "https://"+first.ports.http()); err != nil {
		return devFailure("loading the sample organisation", err, "")
	}
	return nil
}
