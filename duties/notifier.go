package duties

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/internal/jobs"
	"github.com/conclave-secrets/conclave/internal/panics"
	"github.com/conclave-secrets/conclave/notify"
	"github.com/conclave-secrets/conclave/seal"
)

// A Courier is the notifier that sends alerts through their channels. It records a message only after delivery, so the next
// leader may send it again but never drops it. Each channel has its own goroutine, so one that hangs blocks no other.
type Courier struct {
	d       *Duties
	busy    sync.Map // names of channels
	sending sync.WaitGroup
}

// Courier returns a notifier for one leader term.
func (d *Duties) Courier() *Courier { return &Courier{d: d} }

// Run calls Dispatch at the interval pace until ctx ends.
func (c *Courier) Run(ctx context.Context, pace time.Duration) {
	defer c.Wait()
	c.d.runner().RunOne(ctx, jobs.Notifications.At(pace), c.step)
}

// Dispatch starts sending what is due on each idle channel, without waiting for it. A restored copy sends nothing.
func (c *Courier) Dispatch(ctx context.Context) error {
	runs, err := jobs.Runs(ctx, c.d.cluster, jobs.Notifications)
	if runs {
		_, err = c.step(ctx)
	}
	if errors.Is(err, jobs.ErrItems) {
		return nil
	}
	return err
}

func (c *Courier) step(ctx context.Context) (time.Duration, error) {
	var all []*alerts.Channel
	err := c.d.cluster.Look(ctx, func(t *upkeep.Tx) (err error) {
		all, err = alerts.Channels(t.Tx)
		return err
	})
	for _, channel := range all {
		if channel.Failures > 0 {
			err = cmp.Or(err, jobs.ErrItems)
		}
		if _, busy := c.busy.LoadOrStore(channel.Name, true); busy {
			continue
		}
		c.sending.Go(func() {
			defer c.busy.Delete(channel.Name)
			err := panics.Catch(func() error {
				if err := c.deliver(ctx, channel.Name); err != nil || !channel.Approvals {
					return err
				}
				return c.announce(ctx, channel.Name)
			})
			if err != nil && ctx.Err() == nil && !errors.Is(err, seal.ErrSealed) {
				c.d.logger.Warn("an alert channel has failed; see 'conclave alert channel list'", "channel", channel.Name, "error", err)
			}
		})
	}
	return 0, err
}

// Wait blocks until no channel is sending.
func (c *Courier) Wait() { c.sending.Wait() }

func (c *Courier) deliver(ctx context.Context, name string) error {
	var (
		channel *alerts.Channel
		load    *alerts.Load
		sent    time.Time // webhook receivers compare it with their clocks
	)
	err := c.d.cluster.Look(ctx, func(t *upkeep.Tx) (err error) {
		if channel, err = alerts.ChannelNamed(t.Tx, name); err != nil || channel == nil {
			return err
		}
		load, err = channel.Due(t.Tx, c.d.now())
		sent = t.WallTime(c.d.now)
		return err
	})
	if err != nil || load == nil {
		return err
	}
	var failure error
	if len(load.Alerts) > 0 {
		failure = notify.Send(ctx, channel.Target, notify.Message{Channel: name, Time: sent.UTC(), Alerts: load.Alerts})
	}
	return c.record(ctx, name, failure, func(_ *upkeep.Tx, channel *alerts.Channel) error {
		channel.Delivered(load, c.d.now())
		return nil
	})
}

// announce sends the next approval request or decision. Someone is waiting for it, so quiet hours do not apply.
func (c *Courier) announce(ctx context.Context, name string) error {
	var (
		channel *alerts.Channel
		notice  *approvals.Notice
		sent    time.Time
	)
	err := c.d.cluster.Look(ctx, func(t *upkeep.Tx) (err error) {
		if channel, err = alerts.ChannelNamed(t.Tx, name); err != nil || channel == nil || c.d.now().Before(channel.Retry) {
			return err
		}
		notice, err = approvals.NextNotice(t.Tx, channel.Announced)
		sent = t.WallTime(c.d.now)
		return err
	})
	if err != nil || notice == nil {
		return err
	}
	failure := notify.Send(ctx, channel.Target, notify.Message{Channel: name, Time: sent.UTC(), Approvals: []approvals.Notice{*notice}})
	return c.record(ctx, name, failure, func(t *upkeep.Tx, channel *alerts.Channel) (err error) {
		channel.Succeeded()
		channel.Announced, err = approvals.MarkAnnounced(t.Tx, channel.Announced, notice)
		return err
	})
}

// record stores the outcome of a delivery.
func (c *Courier) record(ctx context.Context, name string, failure error, delivered func(*upkeep.Tx, *alerts.Channel) error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return errors.Join(failure, c.d.cluster.Commit(ctx, func(t *upkeep.Tx) error {
		channel, err := alerts.ChannelNamed(t.Tx, name)
		if err != nil || channel == nil {
			return err
		}
		if failure == nil || errors.Is(failure, notify.ErrPartly) {
			if err := delivered(t, channel); err != nil {
				return err
			}
		}
		if failure != nil {
			channel.Failed(failure.Error(), c.d.now())
		}
		return channel.Put(t.Tx)
	}))
}
