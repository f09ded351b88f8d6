package runcmd

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/consumer"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// With --watch, a rotation counts the command as late until it has been restarted with the new credential. A command that is only
// signalled fetches the credential itself, so there the read counts.

// confirmDeliveries makes all later reads count only once the command has their values.
func (s *runSecrets) confirmDeliveries() {
	host, _ := os.Hostname() // without one, the status of a rotation shows the address
	s.consumer = consumer.New(host)
}

// read reads a path as what it was before.
func (s *runSecrets) read(ctx context.Context, path reference.Path, before fetched) fetched {
	return s.withReceipt(ctx, func(ctx context.Context) fetched { return s.readAs(ctx, path, before) })
}

func (s *runSecrets) withReceipt(ctx context.Context, read func(context.Context) fetched) fetched {
	if s.consumer == nil {
		return read(ctx)
	}
	f, receipt, _ := consumer.Read(ctx, s.consumer, func(ctx context.Context) (fetched, error) { // f has the error
		f := read(ctx)
		return f, f.err
	})
	f.receipt = receipt
	return f
}

// declareInUse tells the consumer what the command has. The caller holds mu.
func (s *runSecrets) declareInUse() {
	if s.consumer == nil {
		return
	}
	current := slices.Equal(s.running.env, s.env)
	var all []consumer.Receipt
	for path, latest := range s.found {
		if current {
			all = append(all, latest.receipt)
		} else {
			all = append(all, s.running.found[path].receipt.Before(latest.receipt))
		}
	}
	s.consumer.InUse(all...)
}

// sendConfirmations runs until ctx ends. It warns once of each series of failures.
func (s *runSecrets) sendConfirmations(ctx context.Context) {
	failing := false
	s.consumer.Run(ctx, func(err error) {
		if err != nil && !failing {
			show.Tell(s.inv.Err, "warning", "confirming that the command has a rotated secret: "+err.Error()+"; this is retried")
		}
		failing = err != nil
	})
}

// tokenPoll is how soon a new token becomes a consumer. The former one is still valid then, because a login precedes its expiry.
const tokenPoll = 5 * time.Second

// followToken keeps the command a known consumer when the client logs in again.
func (s *runSecrets) followToken(ctx context.Context) {
	var known client.Token
	for ; ctx.Err() == nil; backoff.Sleep(ctx, tokenPoll) {
		token, err := s.c.Token(ctx)
		if err != nil { // the watches report that
			continue
		}
		if !known.IsZero() && token != known {
			s.consumer.TokenChanged()
		}
		known = token
	}
}
