package auto

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/seal"
)

// grace is how long Look waits for the providers that it has just called. Most respond within this time, so the node need not
// stay sealed until the next Look.
const grace = 250 * time.Millisecond

// Options configure an Opener.
type Options struct {
	Disk      Disk
	Providers []*Provider
	// NoCopies makes the Opener only monitor the providers, which protect something other than the root key.
	NoCopies bool
	// Interval is the time between checks of a working provider. If it is zero or negative, the provider is not checked again.
	Interval time.Duration
}

// A Node is the node that an Opener unseals.
type Node interface {
	ID() string
	Logger() *slog.Logger
	// Removed reports whether the node was removed from its cluster.
	Removed() bool
	// SealConfig returns the seal configuration in the node's applied state. ok is false if there is none yet.
	SealConfig() (cfg seal.Config, ok bool, err error)
	// Barrier fails while the node is sealed.
	Barrier() (*seal.Barrier, error)
	// Open unseals the node, which takes ownership of the keyring.
	Open(seal.Config, *seal.Keyring) error
}

// An Opener auto-unseals a node after a restart. While the node is unsealed, it makes a new copy of the root key for each
// provider: immediately, after a rekey, and at each Interval. This detects a failed provider long before a restart needs it, and
// follows rotations of the provider's key without provider-specific code.
//
// Invariant: no provider is called under the lock, and only Look, Stage and Forget change the node or its disk. A hung provider
// therefore blocks nothing, and a response that arrives after Forget or shutdown has no effect.
type Opener struct {
	options  Options
	outcomes chan outcome // unbuffered: a call owns its keyring until Look receives it

	mu      sync.Mutex // guards the fields below, and the disk
	states  []*providerState
	blocked bool // the node was sealed deliberately; a copy that could not be removed must not be used
	tidy    bool // the copies for unconfigured kinds of providers have been removed
	trouble notice
}

// NewOpener returns an Opener. It acts only in Look, Stage and Forget.
func NewOpener(o Options) *Opener {
	opener := &Opener{options: o, outcomes: make(chan outcome)}
	for _, p := range o.Providers {
		opener.states = append(opener.states, &providerState{provider: p, status: Status{Name: p.name}})
	}
	return opener
}

// Look polls: it calls the providers that are due and processes their results. It reports whether it unsealed the node. Call it
// every second, with a context that lives as long as the node. It returns promptly even if providers hang.
func (o *Opener) Look(ctx context.Context, n Node) (opened bool) {
	awaited := o.send(ctx, n)
	timeout := time.NewTimer(grace)
	defer timeout.Stop()
	for !opened {
		var out outcome
		select {
		case out = <-o.outcomes:
		default:
			if len(awaited) == 0 {
				return false
			}
			select {
			case out = <-o.outcomes:
			case <-timeout.C:
				return false
			case <-ctx.Done():
				return false
			}
		}
		delete(awaited, out.call)
		opened = o.take(n, out)
	}
	return true
}

// send starts the calls that are due, and returns them.
func (o *Opener) send(ctx context.Context, n Node) map[*providerCall]bool {
	removed := n.Removed() // not under the lock: the code that removes the node calls Forget
	o.mu.Lock()
	defer o.mu.Unlock()
	if removed || ctx.Err() != nil {
		return nil
	}
	plan, err := o.plan(n)
	if err != nil {
		o.trouble.warn(n.Logger(), "this node cannot auto-unseal: unseal it with key shares", err.Error())
	} else {
		o.trouble.clear()
	}
	sent := map[*providerCall]bool{}
	for _, w := range o.states {
		e := plan
		if e.purpose == toUnseal && len(candidates(e.copies, w.provider)) == 0 {
			e.task = task{purpose: toProbe}
		}
		w.want(e.task)
		if e.purpose == 0 || !w.isDue(time.Now()) {
			continue
		}
		e.provider, e.node = w.provider, n.ID()
		w.running, sent[&e] = &e, true
		o.start(ctx, n.Logger(), &e)
	}
	return sent
}

