package usage

import (
	"cmp"
	"hash/maphash"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// A Gatherer aggregates one node's requests in memory until they are committed. It remembers accesses after that too, to tell new
// ones from repeats (repeats.go). The zero value is ready to use. Safe for concurrent use.
type Gatherer struct {
	mu       sync.Mutex // guards the following fields, and all sources and counters
	sources  map[Act]*source
	counters map[actKey]*counter
	changed  []*counter
	repeats  []*counter
	round    uint64 // counts the calls of Take
	since    uint64 // the round in which it last forgot all accesses

	bytes   int            // approximate memory of the sources and counters
	fresh   int            // the same, for those created since the last Take
	lost    uint64         // requests dropped for lack of memory
	written map[string]int // by identity: new accesses to secrets other than reads, since the last Take

	forgot, repeated time.Duration // when it last forgot all accesses, and when the repeats were last taken
}

// A source is an access without its path. Most identities have few, however many paths they use.
type source struct {
	act    Act
	bearer Bearer
	round  uint64 // the round in which bearer was set
	made   uint64 // the round in which it was created
}

// A counter counts one access since it was last taken. Its times are from the node's monotonic clock.
type counter struct {
	*source
	path        string
	first, last time.Duration
	times       uint64
	address     netip.Addr

	token     Mark // the first token seen; most accesses have only one
	tokenLast time.Duration
	tokens    map[Mark]time.Duration // the other tokens, and when each was last seen

	listed   bool // it is in changed or repeats
	hasToken bool
	ofSecret bool
	known    bool // it was taken before
}

// maxBytes bounds the memory of a Gatherer: about 100,000 paths, or 25,000 identities with one each.
const maxBytes = 24 << 20

// The memory of each, apart from its strings, including its share of a map.
const sourceBytes, counterBytes, tokenBytes = 480, 220, 64

// A Sight is an access event: one request. Call Ready after filling it in.
type Sight struct {
	Act   Act // has the path as the caller wrote it; Request.Place normalizes that
	Token Mark
	From  netip.Addr
	At    time.Duration // on the node's monotonic clock

	key actKey
}

// Ready hashes the access, so that Note finds a known one without reading its strings.
func (s *Sight) Ready() { s.key = keyOf(&s.Act) }

// An actKey is the hash of an Act. The seeds are secret, so two Acts collide with a chance of one in 2¹²⁸.
type actKey [2]uint64

var seeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func keyOf(act *Act) actKey {
	a := *act
	a.Within, a.Beside = 0, false // they follow from the mount and the path
	return actKey{maphash.Comparable(seeds[0], a), maphash.Comparable(seeds[1], a)}
}

// A Request provides the details that are too expensive to compute for every request.
type Request interface {
	// Place returns the Act with its exact Path, Mount, Within and Beside. Note does not call it for an Act that it already knows by
	// this Path and Mount.
	Place(Act) Act
	Bearer() Bearer
}

// Note counts a request.
func (g *Gatherer) Note(s *Sight, r Request) {
	g.mu.Lock()
	defer g.mu.Unlock()
	t := g.counters[s.key]
	if t == nil {
		if t = g.register(r.Place(s.Act), r); t == nil {
			g.lost++
			return
		}
	}
	if !t.listed {
		// A newer token may have other policies, and so may the same one after a while.
		if other := !t.known || t.token != s.Token; t.round != g.round && (other || g.round-t.round > bearerRounds) {
			t.bearer, t.round = r.Bearer(), g.round
		}
		g.list(t, s.At, t.known && s.Act.Outcome == Done)
	}
	t.first, t.last, t.address = min(t.first, s.At), max(t.last, s.At), s.From
	t.times++
	if t.ofSecret {
		g.noteToken(t, s.Token, s.At)
	}
}

// bearerRounds is how long a Gatherer caches a token's Bearer.
const bearerRounds = uint64(15 * time.Minute / Pace)

// register returns the counter of an access that is new, or has a non-canonical path. It returns nil if memory is full.
func (g *Gatherer) register(a Act, r Request) *counter {
	key := keyOf(&a)
	if g.counters[key] == nil && g.omitsPath(&a) {
		a.Path, a.Mount, a.Within, a.Beside = "", "", 0, false
		key = keyOf(&a)
	}
	return g.counterOf(&a, key, r.Bearer)
}

// counterOf finds or adds the counter of an access. It returns nil if memory is full.
func (g *Gatherer) counterOf(act *Act, key actKey, bearer func() Bearer) *counter {
	if t := g.counters[key]; t != nil || g.bytes >= maxBytes {
		return t
	}
	if g.sources == nil {
		g.sources, g.counters = map[Act]*source{}, map[actKey]*counter{}
	}
	// copy it, because it may point into a request's buffer; responses must be valid UTF-8
	a, path := *act, strings.Clone(strings.ToValidUTF8(act.Path, "\uFFFD"))
	a.Path = ""
	s := g.sources[a]
	if s == nil {
		s = &source{a, bearer(), g.round, g.round}
		g.sources[a] = s
		g.grow(sourceBytes + textBytes(&a, &s.bearer))
	}
	t := &counter{source: s, path: path, ofSecret: act.ofSecret()}
	g.counters[key] = t
	g.grow(counterBytes + len(path))
	return t
}

func (g *Gatherer) grow(bytes int) { g.bytes, g.fresh = g.bytes+bytes, g.fresh+bytes }

func (g *Gatherer) list(t *counter, first time.Duration, repeat bool) {
	if !t.listed {
		t.listed, t.first, t.last = true, first, first
	}
	if repeat {
		g.repeats = append(g.repeats, t)
	} else {
		g.changed = append(g.changed, t)
	}
}

// omitsPath reports whether a new access is counted without its path. Guessed paths must not crowd out real reads. And a client
// that writes more paths than the tables keep per identity, as an import does, should not pay for each.
func (g *Gatherer) omitsPath(a *Act) bool {
	if a.Outcome != Done {
		return g.crowded()
	}
	if a.Mount == "" || a.ofSecret() {
		return false
	}
	if g.written == nil {
		g.written = map[string]int{}
	}
	g.written[a.Who]++
	return g.written[a.Who] > 2*MaxPaths
}

func (g *Gatherer) noteToken(t *counter, token Mark, at time.Duration) {
	if !t.hasToken {
		t.hasToken, t.token, t.tokenLast = true, token, at
	}
	if t.token == token {
		t.tokenLast = max(t.tokenLast, at)
		return
	}
	last, known := t.tokens[token]
	if !known {
		if 1+len(t.tokens) == MaxTokens || g.bytes >= maxBytes {
			return
		}
		g.grow(tokenBytes)
		if t.tokens == nil {
			t.tokens = map[Mark]time.Duration{}
		}
		last = at
	}
	t.tokens[token] = max(last, at)
}

// Crowded reports whether the buffer is so full that the uses should be committed early.
func (g *Gatherer) Crowded() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.crowded()
}

