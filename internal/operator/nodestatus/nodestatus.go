// Package nodestatus collects the status and metrics of each node directly, so that it works when nodes are down or sealed, or
// there is no leader. Packages diagnose, top and bundle interpret the result.
package nodestatus

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
)

// A Cluster is the result of one poll of all nodes.
type Cluster struct {
	Time  time.Time
	Nodes []Node // sorted by name
	// Listed is true if a node returned the member list, so that Nodes is complete.
	Listed bool
	// Unlisted is the error from requesting the member list. It is nil on success, or if no node is unsealed.
	Unlisted error
	// Single is true if only one node was queried, so the view may be incomplete.
	Single bool
	// Controls is nil if they were not checked. ControlsFailure is set if that was permitted, and failed.
	Controls        *Controls
	ControlsFailure error
}

// Single builds a Cluster for a caller that can query only one node, and also returns that node. members is nil if unknown.
func Single(status client.NodeStatus, members []client.Member) (*Cluster, *Node) {
	if (Node{Status: &status}).Isolated() { // it considers the whole active site dead
		members = nil
	}
	c := &Cluster{Time: time.Now(), Listed: members != nil, Single: true}
	c.Nodes = []Node{{Name: cmp.Or(status.NodeName, status.NodeID), Status: &status}}
	for _, m := range members {
		if m.ID == status.NodeID {
			c.Nodes[0].Member = &m
		} else {
			c.Nodes = append(c.Nodes, Node{Name: cmp.Or(m.Name, m.ID), Member: &m})
		}
	}
	c.sort()
	return c, c.responded(status.NodeID)
}

func (c *Cluster) sort() {
	slices.SortFunc(c.Nodes, func(a, b Node) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Address, b.Address)) })
}

// Unanswered returns the first address's error if no node responded.
func (c *Cluster) Unanswered() error {
	if len(c.Nodes) == 0 || c.find(func(n Node) bool { return n.Status != nil }) != nil {
		return nil
	}
	return c.Nodes[0].Silent
}

// A Node is a member, or whatever is at an address that the user gave.
type Node struct {
	Name    string             // its node_name, or else its id, or else its address
	Address string             // empty if unknown
	Member  *client.Member     // its entry in the member list, or nil
	Status  *client.NodeStatus // its own status; if nil, see Silent
	Silent  error
	Numbers metrics.Samples // nil if it is not Open; otherwise see Untold
	Untold  error
	Counted time.Time // when the metrics were read
}

// Open reports whether the node responded and is unsealed.
func (n Node) Open() bool { return n.Status != nil && n.Status.Initialized && !n.Status.Sealed }

// Removed reports whether the node says that it was removed from the cluster.
func (n Node) Removed() bool { return n.Status != nil && n.Status.Hindrance == client.HindranceRemoved }

// Sealed reports whether the node's own status or the member list shows it as sealed.
func (n Node) Sealed() bool {
	if n.Status != nil {
		return n.Status.Initialized && n.Status.Sealed && !n.Removed()
	}
	return n.Member != nil && n.Member.Alive && n.Member.Sealed
}

// A Surveyor polls one cluster. It keeps its connections and remembers the members' addresses, so it keeps working when the nodes
// in Addresses are gone. The caller must Close it. Look is not safe for concurrent use.
type Surveyor struct {
	Addresses []string
	// Connect creates a client for one node. The client should not retry.
	Connect func(address string) (*client.Client, error)
	// Patience is the timeout of each request.
	Patience time.Duration

	known map[string]lastSeen // by id

	mu      sync.Mutex
	clients map[string]*client.Client
}

// A lastSeen is a member's last known name and address. The cluster does not report them for a member that is down.
type lastSeen struct{ name, address string }

// Prepare creates the clients for Addresses, so that a configuration error is not reported as an unreachable node.
func (s *Surveyor) Prepare() error {
	for _, address := range s.Addresses {
		if _, err := s.client(address); err != nil {
			return err
		}
	}
	return nil
}

// Look polls all nodes once.
func (s *Surveyor) Look(ctx context.Context) *Cluster {
	c := &Cluster{}
	s.pollAddresses(ctx, c, s.Addresses)
	var more []string
	for id, last := range s.known {
		if c.responded(id) == nil {
			more = append(more, last.address)
		}
	}
	for _, n := range c.Nodes { // a sealed node knows where the leader is
		if n.Status != nil && c.responded(n.Status.LeaderID) == nil {
			more = append(more, n.Status.LeaderAPIAddress)
		}
	}
	s.pollAddresses(ctx, c, more)
	members := s.listMembers(ctx, c)
	if c.Listed {
		s.pollMembers(ctx, c, members)
	}
	var all sync.WaitGroup
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Open() {
			all.Go(func() {
				n.Untold = s.Read(ctx, n.Address, Question{Path: "sys/metrics", Field: "samples"}, &n.Numbers)
				n.Counted = time.Now()
			})
		}
	}
	all.Wait()
	c.sort()
	c.Time = time.Now()
	return c
}

