package audit

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/runtime/panics"
)

// The cache is in memory, because a node archives early exactly when its disk is nearly full.
const (
	cacheSize      = 64 << 20 // of compressed records; about a million
	maxSegmentSize = 32 << 20
	cacheIdle      = 5 * time.Minute // after which the records are dropped
)

// errDownloading means that a search's time has run out while it waited for an archived file.
var errDownloading = errors.New("an archived file is being downloaded")

// An archiveCache gives searches the verified segments of an archive. It downloads one at a time, in the background, so that a download
// outlives the page that has started it.
type archiveCache struct {
	archive    Archive // nil: none
	maxSize    int
	background func(func(context.Context))
	downloader downloader // belongs to the download in progress

	mu          sync.Mutex               // guards what follows
	name        string                   // of the archive from which the segments are
	segments    map[Head]*cacheEntry     // by their last record, whose hash identifies the content
	failures    map[Head]*failedDownload // likewise
	downloading chan struct{}            // closed when the download in progress ends; nil if there is none
	idle        *time.Timer
}

type cacheEntry struct {
	*segment
	used bool // a search has got its frames
}

// A failedDownload is the result of a failed download. It stays until a search has seen it, because otherwise a client whose pages are
// shorter than a download would restart that forever. It then stays for as long as the download took, for other such clients.
type failedDownload struct {
	err  error
	took time.Duration
	seen time.Time
}

func newArchiveCache(archive Archive, node string, background func(func(context.Context))) *archiveCache {
	return &archiveCache{
		archive:    archive,
		maxSize:    cacheSize,
		background: background,
		downloader: downloader{archive: archive, prefix: archivePrefix(node), maxSegment: maxSegmentSize},
		segments:   map[Head]*cacheEntry{},
		failures:   map[Head]*failedDownload{},
	}
}

// exists reports whether there is an archive now. A nil cache has none.
func (c *archiveCache) exists() bool {
	if c == nil || c.archive == nil {
		return false
	}
	name := c.archive.Name()
	c.mu.Lock()
	defer c.mu.Unlock()
	if name != c.name {
		c.name = name
		clear(c.segments)
		clear(c.failures)
	}
	return name != ""
}

// known returns the segment that ends at a boundary if it was ever verified, or nil. It may have no frames.
func (c *archiveCache) known(end boundary) *segment {
	c.mu.Lock()
	defer c.mu.Unlock()
	if entry := c.segments[end.prev]; entry != nil {
		return entry.segment
	}
	return nil
}

// load returns the segment that ends at a boundary, with its frames. If ctx ends first, it returns errDownloading. Any other error is a
// Gap's Why. floor is as for downloader.download.
func (c *archiveCache) load(ctx context.Context, end boundary, floor uint64) (*segment, error) {
	for {
		s, downloading, err := c.poll(end, floor)
		if downloading == nil {
			return s, err
		}
		select {
		case <-downloading:
		case <-ctx.Done():
			return nil, errDownloading
		}
	}
}

// poll returns a segment, its failure, or a download to wait for, which may be that of another segment.
func (c *archiveCache) poll(end boundary, floor uint64) (*segment, <-chan struct{}, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.postponeDrop()
	if entry := c.segments[end.prev]; entry != nil && entry.frames != nil {
		entry.used = true
		return entry.segment, nil, nil
	}
	if failure := c.failures[end.prev]; failure != nil {
		if failure.seen.IsZero() {
			failure.seen = time.Now()
			return nil, nil, failure.err
		}
		if time.Since(failure.seen) < failure.took && failure.took >= slowFailure {
			return nil, nil, failure.err
		}
		delete(c.failures, end.prev)
	}
	if c.downloading == nil {
		c.downloading = make(chan struct{})
		name := c.name
		c.background(func(ctx context.Context) { c.download(ctx, name, end, floor) })
	}
	return nil, c.downloading, nil
}

// slowFailure is the duration below which each search tries for itself, so that it finds a repaired archive at once.
const slowFailure = time.Second

func (c *archiveCache) download(ctx context.Context, name string, end boundary, floor uint64) {
	began := time.Now()
	s, err := panics.Value(func() (*segment, error) { return c.downloader.download(ctx, name, end, floor) })
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.downloading)
	c.downloading = nil
	c.postponeDrop()
	switch {
	case name != c.name: // the search asks the new archive
	case err != nil:
		c.failures[end.prev] = &failedDownload{err: err, took: time.Since(began)}
	default:
		c.makeRoom(s.size)
		c.segments[end.prev] = &cacheEntry{segment: s}
	}
}

// makeRoom drops the frames of the oldest segments in the log. Each search begins with the newest, so dropping the least recently used
// would leave nothing for the next search of a large archive. Segments for which a search has yet to come back go last.
func (c *archiveCache) makeRoom(size int) {
	for {
		total := size
		var victim *cacheEntry
		for _, entry := range c.segments {
			total += entry.size
			if entry.frames != nil && (victim == nil || entry.goesBefore(victim)) {
				victim = entry
			}
		}
		if total <= c.maxSize || victim == nil {
			return
		}
		victim.dropFrames()
	}
}

func (e *cacheEntry) goesBefore(other *cacheEntry) bool {
	if e.used != other.used {
		return e.used
	}
	return e.first.seq() < other.first.seq()
}

// dropFrames leaves the segment unchanged for the searches that have it.
func (e *cacheEntry) dropFrames() { e.segment = &segment{first: e.first, late: e.late} }

func (c *archiveCache) postponeDrop() {
	if c.idle == nil {
		c.idle = time.AfterFunc(cacheIdle, c.drop)
	}
	c.idle.Reset(cacheIdle)
}

// drop frees the memory of an unused cache.
func (c *archiveCache) drop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, entry := range c.segments {
		entry.dropFrames()
	}
	clear(c.failures)
	if c.downloading == nil {
		c.downloader.listing = nil
		c.downloader.listedUpTo = 0
	}
}