func (g *Gatherer) crowded() bool { return g.fresh > maxBytes/4 || g.full() }

// full reports whether the next Take forgets all accesses, to make space for new ones.
func (g *Gatherer) full() bool { return g.bytes > maxBytes/4*3 }

// Lost counts the requests that were dropped because the buffer was full and the node could not commit.
func (g *Gatherer) Lost() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.lost
}

// A Moment is one instant on both the cluster clock and the node's monotonic clock.
type Moment struct {
	Cluster   time.Time
	Monotonic time.Duration
}

// Haste says how urgently repeats must be committed.
type Haste int

const (
	InTurn  Haste = iota // if they are many, they wait for repeatInterval
	Leaving              // the node is stopping, so they cannot wait
	Urgent               // someone is waiting for them, so they are treated as new accesses
)

// Take returns what is to be committed now: uses for the journal, sorted by identity, and repeats.
func (g *Gatherer) Take(now Moment, haste Haste) (news, repeats []Use) {
	fresh, again := g.detach(now.Monotonic, haste)
	news = g.uses(fresh, now)
	sortByIdentity(news)
	return news, g.uses(again, now)
}

func sortByIdentity(uses []Use) {
	slices.SortFunc(uses, func(a, b Use) int { return cmp.Or(cmp.Compare(a.Who, b.Who), a.First.Compare(b.First)) })
}

func (g *Gatherer) detach(now time.Duration, haste Haste) (news, repeats []*counter) {
	g.mu.Lock()
	defer g.mu.Unlock()
	forget := g.full() || now-g.forgot > forgetInterval
	news, g.changed, g.written, g.fresh = g.changed, nil, nil, 0
	g.round++
	switch {
	case haste == Urgent || len(g.repeats) <= fewRepeats:
		news, g.repeats, g.repeated = append(news, g.repeats...), nil, now
	case haste == Leaving || forget || now-g.repeated >= repeatInterval:
		repeats, g.repeats, g.repeated = g.repeats, nil, now
	}
	if forget {
		g.sources, g.counters, g.bytes, g.forgot, g.since = nil, nil, 0, now, g.round
	}
	return news, repeats
}

// uses drains counters. It takes a few at a time, so that no request waits long for the lock.
func (g *Gatherer) uses(all []*counter, now Moment) []Use {
	zero := now.Cluster.UnixNano() - int64(now.Monotonic)
	at := func(t time.Duration) time.Time { return time.UnixMilli((zero + int64(t)) / 1e6).UTC() }
	uses := make([]Use, 0, len(all))
	for some := range slices.Chunk(all, 128) {
		marks, tokens := make([]Mark, len(some)), make([]Token, len(some)) // the uses of a chunk share these, which saves allocations
		g.mu.Lock()
		for i, t := range some {
			if !t.listed { // Return has listed it a second time
				continue
			}
			uses = uses[:len(uses)+1]
			u := &uses[len(uses)-1]
			u.Act, u.Bearer, u.Address = t.act, t.bearer, t.address
			u.First, u.Last, u.Times = at(t.first), at(t.last), t.times
			u.Path = t.path
			if t.hasToken {
				marks[i] = t.token
				tokens[i], u.Tokens = marks[i].at(at(t.tokenLast)), tokens[i:i+1:i+1]
			}
			for token, last := range t.tokens {
				u.Tokens = append(u.Tokens, token.at(at(last)))
			}
			if t.made >= g.since { // it has not been forgotten since
				g.bytes -= tokenBytes * len(t.tokens)
			}
			t.times, t.tokens, t.listed, t.hasToken, t.known = 0, nil, false, false, true
		}
		g.mu.Unlock()
	}
	return uses
}

// Return puts back new accesses or repeats that were not committed.
func (g *Gatherer) Return(uses []Use, now Moment, repeats bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	at := func(t time.Time) time.Duration { return now.Monotonic + t.Sub(now.Cluster) }
	for _, u := range uses {
		t := g.counterOf(&u.Act, keyOf(&u.Act), func() Bearer { return u.Bearer })
		if t == nil {
			g.lost += u.Times
			continue
		}
		if !t.listed {
			t.address = u.Address
		}
		if !t.listed || !repeats { // a new access stays new, even if it was repeated meanwhile
			g.list(t, at(u.First), repeats)
		}
		t.first, t.last, t.times = at(u.First), max(t.last, at(u.Last)), t.times+u.Times
		for _, k := range u.Tokens {
			g.noteToken(t, k.mark(), at(k.Last))
		}
	}
	if repeats {
		g.repeated = now.Monotonic - repeatInterval
	}
}
