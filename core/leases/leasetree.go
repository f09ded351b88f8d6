package leases

import (
	"cmp"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// maxTree bounds how many nodes a tree has.
const maxTree = 1000

// LeaseTree shows everything that is revoked with a token or lease: the tokens and leases that it owns, recursively.
func (t *Tx) LeaseTree(r *conclavev1.TreeLeasesRequest) (*conclavev1.TreeLeasesResponse, error) {
	grown := tree{t, &conclavev1.TreeLeasesResponse{}}
	root, err := grown.root(r)
	if err != nil {
		return nil, err
	}
	return grown.resp, grown.build(root, 0)
}

// A tree builds the response of LeaseTree.
type tree struct {
	t    *Tx
	resp *conclavev1.TreeLeasesResponse
}

// root returns the lease at the root of the tree.
func (g tree) root(r *conclavev1.TreeLeasesRequest) (fsm.Key, error) {
	switch {
	case r.Id != "" && r.Accessor != "":
		return nil, engine.Invalid("name a lease or the accessor of a token, not both")
	case r.Id != "":
		key, _, err := g.t.usableLease(r.Id)
		return key, err
	case r.Accessor != "":
		token, err := g.t.Tokens.TokenByAccessor(r.Accessor)
		if err == nil && token == nil {
			err = &engine.NotFoundError{What: "token with this accessor"}
		}
		if err != nil {
			return nil, err
		}
		return token.LeaseKey, nil
	}
	if g.t.Tokens.Who == nil || g.t.Tokens.Who.Lease == nil {
		return nil, engine.Invalid("a batch token has no leases of its own")
	}
	return g.t.Tokens.Who.Lease, nil
}

// build adds the lease at key and everything that it owns. The recursion ends, because granting a lease limits
// its depth.
func (g tree) build(key fsm.Key, depth uint32) error {
	if len(g.resp.Nodes) == maxTree {
		g.resp.More = true
		return nil
	}
	node, err := g.node(key)
	if err != nil || node == nil {
		return err
	}
	node.Depth = depth
	g.resp.Nodes = append(g.resp.Nodes, node)
	owned, err := g.t.View.Owned(key)
	if err != nil {
		return err
	}
	for !g.resp.More && owned.Next() {
		if err := g.build(owned.Key(), depth+1); err != nil {
			errClose := owned.Close()
			return cmp.Or(err, errClose)
		}
	}
	return owned.Close()
}

// node describes a valid lease that clients can name: one with a lease id, or a token. It returns nil for any other.
func (g tree) node(key fsm.Key) (*conclavev1.LeaseNode, error) {
	l, usable, err := g.t.View.Lease(key)
	if err != nil || l == nil || !usable {
		return nil, err
	}
	node := &conclavev1.LeaseNode{State: l.State.String(), ExpiresAt: timestamppb.New(l.Ends().Time())}
	switch fsm.Space(key[0]) {
	case txn.SpaceLease:
		segments, err := g.t.Barrier.Unblind(txn.SpaceLease, key)
		if err != nil {
			return nil, err
		}
		node.Id = engine.Path(segments).String()
		return node, nil
	case txn.SpaceToken:
		who, err := g.t.Tokens.IdentityAt(key)
		if err != nil || who == nil {
			return nil, err
		}
		node.Accessor, node.DisplayName = who.Token.Accessor, who.Token.Name
		return node, nil
	}
	return nil, nil
}