func (o *Opener) start(ctx context.Context, log *slog.Logger, e *providerCall) {
	ctx, e.cancel = context.WithCancel(ctx)
	go func() {
		defer e.cancel()
		out := e.run(ctx)
		if ctx.Err() == nil {
			select {
			case o.outcomes <- out:
				return
			case <-ctx.Done():
			}
		}
		discard(log, out)
	}()
}

func discard(log *slog.Logger, out outcome) {
	if err := wipe(out.keyring); err != nil {
		log.Error("wiping keys from a late provider response failed, so they may stay in memory; restart the node when convenient", "error", err)
	}
}

// plan determines what the node needs from its providers, as a template for the calls. A template without a purpose means that
// there is nothing to do. The error says why the node will not auto-unseal; the template is valid even then.
func (o *Opener) plan(n Node) (providerCall, error) {
	idle := providerCall{purpose: toProbe}
	if o.options.NoCopies || len(o.states) == 0 {
		return idle, o.retryCleanup(o.options.Disk.Remove) // unused copies are only a risk
	}
	barrier, err := n.Barrier()
	sealed := err != nil
	if sealed && o.blocked {
		return idle, nil
	}
	cfg, ok, err := n.SealConfig()
	if err != nil || !ok {
		return idle, err
	}
	all, err := readCopies(o.options.Disk)
	e := providerCall{task: task{toUnseal, cfg.Generation}, cfg: cfg, copies: all.of(cfg.Generation)}
	if sealed {
		return e, errors.Join(err, o.whyUnusable(all, cfg.Generation))
	}
	o.blocked = false // key holders have unsealed the node again
	if generation, err := barrier.Generation(); err != nil || generation != cfg.Generation {
		return providerCall{}, nil // it was just sealed, or is about to adopt a rekey
	}
	e.purpose, e.barrier = toStoreCopy, barrier
	for _, w := range o.states {
		if _, ok := e.copies[w.provider.name]; !ok && w.status.Err == nil && w.running == nil {
			w.want(task{}) // the copy is gone or damaged: do not wait for the next check
		}
	}
	// Only an unsealed node removes copies: a sealed, misconfigured one needs them after its next start.
	return e, o.retryCleanup(func() error {
		return o.rewrite(func(all copies) {
			maps.DeleteFunc(all, func(name string, _ rootCopy) bool { return !o.configured((*Provider).sameKind, name) })
		})
	})
}

// whyUnusable explains why a sealed node calls no provider although it has copies.
func (o *Opener) whyUnusable(all copies, generation uint32) error {
	current := all.of(generation)
	for name := range current {
		if o.configured((*Provider).sameKind, name) {
			return nil
		}
	}
	switch {
	case len(current) > 0:
		return fmt.Errorf("its copies of the root key are for %v, which is not configured", slices.Sorted(maps.Keys(current)))
	case len(all.of(generation+1)) > 0: // after a crash, the state is behind until the log is applied again
	case len(all) > 0:
		return errors.New("the cluster was rekeyed since it was last unsealed, or its copies of the root key are damaged")
	}
	return nil
}

func (o *Opener) configured(is func(*Provider, string) bool, name string) bool {
	return slices.ContainsFunc(o.options.Providers, func(p *Provider) bool { return is(p, name) })
}

// retryCleanup calls do, unless it has already succeeded once.
func (o *Opener) retryCleanup(do func() error) error {
	if o.tidy {
		return nil
	}
	err := do()
	o.tidy = err == nil
	return err
}

// rewrite updates the copies on disk. An unreadable file is useless, so it is replaced.
func (o *Opener) rewrite(change func(copies)) error {
	all, unread := readCopies(o.options.Disk)
	before := maps.Clone(all)
	change(all)
	if unread == nil && maps.EqualFunc(all, before, func(a, b rootCopy) bool { return reflect.DeepEqual(a, b) }) {
		return nil
	}
	return all.write(o.options.Disk)
}

