package server

import (
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// With join.wait all nodes start with the same settings, as the pods of a StatefulSet must. An operator initialises one of them,
// and puts a join token where the others wait for it.
//
// Invariant: a waiting node never initialises a second cluster next to one that it can detect. An empty node among members has
// lost its disk, or got the wrong one.

const (
	// waitPause is the minimum time between reads of the token file.
	waitPause = 500 * time.Millisecond
	// rejectedPause is the time before a rejected token is tried again. Each attempt appears in the members' audit log.
	rejectedPause = 10 * time.Second
)

// joinWhenInvited runs until the node is a member, or closed.
func (n *Node) joinWhenInvited() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-n.closed:
			cancel()
		case <-ctx.Done():
		}
	}()
	n.logger.Info("this node is empty, and waits for a join token or for 'conclave operator init'", "file", n.cfg.Join.TokenFile)
	var failed JoinToken // the last token that was rejected
	var failedAt time.Time
	var logged string
	for {
		if backoff.Sleep(ctx, waitPause+rand.N(waitPause)) != nil { // jitter, so that nodes that get the token together do not all ask at once
			return
		}
		if _, m := n.identityAndMember(); m != nil && n.settled() {
			return
		}
		token, err := n.cfg.Join.ReadToken(bounded.Config.ReadFile)
		if errors.Is(err, fs.ErrNotExist) || err == nil && token == failed && time.Since(failedAt) < rejectedPause {
			continue
		}
		if err == nil {
			err = n.tryToJoin(ctx, token)
			failed, failedAt = token, time.Now()
		}
		if err == nil || ctx.Err() != nil || err.Error() == logged {
			continue
		}
		logged = err.Error()
		next := "put the token of 'conclave operator join-token' into " + n.cfg.Join.TokenFile
		if refusal := (*JoinError)(nil); errors.As(err, &refusal) {
			next = refusal.Hint
		}
		n.logger.Warn("this node is empty and has not joined; it keeps trying", "error", err, "next", next)
	}
}

// settled reports whether the node is a member permanently. During initialisation its membership may still be rolled back.
func (n *Node) settled() bool {
	n.changing.Lock()
	defer n.changing.Unlock()
	_, m := n.identityAndMember()
	return m != nil
}

// tryToJoin presents the token to the members. A local failure is fatal for the node, because it may already have been admitted.
func (n *Node) tryToJoin(ctx context.Context, token JoinToken) error {
	members := n.cfg.Join.membersAround(ctx)
	if len(members) == 0 {
		return &JoinError{"no node in join.addresses responds as a member of a cluster",
			"start the members; if their data is permanently lost, remove the join token, and restore a snapshot on one node"}
	}
	n.changing.Lock()
	defer n.changing.Unlock()
	if _, m := n.identityAndMember(); m != nil {
		return nil
	}
	err := n.joinAt(ctx, members, token.Reveal())
	if refusal := (*JoinError)(nil); err != nil && !errors.As(err, &refusal) && ctx.Err() == nil {
		n.fail(err)
	}
	return err
}

// membersAround returns the addresses in join.addresses at which a member of any cluster responds.
func (c JoinConfig) membersAround(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	found := slices.Clone(c.Addresses)
	var asked sync.WaitGroup
	for i, address := range found {
		asked.Go(func() {
			if ClusterAt(ctx, address) == "" {
				found[i] = ""
			}
		})
	}
	asked.Wait()
	return sliceops.Remove(found, "")
}

// checkMayBootstrap rejects initialising a node that is waiting to join a cluster, if there is any sign of that cluster.
func (c JoinConfig) checkMayBootstrap(ctx context.Context) error {
	if !c.Wait {
		return nil
	}
	const second = ": this node would create a second cluster"
	if members := c.membersAround(ctx); len(members) > 0 {
		return reject(conclavev1.Reason_REASON_CONFLICT, members[0]+" belongs to a cluster"+second,
			"let this node join: put a token of 'conclave operator join-token' into its join.token_file")
	}
	if _, err := os.Stat(c.TokenFile); !errors.Is(err, fs.ErrNotExist) {
		return reject(conclavev1.Reason_REASON_CONFLICT, "a join token is present, so a cluster already exists"+second,
			"start the members; if their data is permanently lost, delete the file named by join.token_file, and try again")
	}
	return nil
}
