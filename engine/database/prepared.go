package database

import (
	"crypto/rand"
	"log/slog"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/password"
)

// preparedPasswords keeps passwords with their verifiers, which a node computes while no users are requested, so that a burst need not.
// The zero value is ready, and prepares nothing until the first request. It is safe for concurrent use.
//
// Invariant: a password is returned at most once, and none that was prepared before discard is returned after it.
type preparedPasswords struct {
	mu     sync.Mutex
	byName map[string]*passwordPool // by the name of the plug-in
}

// A passwordPool has the passwords of one plug-in. It is guarded by preparedPasswords.mu.
type passwordPool struct {
	hasher Hasher
	policy *password.Policy
	ready  []preparedPassword
	timer  *time.Timer // adds the next password
}

type preparedPassword struct{ password, verifier redact.Bytes }

func (p preparedPassword) wipe() {
	p.password.Wipe()
	p.verifier.Wipe()
}

const (
	// maxPrepared is the size of a pool. A request that has to wait for the database is evaluated twice, and takes two passwords.
	maxPrepared = 1024
	// prepareAfter is how long after the last request a pool is refilled.
	prepareAfter = 200 * time.Millisecond
	// preparePause is how many times as long as the last password took the next one waits, which limits the work to a fifth of a CPU.
	preparePause = 4
)

// take returns a prepared password of the default policy, if there is one, and has the pool refilled later.
func (ps *preparedPasswords) take(name string, hasher Hasher, policy *password.Policy) (p preparedPassword, ok bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	pool := ps.byName[name]
	if pool == nil {
		if ps.byName == nil {
			ps.byName = map[string]*passwordPool{}
		}
		pool = &passwordPool{hasher: hasher, policy: policy}
		pool.timer = time.AfterFunc(prepareAfter, func() { ps.add(name, pool) })
		ps.byName[name] = pool
	}
	pool.timer.Reset(prepareAfter)
	last := len(pool.ready) - 1
	if last < 0 {
		return p, false
	}
	p, pool.ready[last] = pool.ready[last], preparedPassword{}
	pool.ready = pool.ready[:last]
	return p, true
}

// add prepares one password, and schedules the next.
func (ps *preparedPasswords) add(name string, pool *passwordPool) {
	began := time.Now()
	p, err := pool.prepare()
	if err != nil {
		slog.Warn("preparing a database password failed; requests compute their own", "plugin", name, "error", err)
		return
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.byName[name] != pool || len(pool.ready) == maxPrepared {
		p.wipe()
		return
	}
	pool.ready = append(pool.ready, p)
	if requested := pool.timer.Reset(preparePause * time.Since(began)); requested {
		pool.timer.Reset(prepareAfter)
	}
}

func (pool *passwordPool) prepare() (p preparedPassword, err error) {
	if p.password, err = pool.policy.Generate(rand.Reader); err == nil {
		p.verifier, err = pool.hasher.Verifier(p.password)
	}
	return p, err
}

// discard wipes all passwords, and prepares none until the next request.
func (ps *preparedPasswords) discard() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, pool := range ps.byName {
		pool.timer.Stop()
		for _, p := range pool.ready {
			p.wipe()
		}
	}
	ps.byName = nil
}