// responded returns the node that responded with an ID, or nil.
func (c *Cluster) responded(id string) *Node {
	return c.find(func(n Node) bool { return n.Status != nil && n.Status.NodeID == id })
}

func (c *Cluster) find(fits func(Node) bool) *Node {
	if i := slices.IndexFunc(c.Nodes, fits); i >= 0 {
		return &c.Nodes[i]
	}
	return nil
}

// pollAddresses concurrently requests the status of the addresses not yet queried. A node with two addresses counts once.
func (s *Surveyor) pollAddresses(ctx context.Context, c *Cluster, addresses []string) {
	var found []Node
	for _, address := range addresses {
		if at := func(n Node) bool { return n.Address == address }; address != "" && c.find(at) == nil && !slices.ContainsFunc(found, at) {
			found = append(found, Node{Name: address, Address: address})
		}
	}
	var all sync.WaitGroup
	for i := range found {
		n := &found[i]
		all.Go(func() {
			n.Silent = s.request(ctx, n.Address, 0, func(ctx context.Context, to *client.Client) error {
				status, err := to.Status(ctx)
				if err == nil {
					n.Status, n.Name = &status, cmp.Or(status.NodeName, status.NodeID)
				}
				return err
			})
		})
	}
	all.Wait()
	for _, n := range found {
		if n.Status == nil || c.responded(n.Status.NodeID) == nil {
			c.Nodes = append(c.Nodes, n)
		}
	}
}

// listMembers requests the member list, from the leader first, because a partitioned node considers all others dead.
func (s *Surveyor) listMembers(ctx context.Context, c *Cluster) (members []client.Member) {
	for _, leads := range []bool{true, false} {
		for _, n := range c.Nodes {
			if !n.Open() || n.Removed() || c.Outdated(n) || leads != (n.Status.Role == "leader") {
				continue
			}
			c.Unlisted = s.request(ctx, n.Address, 0, func(ctx context.Context, to *client.Client) (err error) {
				members, _, err = to.Operator.Members(ctx)
				return err
			})
			if c.Listed = c.Unlisted == nil; c.Listed || errors.Is(c.Unlisted, client.ErrDenied) {
				return members
			}
		}
	}
	return nil
}

// pollMembers queries the members that have not responded yet, and matches each member to its node.
func (s *Surveyor) pollMembers(ctx context.Context, c *Cluster, members []client.Member) {
	var more []string
	for _, m := range members {
		if c.responded(m.ID) == nil {
			more = append(more, m.APIAddress)
		}
	}
	s.pollAddresses(ctx, c, more)
	homes := map[string]lastSeen{}
	for _, m := range members {
		address := cmp.Or(m.APIAddress, s.known[m.ID].address)
		n := cmp.Or(c.responded(m.ID), c.find(func(n Node) bool { return n.Status == nil && n.Member == nil && n.Address == address }))
		if n == nil {
			c.Nodes = append(c.Nodes, Node{})
			n = &c.Nodes[len(c.Nodes)-1]
		}
		n.Member, n.Name = &m, cmp.Or(m.Name, s.known[m.ID].name, m.ID)
		homes[m.ID] = lastSeen{n.Name, n.Address}
	}
	s.known = homes
	c.Nodes = slices.DeleteFunc(c.Nodes, func(n Node) bool { return n.Member == nil && !slices.Contains(s.Addresses, n.Address) })
}

// A Question selects one field of a node's response at a path.
type Question struct {
	Path, Field string
	Parameters  map[string][]string
	Takes       time.Duration // extends the timeout
}

// Read requests a field from one node and decodes it into v. Safe for concurrent use.
func (s *Surveyor) Read(ctx context.Context, address string, q Question, v any) error {
	return s.request(ctx, address, q.Takes, func(ctx context.Context, to *client.Client) error {
		answer, err := to.Paths.Read(ctx, q.Path, client.PathOptions{Parameters: q.Parameters, Consistency: client.Local()})
		if err != nil {
			return err
		}
		return decodeField(answer, q.Field, v)
	})
}

func decodeField(answer *client.Answer, name string, v any) error {
	var fields map[string]json.RawMessage
	if err := answer.Decode(&fields); err != nil {
		return err
	}
	if json.Unmarshal(fields[name], v) != nil {
		return fmt.Errorf("the response has no %s that this release can read", name)
	}
	return nil
}

func (s *Surveyor) request(ctx context.Context, address string, takes time.Duration, question func(context.Context, *client.Client) error) error {
	to, err := s.client(address)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Patience+takes)
	defer cancel()
	return question(ctx, to)
}

func (s *Surveyor) client(address string) (*client.Client, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.clients[address]; c != nil {
		return c, nil
	}
	c, err := s.Connect(address)
	if err != nil {
		return nil, err
	}
	if s.clients == nil {
		s.clients = map[string]*client.Client{}
	}
	s.clients[address] = c
	return c, nil
}

// Close closes the connections.
func (s *Surveyor) Close() (err error) {
	for _, c := range s.clients {
		err = errors.Join(err, c.Close())
	}
	return err
}
