// Package gossip lets nodes discover one another and share their status, using hashicorp/memberlist. Its information is only a
// hint: it takes no part in consensus, and knows nothing of Raft or the node. Start reading at Start.
package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// Meta is the metadata that a node gossips about itself. It is used for discovery and display, never for decisions that must be
// correct.
type Meta struct {
	//lint:ignore U1000 read by the codec
	_struct struct{} `codec:",toarray"`

	ID          string
	PeerAddress string // Raft and node-to-node calls
	APIAddress  string
	Unsealed    bool
	Version     string
	Applied     uint64 // coarse: as of the last UpdateMeta
	// GossipAddress is where others can join gossip through this node.
	GossipAddress string
	// Disowned has the space-separated ids of removed nodes that are still running. Only earlier releases send it.
	Disowned string
	// HTTPURL is the node's address for Vault clients. Older releases do not send it.
	HTTPURL string
}

// Config configures gossip. A zero field means the stated default; fields without a default are required.
type Config struct {
	Meta Meta
	// Keys encrypt and authenticate every message. UseKeys changes them.
	Keys Keys
	// Bind is the address to listen at (UDP and TCP), as host:port. Unused
	// with Transport.
	Bind string
	// Advertise is the gossip address that other nodes dial. Zero: Bind.
	Advertise string
	// Transport replaces the network, for simulations.
	Transport memberlist.NodeAwareTransport
	Local     bool         // timings for nodes on one machine
	Logger    *slog.Logger // zero: discards
	// Changed is called shortly after the set of nodes or their metadata changes. It must not block.
	Changed func()
}

// ErrMeta: the node's meta does not fit in gossip's 512 bytes.
var ErrMeta = errors.New("node meta is too long for gossip")

// Gossip discovers all nodes through any reachable one, and spreads their addresses and status. It takes no part in consensus.
type Gossip struct {
	list    *memberlist.Memberlist
	keys    *memberlist.Keyring
	changed func()

	mu    sync.Mutex
	meta  Meta
	nodes map[string]Meta // by id; the nodes that are alive, this one too
}

// Start starts listening. No other node is known until Join is called or another node joins.
func Start(cfg Config) (*Gossip, error) {
	keys, err := keyring(cfg.Keys)
	if err != nil {
		return nil, fmt.Errorf("starting gossip: %w", err)
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	g := &Gossip{keys: keys, meta: cfg.Meta, nodes: map[string]Meta{}, changed: cfg.Changed}
	if _, err := encodeMeta(cfg.Meta); err != nil {
		return nil, fmt.Errorf("starting gossip: %w", err)
	}
	mc, err := listConfig(cfg)
	if err != nil {
		return nil, fmt.Errorf("starting gossip: %w", err)
	}
	mc.Logger = slog.NewLogLogger(cfg.Logger.With("part", "gossip").Handler(), slog.LevelDebug)
	mc.Keyring, mc.Delegate, mc.Events = keys, delegate{g}, events{g}
	list, err := memberlist.Create(mc)
	if err != nil {
		return nil, fmt.Errorf("starting gossip: %w", err)
	}
	g.list = list
	return g, nil
}

func listConfig(cfg Config) (*memberlist.Config, error) {
	mc := memberlist.DefaultLANConfig()
	if cfg.Local {
		mc = memberlist.DefaultLocalConfig()
	}
	mc.Name = cfg.Meta.ID
	// A restarted node comes back under its id and may have another address.
	mc.DeadNodeReclaimTime = time.Second
	// The others reject the new address until they have declared the old one dead, so it must be announced again after that.
	mc.PushPullInterval = pushPullInterval
	if cfg.Transport != nil {
		mc.Transport = cfg.Transport
		return mc, nil
	}
	var err error
	if mc.BindAddr, mc.BindPort, err = splitAddress(cfg.Bind); err != nil {
		return nil, err
	}
	mc.AdvertisePort = mc.BindPort
	if cfg.Advertise != "" {
		if mc.AdvertiseAddr, mc.AdvertisePort, err = splitAddress(cfg.Advertise); err != nil {
			return nil, err
		}
	}
	return mc, nil
}

func splitAddress(a string) (string, int, error) {
	host, text, err := net.SplitHostPort(a)
	if err != nil {
		return "", 0, fmt.Errorf("gossip address %q: %w", a, err)
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("gossip address %q: %w", a, err)
	}
	return host, int(port), nil
}

// Address is where this node's gossip listens.
func (g *Gossip) Address() string { return g.list.LocalNode().Address() }

// Join contacts the nodes at addresses to learn the other members, and returns when one has responded or ctx ends. It may be
// called again. An abandoned attempt finishes in the background.
func (g *Gossip) Join(ctx context.Context, addresses []string) error {
	if len(addresses) == 0 {
		return nil
	}
	done := make(chan error, len(addresses))
	for _, address := range addresses { // memberlist would try them in turn, and wait ten seconds for each that is cut off
		go func() {
			_, err := g.list.Join([]string{address})
			done <- err
		}()
	}
	failed := errors.New("no node answered")
	for range addresses {
		select {
		case err := <-done:
			if err == nil {
				return nil
			}
			failed = errors.Join(failed, err)
		case <-ctx.Done():
			return fmt.Errorf("joining gossip: %w", context.Cause(ctx))
		}
	}
	return fmt.Errorf("joining gossip: %w", failed)
}

// Members returns the metadata of the live nodes, including this one, sorted by id.
func (g *Gossip) Members() []Meta {
	g.mu.Lock()
	defer g.mu.Unlock()
	all := make([]Meta, 0, len(g.nodes))
	for _, m := range g.nodes {
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b Meta) int {
		if a.ID < b.ID {
			return -1
		}
		return 1
	})
	return all
}

