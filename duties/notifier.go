package duties

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/runtime/panics"
	"github.com/conclave-secrets/conclave/notify"
	"github.com/conclave-secrets/conclave/seal"
)

// A Courier is the notifier that sends alerts through their channels. It records each request after its delivery, and before the
// next one. So the next leader may repeat the last request, but drops nothing. Each channel has its own goroutine, so one that hangs
// blocks no other.
type Courier struct {
	d       *Duties
	busy    sync.Map // names of channels
	senders sync.Map // a *notify.Sender for each name of a channel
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
	for name := range c.senders.Range {
		if !slices.ContainsFunc(all, func(channel *alerts.Channel) bool { return channel.Name == name }) {
			c.senders.Delete(name)
		}
	}
	for _, channel := range all {
		if channel.Failures > 0 {
			err = cmp.Or(err, jobs.ErrItems)
		}
		if _, busy := c.busy.LoadOrStore(channel.Name, true); busy {
			continue
		}
		c.sending.Go(func() {
			defer c.busy.Delete(channel.Name)
			err := panics.Catch(func() error { return c.drain(ctx, channel) })
			if err != nil && ctx.Err() == nil && !errors.Is(err, seal.ErrSealed) {
				c.d.logger.Warn("an alert channel has failed; see 'conclave alert channel list'", "channel", channel.Name, "error", err)
			}
		})
	}
	return 0, err
}

// Wait blocks until no channel is sending.
func (c *Courier) Wait() { c.sending.Wait() }

// drain sends what is due. It decides anew before each request, so that a critical alert or an approval request overtakes a backlog.
func (c *Courier) drain(ctx context.Context, channel *alerts.Channel) (err error) {
	for more := true; more && err == nil; {
		if more, err = c.deliver(ctx, channel.Name); err == nil && channel.Approvals {
			err = c.announce(ctx, channel.Name)
		}
	}
	return err
}

// sendTimeout is generous, because a receiver that responds too late gets the same message again.
const sendTimeout = time.Minute

func (c *Courier) send(ctx context.Context, to alerts.Target, m notify.Message) error {
	sender, _ := c.senders.LoadOrStore(m.Channel, &notify.Sender{Timeout: sendTimeout})
	return sender.(*notify.Sender).Send(ctx, to, m)
}

// deliver sends one request with alerts, and reports whether another should follow at once.
func (c *Courier) deliver(ctx context.Context, name string) (more bool, _ error) {
	var (
		channel *alerts.Channel
		load    *alerts.Load
		sent    time.Time // webhook receivers compare it with their clocks
	)
	err := c.d.cluster.Look(ctx, func(t *upkeep.Tx) (err error) {
		if channel, err = alerts.ChannelNamed(t.Tx, name); err != nil || channel == nil {
			return err
		}
		load, err = channel.DueAtMost(t.Tx, c.d.now(), notify.Capacity(channel.Target))
		sent = t.WallTime(c.d.now)
		return err
	})
	if err != nil || load == nil {
		return false, err
	}
	var failure error
	if len(load.Alerts) > 0 {
		failure = c.send(ctx, channel.Target, notify.Message{Channel: name, Time: sent.UTC(), Alerts: load.Alerts})
	}
	return load.More, c.record(ctx, name, failure, func(_ *upkeep.Tx, channel *alerts.Channel) error {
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
	failure := c.send(ctx, channel.Target, notify.Message{Channel: name, Time: sent.UTC(), Approvals: []approvals.Notice{*notice}})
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
		if pause := notify.RetryAfter(failure); pause > 0 {
			channel.Throttled(failure.Error(), c.d.now(), pause)
		} else if failure != nil {
			channel.Failed(failure.Error(), c.d.now())
		}
		return channel.Put(t.Tx)
	}))
}
