package operatorcmd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/keyshare"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

// Unless unsealing by peers is enabled, a node never gets keys from another one, because anyone with a stolen disk could request
// them too. So the key holder's own command sends their share to every node.

var errNotAll = errors.New("not all nodes have the share")

// An unsealing is the unseal state of one of several nodes.
type unsealing struct {
	address string
	member  *client.Member // as another node has described it; nil: it is in --address
	last    client.Ceremony
	err     error // the node is unreachable, or accepts no share
}

// unsealAll submits each share to every node of --address, and prints each node's progress. A single address stands for all nodes of
// its site. It fails if a node was not reached, or if a share was rejected.
func unsealAll(ctx context.Context, inv *cli.Invocation) error {
	var all []*unsealing
	for _, address := range inv.Nodes() {
		all = append(all, &unsealing{address: address})
	}
	next := keyshare.Read(ctx, inv)
	for given := 0; ; given++ {
		share, err := next()
		switch {
		case errors.Is(err, io.EOF) && given == 0:
			return errNoShareGiven()
		case errors.Is(err, io.EOF):
			return renderUnsealings(inv, all)
		case err != nil:
			return err
		}
		if err = submitToAll(ctx, inv, all, share); err == nil && len(all) == 1 {
			if problem := all[0].last.Problem; problem != "" { // so it has not named the others, which may be sealed
				return exit.Fail(exit.Usage, errors.New(problem), "That node is unsealed, but no other got the share: enter it again.")
			}
			all = append(all, othersThan(all)...)
			err = submitToAll(ctx, inv, all[1:], share)
		}
		if err != nil {
			return err
		}
		wrong := slices.IndexFunc(all, func(n *unsealing) bool { return n.err == nil && n.last.Problem != "" })
		if wrong >= 0 || !slices.ContainsFunc(all, func(n *unsealing) bool { return n.err != nil || !n.last.NotNeeded }) {
			tellIfNotNeeded(inv, all[max(wrong, 0)].last)
		}
	}
}

// othersThan returns the further nodes that some have named.
func othersThan(all []*unsealing) (others []*unsealing) {
	known := map[string]bool{}
	for _, n := range all {
		known[n.last.NodeID] = true
	}
	for _, n := range all {
		for _, m := range n.last.Others {
			if !known[m.ID] {
				known[m.ID] = true
				others = append(others, &unsealing{address: cmp.Or(m.APIAddress, m.Name, m.ID), member: &m})
			}
		}
	}
	return others
}

func (n *unsealing) submit(ctx context.Context, inv *cli.Invocation, share client.Share) error {
	if n.member != nil && !n.member.Alive {
		return errors.New("the first node has no contact with it")
	}
	c, err := inv.ConnectTo([]string{n.address})
	if err != nil {
		return err
	}
	defer c.Close() // nothing depends on that
	now, err := c.Operator.Unseal(ctx, share)
	if e := client.AsError(err); e != nil && e.Reason == client.ReasonShareRepeated {
		if now, err = c.Operator.CheckShare(ctx, share); err != nil { // only that names the others, but an earlier release lacks it
			now, err = c.Operator.UnsealProgress(ctx)
		}
	}
	if err == nil {
		n.last = now
	}
	return err
}

// submitToAll submits a share to all nodes concurrently. A share that one node rejects is wrong for all, unless it was a
// duplicate there.
func submitToAll(ctx context.Context, inv *cli.Invocation, all []*unsealing, share client.Share) error {
	var group sync.WaitGroup
	for _, n := range all {
		group.Go(func() { n.err = n.submit(ctx, inv, share) })
	}
	group.Wait()
	for _, n := range all {
		if errors.Is(n.err, client.ErrShare) {
			return n.err
		}
	}
	return nil
}

func renderUnsealings(inv *cli.Invocation, all []*unsealing) error {
	type view struct {
		Address      string   `json:"address"`
		Sealed       bool     `json:"sealed"`
		Threshold    int      `json:"threshold,omitempty"`
		ShareIndexes []uint32 `json:"share_indexes,omitempty"`
		Error        string   `json:"error,omitempty"`
	}
	var views []view
	var failed error
	reached := false
	for _, n := range all {
		if n.err != nil {
			views = append(views, view{Address: n.address, Sealed: true, Error: n.err.Error()})
			failed = n.err
			continue
		}
		reached = true
		views = append(views, view{n.address, n.last.Sealed, n.last.Threshold, n.last.ShareIndexes, ""})
	}
	if !reached {
		return failed
	}
	err := inv.Render(views, func(out io.Writer) {
		for i, n := range all {
			if n.err != nil {
				show.Row(out, n.address, "not reached: "+views[i].Error)
			} else {
				show.Row(out, n.address, ceremonyText(n.last))
			}
		}
	})
	for _, n := range othersThan(all) {
		if n.member.Sealed && failed == nil {
			inv.Warn([]string{"the node " + n.address + " is sealed or down, and did not get the share"})
		}
	}
	if err == nil && failed != nil {
		return exit.Fail(exit.Waiting, errNotAll, "Submit it again when they are reachable. Submitting a share twice is harmless.")
	}
	return err
}
