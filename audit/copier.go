package audit

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// copier writes to one sink in its own goroutine, so that a hung sink blocks no other.
type copier struct {
	sinkStats
	cfg   Sink
	queue chan *delivery
	done  chan struct{} // closed when the goroutine has ended
	busy  atomic.Int64  // when the current write began, in Unix nanoseconds; 0 if idle
}

// delivery is a group of records queued for one sink.
type delivery struct {
	lines   []byte // shared by all sinks, read only
	records int
	result  chan error  // nil if no caller waits
	settled atomic.Bool // whichever goroutine sets it first decides whether the group met its deadline
}

// queueGroups is how many groups may wait for a sink. Sink.Buffer limits their bytes.
const queueGroups = 1024

func startCopier(cfg Sink, now func() time.Time, notify func(Event)) *copier {
	if cfg.Deadline <= 0 {
		cfg.Deadline = 2 * time.Second
	}
	if cfg.Buffer <= 0 {
		cfg.Buffer = 8 << 20
	}
	c := &copier{
		now: now, notify: notify, name: cfg.Name, strict: cfg.Strictness,
		cfg: cfg, queue: make(chan *delivery, queueGroups), done: make(chan struct{}),
	}
	go c.run()
	return c
}

func (c *copier) run() {
	defer close(c.done)
	for d := range c.queue {
		c.deliver(d)
	}
	if err := c.cfg.Writer.Close(); err != nil {
		c.notify(Event{Kind: EventFailed, Sink: c.name, Err: fmt.Errorf("closing: %w", err)})
	}
}

func (c *copier) deliver(d *delivery) {
	c.busy.Store(c.now().UnixNano())
	ctx, cancel := context.WithTimeout(context.Background(), c.cfg.Deadline)
	err := c.cfg.Writer.Write(ctx, d.lines)
	cancel()
	c.busy.Store(0)
	c.waiting.Add(-int64(len(d.lines)))
	if err != nil {
		c.failed(d.records, err)
	} else {
		c.delivered(d.records, len(d.lines))
	}
	switch {
	case d.result == nil:
	case d.settled.CompareAndSwap(false, true):
		d.result <- err
	default:
		c.hung.Store(false) // await timed out; the sink responds again
	}
}

// offer queues lines without waiting. For a required sink, await returns the result.
func (c *copier) offer(lines []byte, records int) *delivery {
	d := &delivery{lines: lines, records: records}
	refused := c.waiting.Load() > int64(c.cfg.Buffer)
	if c.strict == Required {
		d.result = make(chan error, 1)
		refused = c.hung.Load()
	}
	if !refused {
		c.waiting.Add(int64(len(lines)))
		select {
		case c.queue <- d:
			return d
		default:
			c.waiting.Add(-int64(len(lines)))
		}
	}
	c.drop(records)
	if d.result != nil {
		d.settled.Store(true)
		d.result <- ErrHung
	}
	return d
}

// await returns when a required sink has responded, or its deadline, counted from began, has passed.
func (c *copier) await(d *delivery, began time.Time) error {
	late := time.NewTimer(c.cfg.Deadline - time.Since(began))
	defer late.Stop()
	select {
	case err := <-d.result:
		return err
	case <-late.C:
	}
	// Set hung before settled. When the goroutine finds settled set, it clears hung, and that must happen after
	// this store.
	c.hung.Store(true)
	if !d.settled.CompareAndSwap(false, true) {
		c.hung.Store(false)
		return <-d.result
	}
	c.late(ErrHung)
	return ErrHung
}

func (c *copier) status() Status {
	s := c.sinkStats.status()
	began := c.busy.Load()
	if began != 0 && c.now().Sub(time.Unix(0, began)) > c.cfg.Deadline {
		s.State = StateHung
	}
	return s
}

// ended waits until the closed queue is drained, or until the deadline, counted from began, has passed. Then it abandons the
// sink.
func (c *copier) ended(began time.Time) error {
	late := time.NewTimer(c.cfg.Deadline - time.Since(began))
	defer late.Stop()
	select {
	case <-c.done:
		return nil
	case <-late.C:
		return &SinkError{Sink: c.name, Err: ErrHung}
	}
}