// PeerAddress returns the newest peer address of a live node. As cluster.Config.Addresses, it finds a node that has moved before
// the Raft configuration is updated. The peer's certificate, not gossip, proves its identity.
func (g *Gossip) PeerAddress(id string) (string, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m, ok := g.nodes[id]
	return m.PeerAddress, ok && m.PeerAddress != ""
}

// UpdateMeta changes this node's metadata, except its id. It returns once the change has been broadcast, or with ctx's error.
func (g *Gossip) UpdateMeta(ctx context.Context, change func(*Meta)) error {
	g.mu.Lock()
	next := g.meta
	change(&next)
	next.ID = g.meta.ID
	if _, err := encodeMeta(next); err != nil {
		g.mu.Unlock()
		return err
	}
	same := next == g.meta
	g.meta = next
	g.mu.Unlock()
	if same {
		return nil
	}
	done := make(chan error, 1)
	go func() { done <- g.list.UpdateNode(gossipWait) }()
	select {
	case err := <-done:
		if err != nil {
			return fmt.Errorf("spreading node meta: %w", err)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("spreading node meta: %w", context.Cause(ctx))
	}
}

// Heard returns the ids of the nodes that gossip knows, including this one.
func (g *Gossip) Heard() []string {
	var ids []string
	for _, m := range g.Members() {
		ids = append(ids, m.ID)
	}
	return ids
}

// Disown publishes ids as removed nodes.
//
// Deprecated: Only earlier releases act on it.
func (g *Gossip) Disown(ctx context.Context, ids []string) error {
	return g.UpdateMeta(ctx, func(m *Meta) { m.Disowned = strings.Join(ids, " ") })
}

// Disowned reports whether another node has published this one as removed.
//
// Deprecated: Only earlier releases publish that.
func (g *Gossip) Disowned() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for id, m := range g.nodes {
		if id != g.meta.ID && slices.Contains(strings.Fields(m.Disowned), g.meta.ID) {
			return true
		}
	}
	return false
}

// pushPullInterval is how often a node exchanges its full state with another.
const pushPullInterval = 2 * time.Second

// gossipWait bounds how long leaving and updating wait for their message to go out.
const gossipWait = 2 * time.Second

// Leave announces a graceful departure, and stops.
func (g *Gossip) Leave() error {
	return errors.Join(g.list.Leave(gossipWait), g.list.Shutdown())
}

// Close stops without an announcement, as a crash would.
func (g *Gossip) Close() error { return g.list.Shutdown() }

var handle = func() *codec.MsgpackHandle {
	h := &codec.MsgpackHandle{WriteExt: true}
	h.MaxInitLen = 512
	return h
}()

func encodeMeta(m Meta) ([]byte, error) {
	var p []byte
	if err := codec.NewEncoderBytes(&p, handle).Encode(&m); err != nil {
		return nil, fmt.Errorf("encoding node meta: %w", err)
	}
	if len(p) > memberlist.MetaMaxSize {
		return nil, fmt.Errorf("%w: %d bytes, limit %d", ErrMeta, len(p), memberlist.MetaMaxSize)
	}
	return p, nil
}

// delegate gives memberlist this node's metadata, which is all that is gossiped.
type delegate struct{ g *Gossip }

func (d delegate) NodeMeta(int) []byte {
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	p, _ := encodeMeta(d.g.meta) // it was checked when it was set
	return p
}
func (delegate) NotifyMsg([]byte)                {}
func (delegate) GetBroadcasts(int, int) [][]byte { return nil }
func (delegate) LocalState(bool) []byte          { return nil }
func (delegate) MergeRemoteState([]byte, bool)   {}

// events updates Gossip.nodes. memberlist calls it with one event at a time.
type events struct{ g *Gossip }

func (e events) NotifyJoin(n *memberlist.Node)   { e.learn(n) }
func (e events) NotifyUpdate(n *memberlist.Node) { e.learn(n) }

func (e events) NotifyLeave(n *memberlist.Node) {
	e.g.mu.Lock()
	delete(e.g.nodes, n.Name)
	e.g.mu.Unlock()
	e.notify()
}

// learn records a node's metadata. If that is unreadable or has another node's id, the node stays unknown.
func (e events) learn(n *memberlist.Node) {
	var m Meta
	err := codec.NewDecoderBytes(n.Meta, handle).Decode(&m)
	e.g.mu.Lock()
	if err == nil && m.ID == n.Name {
		e.g.nodes[n.Name] = m
	} else {
		delete(e.g.nodes, n.Name)
	}
	e.g.mu.Unlock()
	e.notify()
}

func (e events) notify() {
	if e.g.changed != nil {
		e.g.changed()
	}
}
