package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// consumerGuarantee is how long a change may take to reach an application.
const consumerGuarantee = 10 * time.Second

// whileChanging changes a secret every second until run returns, and adds how long the changes took to reach the SDK's handles.
// There is one handle for each node.
func whileChanging(ctx context.Context, cluster *testprocess.Cluster, r *report, run func() error) (err error) {
	clients, err := connect(cluster, len(cluster.Nodes))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, clients.close()) }() // it also closes the handles
	if err := put(ctx, clients[0], 0); err != nil {
		return err
	}
	c := consumers{writer: clients[0]}
	for _, sdk := range clients {
		h, err := sdk.Secrets.Open(ctx, path(0))
		if err != nil {
			return err
		}
		c.handles = append(c.handles, h)
	}
	stop, stopped := make(chan struct{}), make(chan error)
	go func() { stopped <- c.changeUntil(ctx, stop) }()
	err = run()
	close(stop)
	if err := errors.Join(err, <-stopped); err != nil {
		return err
	}
	slices.Sort(c.delays.each)
	r.add("  a change reaches every consumer, at worst", c.delays.percentile(1).Seconds(), "s",
		fmt.Sprintf("from the start of the write; %d changes, %s", len(c.delays.each), c.delays.detail())).atMost(consumerGuarantee.Seconds())
	return nil
}

// consumers hold one secret, which writer changes.
type consumers struct {
	writer  *client.Client
	handles []*client.Handle[client.Secret]
	delays  outcome
}

func (c *consumers) changeUntil(ctx context.Context, stop <-chan struct{}) error {
	next := time.NewTicker(time.Second)
	defer next.Stop()
	for {
		if err := c.change(ctx); err != nil {
			return fmt.Errorf("changing the consumers' secret: %w", err)
		}
		select {
		case <-next.C:
		case <-stop:
			return nil
		}
	}
}

// change writes a version, and waits until every handle has it.
func (c *consumers) change(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	began := time.Now()
	written, err := c.writer.Secrets.Put(ctx, path(0), client.Data{"value": client.Text(began.String())}, client.PutOptions{})
	if err != nil {
		return err
	}
	for _, h := range c.handles {
		for changed := h.Changed(); h.Value().Version.Number < written.Version.Number; changed = h.Changed() {
			select {
			case <-changed:
			case <-ctx.Done():
				return errors.Join(fmt.Errorf("version %d has not arrived: %w", written.Version.Number, ctx.Err()), h.Err())
			}
		}
	}
	c.delays.each = append(c.delays.each, time.Since(began))
	return nil
}
