package client

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A client that has the addresses of two sites follows the active one. When a site is lost, its calls fail, and move on as they
// always do. But after a planned switch the old site still serves, as a standby, and after a forced promotion an isolated old site
// serves a history that will be discarded. So a client of such a cluster checks its node periodically, and asks the others if that
// node is a standby or has lost contact with a site. A node that has lost contact also makes a new client ask before its first request.
//
// Invariant: once a client has seen an epoch, no node of an earlier one serves it.

// siteCheck is the average time between two checks. The longest, and a wait for the nodes of a lost site, are within ten seconds.
const siteCheck = 5 * time.Second

// A siteFollower keeps a pool's calls in the newest epoch, and prefers the active site.
type siteFollower struct {
	started sync.Once
	checked atomic.Bool   // the client has asked its other nodes before a request
	epoch   atomic.Uint64 // written under mu

	mu  sync.Mutex
	era context.Context // ends when epoch rises; nil: nobody has asked for it
	end context.CancelFunc
}

// tag adds the highest known epoch to a call.
func (f *siteFollower) tag(ctx context.Context) context.Context {
	if known := f.epoch.Load(); known > 0 {
		return metadata.AppendToOutgoingContext(ctx, epoch.Header, strconv.FormatUint(known, 10))
	}
	return ctx
}

// saw records the epoch of a node.
func (f *siteFollower) saw(reported uint64) {
	if reported <= f.epoch.Load() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.epoch.Store(max(reported, f.epoch.Load()))
	if f.era != nil {
		f.end()
		f.era = nil
	}
}

// current returns a context that ends when the client learns of a later epoch.
func (f *siteFollower) current() context.Context {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.era == nil {
		f.era, f.end = context.WithCancel(context.Background())
	}
	return f.era
}

// followSites handles the epoch in a response's header, and starts the periodic check.
func (c *Client) followSites(header string) {
	reported, err := strconv.ParseUint(header, 10, 64)
	if err != nil {
		return // the header is for this purpose only, and the call has succeeded
	}
	p := c.pool
	p.sites.saw(reported)
	if len(p.nodes) == 1 {
		return
	}
	p.sites.started.Do(func() {
		p.tasks.start(func(ctx context.Context) {
			for c.config.Clock.Wait(ctx, time.Duration((0.5+c.config.Jitter())*float64(siteCheck))) == nil {
				c.checkSite(ctx)
			}
		})
	})
}

// needsSiteCheck reports whether a node may reject the call until the client has asked its other nodes.
func (k *call) needsSiteCheck() bool {
	return !k.open && len(k.client.pool.nodes) > 1 && !k.client.pool.sites.checked.Load()
}

// checkSiteFirst is checkSite after such a rejection.
func (c *Client) checkSiteFirst(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, c.config.DialTimeout) // the nodes of a lost site never respond
	defer cancel()
	c.checkSite(limited)
	if ctx.Err() == nil {
		c.pool.sites.checked.Store(true)
	}
}

// checkSite moves the pool to a ready node of the active site, if its node is not known to be one.
func (c *Client) checkSite(ctx context.Context) {
	p := c.pool
	nodes := p.order(c.config.Clock.Now())
	all := []*conclavev1.GetStatusResponse{c.statusOf(ctx, nodes[0])}
	if isActive(all[0]) && !slices.ContainsFunc(all[0].Sites, func(s *conclavev1.Site) bool { return s.Responding == 0 }) {
		return
	}
	all = append(all, make([]*conclavev1.GetStatusResponse, len(nodes)-1)...)
	var asked sync.WaitGroup
	for i := 1; i < len(nodes); i++ {
		asked.Go(func() { all[i] = c.statusOf(ctx, nodes[i]) })
	}
	asked.Wait()
	var newest uint64
	for _, s := range all {
		newest = max(newest, s.GetEpoch())
	}
	if i := slices.IndexFunc(all, func(s *conclavev1.GetStatusResponse) bool { return isActive(s) && s.Epoch == newest }); i > 0 {
		p.served(nodes[i])
	}
	p.sites.saw(newest)
}

// isActive reports whether s is the status of a ready node that is no standby.
func isActive(s *conclavev1.GetStatusResponse) bool {
	return s != nil && !s.Sealed && s.Hindrance == conclavev1.Hindrance_HINDRANCE_UNSPECIFIED &&
		!slices.ContainsFunc(s.Sites, func(site *conclavev1.Site) bool { return site.Name == s.Site && !site.Active })
}

// statusOf returns nil if the node does not respond, or cannot prove that it is still a member.
func (c *Client) statusOf(ctx context.Context, n *node) *conclavev1.GetStatusResponse {
	conn, err := n.connection()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.config.DialTimeout)
	defer cancel()
	s, _ := conclavev1.NewStatusClient(conn).Get(ctx, &conclavev1.GetStatusRequest{}) // nil if the call fails
	return s
}
