package kept

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/secret/candidate"
	"github.com/conclave-secrets/conclave/seal"
)

const (
	// headsAtOnce, valuesAtOnce and bytesAtOnce bound what is read from one view.
	headsAtOnce  = 20_000
	valuesAtOnce = 512
	bytesAtOnce  = 4 << 20
)

// A walk visits all secrets once. It holds the cache's lock until release, unless acquiring it timed out.
type walk struct {
	Values
	locked       bool // it holds the lock
	until        time.Time
	wanted       map[uint64]int // hits per wanted prefix; nil if only indexing
	hits         []hit
	now          fsm.LogTime // of the last view
	waiting      int
	leftOut      int
	recordValues []recordValue
}

// A hit is a version whose prefix matches a wanted value.
type hit struct {
	mount   *source
	key     fsm.Key
	version uint64
}

// A source is a mount with matching enabled.
type source struct {
	id     string
	keeper engine.Keeper
	prefix fsm.Key
}

func (w *walk) release() {
	if w.locked {
		w.left.Store(int64(w.waiting))
		<-w.lock
	}
}

// acquire acquires the lock. A long wait means that another request is computing outputs, so the client is told to retry.
func (w *walk) acquire(ctx context.Context) error {
	select {
	case w.lock <- struct{}{}:
		w.locked = true
		return nil
	default:
	}
	patience := time.NewTimer(w.AtOnce)
	defer patience.Stop()
	select {
	case w.lock <- struct{}{}:
		w.locked = true
	case <-patience.C:
		w.waiting = max(1, int(w.left.Load()))
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return nil
}

// walk updates the cache, and records which secrets have the wanted prefixes.
func (v Values) walk(ctx context.Context, wanted map[uint64]int) (w *walk, err error) {
	w = &walk{Values: v, wanted: wanted}
	if err := w.acquire(ctx); err != nil || !w.locked {
		return w, err
	}
	defer func() {
		if err != nil {
			w.release()
		}
	}()
	w.walks++
	w.until = time.Now().Add(w.AtOnce)
	all, err := w.mounts(ctx)
	if err != nil {
		return nil, err
	}
	for _, mount := range all {
		for from := mount.prefix; from != nil; {
			if from, err = w.nextBatch(ctx, mount, from); err != nil {
				return nil, fmt.Errorf("comparing values: %w", err)
			}
		}
	}
	if err := w.readRecords(ctx); err != nil {
		return nil, fmt.Errorf("comparing values: %w", err)
	}
	for name, s := range w.secrets {
		if s.walk != w.walks { // deleted, or matching was disabled on its mount
			w.evict(name)
		}
	}
	return w, nil
}

// mounts lists the mounts with matching enabled.
func (w *walk) mounts(ctx context.Context) (all []*source, err error) {
	err = w.View(ctx, func(t *mounts.Tx) error {
		w.now = t.View.Time()
		table, err := t.Table()
		if err != nil {
			return err
		}
		for _, m := range table.ByPath {
			keeper := m.Manifest.Keeper
			if keeper == nil || !keeper.Matched(m.Options) {
				continue
			}
			prefix, err := t.Barrier.BlindPrefix(txn.SpaceSecret, []string{m.ID})
			if err != nil {
				return err
			}
			all = append(all, &source{m.ID, keeper, prefix})
		}
		return nil
	})
	return all, err
}

// An unmatched secret has versions whose outputs are not known yet.
type unmatched struct {
	key fsm.Key
	*cachedSecret
	forms []string // the values whose prefixes are missing, parallel to cachedSecret.values; empty if known
}

// nextBatch processes the next batch of a mount's secrets. It returns the key to resume from, or nil at the end.
func (w *walk) nextBatch(ctx context.Context, mount *source, from fsm.Key) (next fsm.Key, err error) {
	var todo []unmatched
	values, size := 0, 0
	err = w.View(ctx, func(t *mounts.Tx) error {
		w.now = t.View.Time()
		rows, err := t.View.Keys(fsm.Secrets, mount.prefix)
		if err != nil {
			return err
		}
		more := rows.Seek(from)
		for n := 0; more && n < headsAtOnce && values < valuesAtOnce && size < bytesAtOnce; n++ {
			key := rows.Key()
			head, err := rows.Head()
			if err != nil {
				return errors.Join(err, rows.Close())
			}
			one, err := w.look(t, mount, key, head)
			if err != nil {
				return errors.Join(err, rows.Close())
			}
			if one != nil {
				todo = append(todo, *one)
				for _, form := range one.forms {
					values, size = values+1, size+len(form)
				}
			}
			more = rows.Next()
		}
		if more {
			next = rows.Key()
		}
		return rows.Close()
	})
	if err != nil {
		return nil, err
	}
	return next, w.compute(ctx, mount, todo)
}

// look returns a secret whose outputs must be computed now, or nil if they are cached or deferred.
func (w *walk) look(t *mounts.Tx, mount *source, key fsm.Key, head *fsm.Head) (*unmatched, error) {
	name := w.name(key)
	before := w.secrets[name]
	if before != nil {
		before.walk = w.walks
		if before.revision == head.Revision {
			w.hit(mount, key, before)
			return nil, nil
		}
	}
	switch {
	case w.values >= w.Limit && w.currentOnly:
		w.leftOut++
		return nil, nil
	case time.Now().After(w.until):
		w.waiting++
		return nil, nil
	}
	out := &unmatched{key: key, cachedSecret: &cachedSecret{revision: head.Revision, current: head.Current, walk: w.walks}}
	first := head.Oldest
	if w.currentOnly {
		first = head.Current
	}
	for n := max(first, 1); n <= head.Current; n++ {
		if err := w.version(t, mount, out, before, n); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// version adds the values of version n to a secret, reusing known prefixes from before.
func (w *walk) version(t *mounts.Tx, mount *source, to *unmatched, before *cachedSecret, n uint64) error {
	v, err := t.View.Version(to.key, n)
	if err != nil || v == nil || v.Destroyed || v.Deleted(t.View.Time()) {
		return err
	}
	known := false
	if before != nil {
		for _, value := range before.values {
			if value.version == n && value.made == stampOf(v) {
				value.expires, known = v.DeletedAt, true
				to.values, to.forms = append(to.values, value), append(to.forms, "")
			}
		}
	}
	if known {
		return nil
	}
	opened, err := t.OpenSealed(seal.TableVersion, to.key, n, v.Value)
	if err != nil {
		return err
	}
	return mount.keeper.Values(opened, func(_ string, value []byte) {
		for _, form := range candidate.Within(value) {
			to.values, to.forms = append(to.values, cachedValue{version: n, made: stampOf(v), expires: v.DeletedAt}), append(to.forms, string(form))
		}
	})
}

// compute computes the missing prefixes and caches the secrets.
func (w *walk) compute(ctx context.Context, mount *source, todo []unmatched) error {
	var forms []string
	for _, one := range todo {
		for _, form := range one.forms {
			if form != "" {
				forms = append(forms, form)
			}
		}
	}
	prefixes, err := w.outputs(ctx, distinct(forms))
	if err != nil {
		return err
	}
	for _, one := range todo {
		for i, form := range one.forms {
			if form != "" {
				one.values[i].prefix = prefixes[form]
			}
		}
		w.put(one.key, one.cachedSecret)
		w.hit(mount, one.key, one.cachedSecret)
	}
	return nil
}

// distinct removes duplicates, because several versions and secrets often have the same value.
func distinct(forms []string) []string {
	slices.Sort(forms)
	return slices.Compact(forms)
}

// outputs returns the output prefixes of distinct values.
func (w *walk) outputs(ctx context.Context, forms []string) (map[string]uint64, error) {
	prefixes := make([]uint64, len(forms))
	// Half of the processors are left to other requests.
	workers := min(len(forms), max(1, runtime.GOMAXPROCS(0)/2))
	failures := make([]error, workers)
	var taken atomic.Int64
	var group sync.WaitGroup
	for i := range workers {
		group.Go(func() {
			for n := taken.Add(1); n <= int64(len(forms)) && failures[i] == nil; n = taken.Add(1) {
				output, err := w.Barrier.Output([]byte(forms[n-1]))
				if failures[i] = errors.Join(err, ctx.Err()); failures[i] == nil {
					prefixes[n-1] = prefixOf(output)
				}
				runtime.Gosched() // yield to requests that wait for this processor
			}
		})
	}
	group.Wait()
	known := make(map[string]uint64, len(forms))
	for i, form := range forms {
		known[form] = prefixes[i]
	}
	return known, errors.Join(failures...)
}

// hit records the newest version of a secret whose prefix matches a wanted value.
func (w *walk) hit(mount *source, key fsm.Key, s *cachedSecret) {
	if len(w.wanted) == 0 {
		return
	}
	newest := map[uint64]uint64{}
	for _, v := range s.values {
		if _, asked := w.wanted[v.prefix]; asked && !v.expired(w.now) {
			newest[v.prefix] = max(newest[v.prefix], v.version)
		}
	}
	versions := map[uint64]bool{}
	for prefix, version := range newest {
		if w.wanted[prefix]++; w.wanted[prefix] <= maxLocations && !versions[version] {
			versions[version] = true
			w.hits = append(w.hits, hit{mount, key, version})
		}
	}
}
