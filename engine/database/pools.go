package database

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/runtime/panics"
)

// pools are the connections of a node. Their keys contain the config, so a changed config gets a new pool, and
// the old one is closed when it is idle. The zero value is ready.
type pools struct {
	mu     sync.Mutex
	open   map[string]*pool
	closed bool
}

type pool struct {
	Connection
	clients chan struct{} // semaphore for client requests; see Backend.queued

	// guarded by pools.mu
	users int
	since time.Time   // unused since
	timer *time.Timer // closes it; nil while it is in use
}

// maxPools is how many pools may be open at once. Pools in use do not count.
const maxPools = 64

// poolKey returns the key of the pool for a config of a mount. It does not reveal the password.
func poolKey(mountID, name string, c *config, s Settings) string {
	named := struct {
		Mount, Name, Password string
		Config                config
	}{mountID, name, string(s.Password.Expose()), *c}
	named.Config.Password, named.Config.Next, named.Config.Former = "", "", nil // the password that counts is the one used
	named.Config.Before = nil
	text, err := json.Marshal(named)
	if err != nil {
		panic("database: a config cannot be encoded: " + err.Error())
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}

// take returns the pool with that key. If there is none, it opens one with at most that many connections.
func (p *pools) take(key string, most int, open func() (Connection, error)) (*pool, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if found := p.open[key]; found != nil {
		if found.timer != nil {
			found.timer.Stop()
			found.timer = nil
		}
		found.users++
		return found, nil
	}
	c, err := open() // connects to nothing yet
	if err != nil {
		return nil, err
	}
	if len(p.open) >= maxPools {
		p.evict()
	}
	if p.open == nil {
		p.open = map[string]*pool{}
	}
	made := &pool{Connection: c, clients: make(chan struct{}, max(1, most-1)), users: 1}
	p.open[key] = made
	return made, nil
}

// put releases a pool. A pool that stays unused for idle is closed.
func (p *pools) put(key string, used *pool, idle time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if used.users--; used.users > 0 {
		return
	}
	if p.closed {
		p.remove(key, used)
		return
	}
	used.since = time.Now()
	used.timer = time.AfterFunc(idle, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if used.users == 0 && p.open[key] == used {
			p.remove(key, used)
		}
	})
}

// evict closes the pool that has been unused for the longest time. Called with mu held.
func (p *pools) evict() {
	var oldest string
	for key, o := range p.open {
		if o.users == 0 && (oldest == "" || o.since.Before(p.open[oldest].since)) {
			oldest = key
		}
	}
	if oldest != "" {
		p.remove(oldest, p.open[oldest])
	}
}

// remove closes a pool in the background, because that may wait for the network. Called with mu held.
func (p *pools) remove(key string, unused *pool) {
	if unused.timer != nil {
		unused.timer.Stop()
	}
	delete(p.open, key)
	go panics.Log(slog.Default(), func() { unused.Close() })
}

func (p *pools) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for key, o := range p.open {
		if o.users == 0 {
			p.remove(key, o)
		}
	}
}
