package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/command/offline"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

const (
	savingCache = "saving the offline cache"
	copyUse     = "agent"
	// The limit for cached API responses. The least recently read are evicted first.
	maxResponses = 1 << 20
	maxResponse  = 128 << 10
	maxCache     = 64 << 20
)

// An offlineCache holds the cluster's latest responses. Without a file it caches nothing. It is safe for concurrent use.
type offlineCache struct {
	file    string
	ttl     time.Duration
	key     func() (string, error)
	changed notifier

	mu      sync.Mutex // guards what follows
	entries map[string]cacheFile
	unsaved bool
	savedBy string // the key that encrypts the file
}

type cacheFile struct {
	Text json.RawMessage `json:"text"`
	Read time.Time       `json:"read"`
	Ends time.Time       `json:"ends,omitzero"` // when its lease expires
}

func (a *agent) openCache() *offlineCache {
	c := &offlineCache{file: a.config.CopyFile, ttl: a.config.CopyFor, key: a.CopyKey, changed: newNotifier(), entries: map[string]cacheFile{}}
	if err := c.load(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		a.Tell(true, "the offline cache starts empty: "+err.Error())
	}
	return c
}

func (c *offlineCache) load() error {
	if c.file == "" {
		return nil
	}
	sealed, err := bounded.Limit(maxCache).ReadFile(c.file)
	if err != nil {
		return err
	}
	if c.savedBy, err = c.key(); err != nil {
		return err
	}
	text, err := offline.Open([]byte(c.savedBy), copyUse, sealed, time.Now())
	if err == nil && json.Unmarshal(text, &c.entries) != nil {
		err = offline.ErrForeign
	}
	return err
}

func (c *offlineCache) serves(e cacheFile) bool {
	age := time.Since(e.Read)
	return age >= 0 && age < c.ttl && (e.Ends.IsZero() || time.Now().Before(e.Ends))
}

func (c *offlineCache) get(name string) (cacheFile, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, there := c.entries[name]
	return e, there && c.serves(e)
}

// put caches a response. Repeated reads of the same response do not each cause a save.
func (c *offlineCache) put(name string, text []byte, ends time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.entries[name]
	if c.file == "" || bytes.Equal(old.Text, text) && old.Ends.Equal(ends) && time.Since(old.Read) < c.ttl/10 {
		return
	}
	c.entries[name], c.unsaved = cacheFile{text, time.Now(), ends}, true
	c.evict()
	c.changed.notify()
}

func (c *offlineCache) evict() {
	for {
		size, oldest := 0, ""
		for name, e := range c.entries {
			if strings.HasPrefix(name, apiPrefix) {
				size += len(name) + len(e.Text)
				if oldest == "" || e.Read.Before(c.entries[oldest].Read) {
					oldest = name
				}
			}
		}
		if size <= maxResponses {
			return
		}
		delete(c.entries, oldest)
	}
}

func (c *offlineCache) forget(matches func(name string) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := len(c.entries)
	maps.DeleteFunc(c.entries, func(name string, _ cacheFile) bool { return matches(name) })
	if len(c.entries) < before {
		c.unsaved = true
		c.changed.notify()
	}
}

// save writes the file if it is stale, missing, or encrypted with another key. Calls must not overlap.
func (c *offlineCache) save() error {
	if c.file == "" {
		return nil
	}
	c.forget(func(name string) bool { return !c.serves(c.entries[name]) })
	key, noKey := c.key()
	_, missing := os.Stat(c.file)
	c.mu.Lock()
	due := c.unsaved || len(c.entries) > 0 && (missing != nil || noKey == nil && key != c.savedBy)
	entries := maps.Clone(c.entries)
	c.unsaved = false
	c.mu.Unlock()
	if !due {
		return nil
	}
	err := c.write(entries, key, noKey)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unsaved, c.savedBy = c.unsaved || err != nil, key
	return err
}

func (c *offlineCache) write(entries map[string]cacheFile, key string, noKey error) error {
	if len(entries) == 0 {
		if err := os.Remove(c.file); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	text, err := json.Marshal(entries)
	if err = errors.Join(noKey, err); err != nil {
		return err
	}
	sealed, err := offline.Seal([]byte(key), copyUse, text, time.Now().Add(c.ttl))
	if err == nil {
		_, err = File{Path: c.file, Mode: 0o600}.write(sealed)
	}
	return cause(err)
}

// persistCache saves changes promptly, at most once per second.
func (a *agent) persistCache(ctx context.Context) {
	for await(ctx, filePollInterval, a.cache.changed) {
		a.reportFailure(savingCache, a.cache.save())
		await(ctx, time.Second, nil)
	}
}