// take processes the outcome of a call, unless the call was abandoned.
func (o *Opener) take(n Node, out outcome) (opened bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	at := slices.IndexFunc(o.states, func(w *providerState) bool { return w.running == out.call })
	if at < 0 {
		discard(n.Logger(), out)
		return false
	}
	w, err := o.states[at], out.err
	log := n.Logger().With("provider", w.provider.name)
	switch {
	case errors.Is(err, seal.ErrSealed): // not the provider's fault
		w.want(task{})
		return false
	case err != nil:
	case w.task.purpose == toUnseal:
		opened, err = open(n, log, out)
	case w.task.purpose == toStoreCopy:
		err = o.keep(log, out)
	}
	w.ended(time.Now(), err, out.care, o.options.Interval)
	w.logChange(log)
	return opened
}

func open(n Node, log *slog.Logger, out outcome) (opened bool, err error) {
	if _, err := n.Barrier(); err == nil { // already unsealed by other means
		return false, wipe(out.keyring)
	}
	if err := n.Open(out.call.cfg, out.keyring); err != nil {
		return false, fmt.Errorf("the provider succeeded, but the node could not be unsealed: %w", err)
	}
	log.Info("this node has auto-unsealed")
	return true, nil
}

func (o *Opener) keep(log *slog.Logger, out outcome) error {
	p := out.call.provider
	err := o.rewrite(func(all copies) {
		// A copy under another name of p's kind may have been p's only copy until now.
		maps.DeleteFunc(all, func(name string, _ rootCopy) bool {
			return p.sameKind(name) && !o.configured(func(p *Provider, name string) bool { return p.name == name }, name)
		})
		out.made.Next = all[p.name].versions(func(g uint32) bool { return g > out.call.generation })
		all[p.name] = out.made
	})
	switch _, had := out.call.copies[p.name]; {
	case err != nil:
		return fmt.Errorf("the provider succeeded, but the node cannot store its copy of the root key: %w", err)
	case out.lost != nil:
		log.Warn("the provider could no longer decrypt this node's copy of the root key, so the node stored a new copy: "+
			"if the provider's key was not changed on purpose, find out who changed it", "why", out.lost.Error())
	case !had:
		log.Info("this node will auto-unseal after a restart")
	}
	return nil
}

// logChange logs changes in the provider's status.
func (w *providerState) logChange(log *slog.Logger) {
	switch {
	case w.status.Err == nil:
		if w.failure.clear() {
			log.Info("the provider works again")
		}
	case w.task.purpose == toUnseal:
		w.failure.warn(log, "auto-unseal with a provider failed, retrying: repair the provider, or unseal the node with key shares",
			w.status.Err.Error())
	default:
		w.failure.warn(log, "an auto-unseal provider is failing, so this node may stay sealed after a restart: repair it while the node runs",
			w.status.Err.Error())
	}
	if w.status.Warning == "" {
		w.warning.clear()
	} else if w.status.Err == nil {
		w.warning.warn(log, "an auto-unseal provider works now, but its credentials will expire; renew or replace them before the next restart",
			w.status.Warning)
	}
}

// Forget seals the node so that it stays sealed across restarts, until key holders unseal it. It calls forgetKeys and removes all
// copies.
func (o *Opener) Forget(forgetKeys func() error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	err := forgetKeys()
	o.blocked = true
	for _, w := range o.states {
		w.want(task{})
	}
	if left := o.options.Disk.Remove(); left != nil {
		err = errors.Join(err, fmt.Errorf("this node is sealed, but would auto-unseal after a restart: remove its copies of the root key by hand: %w", left))
	}
	return err
}

// Statuses returns the last known status of each provider, in the order of Options. It does not call them.
func (o *Opener) Statuses() []Status {
	o.mu.Lock()
	defer o.mu.Unlock()
	all := make([]Status, len(o.states))
	for i, w := range o.states {
		all[i] = w.status
	}
	return all
}
