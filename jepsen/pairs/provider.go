package pairs

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/seal/auto"
)

const (
	checkEvery = 2 * time.Second // how often a node has its provider wrap a new copy of the root key
	slowAnswer = 5 * time.Second
)

// A autoUnsealNode is a node with auto-unseal. Only its action restarts nodes meanwhile.
type autoUnsealNode struct {
	w      *world
	r      *testcluster.Replica
	disk   *testcluster.Wallet
	keeper *faultyKMS
}

// autoUnseal makes a node's auto-unseal provider respond wrongly and late. Wrong responses must not corrupt the node's wrapped
// root key, and a late one must not unseal a node that an operator has sealed.
func autoUnseal(w *world) error {
	w.restarting <- struct{}{}
	defer func() { <-w.restarting }()
	defer w.withheld.Store(nil)
	s := autoUnsealNode{w, w.sim.Replicas[w.draw(len(w.sim.Replicas))], &testcluster.Wallet{}, &faultyKMS{flakyProvider: flakyProvider{w}}}
	defer func() { <-time.After(slowAnswer) }() // the last response must arrive before the simulation ends

	var copied uint32
	if err := s.live(func(l *nodeProcess) (err error) { copied, err = s.outlastWrongAnswers(l); return err }); err != nil {
		return err
	}
	w.withheld.Store(s.r)
	if err := s.afterPowerCut(func(l *nodeProcess) error { return l.awaitOpen(copied) }); err != nil {
		return err
	}
	s.keeper.slow.Store(true)
	return s.afterPowerCut(s.sealDuringAnswer)
}

// outlastWrongAnswers returns the key share generation of the node's last good wrapped root key before its provider failed.
func (s autoUnsealNode) outlastWrongAnswers(l *nodeProcess) (generation uint32, err error) {
	made := l.lookUntil(operatorTimeout, func() bool {
		file, _ := s.disk.Read() // this disk is never broken
		return file != nil
	})
	if !made {
		return 0, fmt.Errorf("%s makes no copy of the root key: %v", s.r.ID, l.opener.Statuses()[0].Err)
	}
	s.keeper.wrong.Store(true)
	defer s.keeper.wrong.Store(false)
	l.lookUntil(5*checkEvery, func() bool { return false })
	return l.first, nil
}

func (s autoUnsealNode) sealDuringAnswer(l *nodeProcess) (err error) {
	l.lookUntil(time.Second, func() bool { return false })
	if s.w.options.omit == stepForget {
		err = l.p.Gate.Close()
	} else {
		err = l.opener.Forget(l.p.Gate.Close)
	}
	l.opened = false
	if l.lookUntil(2*auto.Patience, func() bool { return l.opened }) {
		s.w.report("%s was sealed on purpose, and a late answer of its provider has opened it", s.r.ID)
	}
	return err
}

func (s autoUnsealNode) afterPowerCut(do func(*nodeProcess) error) error {
	s.r.Kill(testcluster.PowerCut)
	if err := s.r.Start(); err != nil {
		return err
	}
	return s.live(do)
}

// live gives the node's process an Opener for as long as do runs.
func (s autoUnsealNode) live(do func(*nodeProcess) error) error {
	p := s.r.Process()
	if p == nil {
		return fmt.Errorf("%s: %w", s.r.ID, testcluster.ErrDown)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var keeper auto.Keeper = s.keeper
	if s.w.options.omit == stepCheck {
		keeper = &unchecked{Keeper: keeper}
	}
	opener := auto.NewOpener(auto.Options{Disk: s.disk, Providers: []*auto.Provider{auto.NewProvider("service", keeper)}, Interval: checkEvery})
	return do(&nodeProcess{ctx: ctx, id: s.r.ID, p: p, logger: s.w.options.Logger.With("node", s.r.ID), opener: opener})
}

// A nodeProcess is one process of a node with its auto-unseal loop, as in package server. It implements auto.Node.
type nodeProcess struct {
	ctx    context.Context
	id     string
	p      *testcluster.Process
	logger *slog.Logger
	opener *auto.Opener

	opened      bool   // auto-unseal has unsealed the node
	first, last uint32 // the generations of shares that the Opener has seen
}

// lookUntil runs the Opener until done returns true, or for at most this long.
func (l *nodeProcess) lookUntil(most time.Duration, done func() bool) bool {
	for deadline := time.Now().Add(most); time.Now().Before(deadline); <-time.After(5 * jobInterval) {
		l.opened = l.opener.Look(l.ctx, l) || l.opened
		if done() {
			return true
		}
	}
	return false
}

// awaitOpen requires the node to become unsealed, unless a rekey has made its wrapped root key stale.
func (l *nodeProcess) awaitOpen(copied uint32) error {
	if !l.lookUntil(operatorTimeout, func() bool { return !l.p.Gate.Sealed() || l.last > copied }) {
		return fmt.Errorf("%s does not open itself: %v", l.id, l.opener.Statuses()[0].Err)
	}
	return nil
}

func (l *nodeProcess) ID() string                                  { return l.id }
func (l *nodeProcess) Logger() *slog.Logger                        { return l.logger }
func (l *nodeProcess) Removed() bool                               { return l.p.Node.Dismissed() }
func (l *nodeProcess) Barrier() (*seal.Barrier, error)             { return l.p.Gate.Barrier() }
func (l *nodeProcess) Open(cfg seal.Config, k *seal.Keyring) error { return l.p.Gate.Open(cfg, k) }

func (l *nodeProcess) SealConfig() (seal.Config, bool, error) {
	cfg, ok, err := custody.AppliedSealConfig(l.p.Machine.View)
	l.last = cfg.Generation
	if l.first == 0 {
		l.first = l.last
	}
	return cfg, ok, err
}

// A faultyKMS is an unreliable provider that can also be made wrong or slow in every response.
type faultyKMS struct {
	flakyProvider
	wrong atomic.Bool // it wraps a different key than it is given
	slow  atomic.Bool // it unwraps after slowAnswer, ignoring cancellation
}

func (s *faultyKMS) Wrap(ctx context.Context, key redact.Bytes) ([]byte, error) {
	wrapped, err := s.flakyProvider.Wrap(ctx, key)
	if err == nil && s.wrong.Load() {
		wrapped[0]++
	}
	return inverted(wrapped), err
}

func (s *faultyKMS) Unwrap(ctx context.Context, wrapped []byte) (redact.Bytes, error) {
	if s.slow.Load() {
		<-time.After(slowAnswer)
	}
	return s.flakyProvider.Unwrap(ctx, inverted(wrapped))
}

// inverted is the provider's cipher, because a node rejects a provider that returns the key unchanged.
func inverted(p []byte) []byte {
	p = bytes.Clone(p)
	for i := range p {
		p[i] = ^p[i]
	}
	return p
}
