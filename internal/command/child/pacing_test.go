package child

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// A timedRequest arrives some seconds after the start. A deadline is in seconds after the start too; 0: none.
type timedRequest struct {
	at, deadline int
	instead      syscall.Signal
}

// paced returns when each merged request is due, and what it does.
func paced(t *testing.T, p Pacing, share float64, requests []timedRequest) string {
	var events []string
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		start := time.Now()
		at := func(seconds int) time.Time { return start.Add(time.Duration(seconds) * time.Second) }
		in := make(chan Restart)
		started := 0
		go func() {
			for _, r := range requests {
				time.Sleep(time.Until(at(r.at)))
				request := Restart{Started: func() { started++ }, Instead: r.instead}
				if r.deadline != 0 {
					request.Deadline = at(r.deadline)
				}
				in <- request
			}
		}()
		p.Run(ctx, in, func() float64 { return share }, func(r Restart) {
			if r.Instead != 0 {
				events = append(events, fmt.Sprintf("%v: signal", time.Since(start)))
				return
			}
			started = 0
			r.Started()
			events = append(events, fmt.Sprintf("%v: restart for %d", time.Since(start), started))
		})
	})
	return strings.Join(events, ", ")
}

// Requests are merged, then spread, and never delayed beyond a deadline.
func TestPacing(t *testing.T) {
	wait := Pacing{MinWait: 5 * time.Second, MaxWait: 12 * time.Second}
	splay := Pacing{Splay: 40 * time.Second}
	both := Pacing{MinWait: wait.MinWait, MaxWait: wait.MaxWait, Splay: splay.Splay}
	const hup = syscall.SIGHUP
	for name, c := range map[string]struct {
		pacing   Pacing
		requests []timedRequest
		want     string
	}{
		"no pacing":                     {Pacing{}, []timedRequest{{at: 1}, {at: 2}}, "1s: restart for 1, 2s: restart for 1"},
		"one change":                    {wait, []timedRequest{{at: 1}}, "6s: restart for 1"},
		"changes in a row":              {wait, []timedRequest{{at: 0}, {at: 3}, {at: 20}}, "8s: restart for 2, 25s: restart for 1"},
		"changes without a pause":       {wait, []timedRequest{{at: 0}, {at: 4}, {at: 8}, {at: 11}}, "12s: restart for 4"},
		"splay":                         {splay, []timedRequest{{at: 0}}, "10s: restart for 1"},
		"the splay follows the wait":    {both, []timedRequest{{at: 0}, {at: 3}}, "18s: restart for 2"},
		"a change during the splay":     {both, []timedRequest{{at: 0}, {at: 14}}, "15s: restart for 2"},
		"a distant deadline":            {both, []timedRequest{{at: 0, deadline: 53}}, "15s: restart for 1"},
		"a deadline narrows the splay":  {both, []timedRequest{{at: 0, deadline: 8}}, "2s: restart for 1"},
		"the earliest deadline counts":  {both, []timedRequest{{at: 0, deadline: 8}, {at: 1, deadline: 41}}, "2s: restart for 2"},
		"a deadline that has passed":    {both, []timedRequest{{at: 0}, {at: 7, deadline: 6}}, "7s: restart for 2"},
		"a deadline ends with its wait": {splay, []timedRequest{{at: 0, deadline: 8}, {at: 20}}, "2s: restart for 1, 30s: restart for 1"},
		"signals are merged":            {splay, []timedRequest{{at: 0, instead: hup}, {at: 1, instead: hup}}, "10s: signal"},
		"a restart replaces a signal":   {splay, []timedRequest{{at: 0, instead: hup}, {at: 1}}, "10s: restart for 1"},
	} {
		if got := paced(t, c.pacing, 0.25, c.requests); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
