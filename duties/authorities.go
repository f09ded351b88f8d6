package duties

import (
	"context"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Whoever has stolen the CA key from an unsealed node can forge any member's certificate indefinitely. So an operator can rotate
// the CA, in steps that disconnect no node and no client:
//
//	members trust         A         A, B         B, A         B
//	members present       A         A            B            B
//	                      ─ begin ─►  ─ finish ─►  ─ drop ─►
//
// The operator takes the first two steps: begin, then give clients the new ca.pem with both CAs, then finish. The leader takes
// the other steps.
//
// Invariant: no member is left behind. Before each of its steps, the leader waits until all members have adopted the previous
// one. A gossip key rotation does not wait for a member that stays unreachable, because the others can give it the key later.
// Here they could not, because neither side would trust the other. So the rotation waits until a member that is down returns or
// is removed.
//
// Invariant: a certificate from A is not enough to get one from B. Each member signs its own, with the CA key from the encrypted
// store, which proves that it is unsealed. A sealed member trusts both CAs, and the rotation waits until it is unsealed.
//
// Example: n3 is down when the operator begins the rotation and finishes it at once. Nothing more happens until n3 is back. It
// reads in the log that B is trusted, and reports that it has adopted that. Then all three members switch to certificates from B,
// n3 as soon as it is unsealed, and stop trusting A.

// authorityNotice is how many polls a step waits before it logs the nodes that it is waiting for.
const authorityNotice = 120

// ChangeAuthority takes the leader's steps in a CA rotation, each when the members are ready for it.
func (d *Duties) ChangeAuthority(ctx context.Context, members Followers, pace time.Duration) {
	d.runner().RunOne(ctx, jobs.ClusterCA.At(pace), d.authorityStep(members))
}

func (d *Duties) authorityStep(members Followers) jobs.Step {
	waited := 0
	return jobs.Plain(func(ctx context.Context) error { return d.AdvanceAuthority(ctx, members, &waited) })
}

// AdvanceAuthority takes the next step if there is one and no member is behind.
func (d *Duties) AdvanceAuthority(ctx context.Context, followers Followers, waited *int) error {
	members := followers.Members()
	if len(members) == 0 {
		return nil
	}
	var trust custody.Trust
	var ring custody.GossipRing
	err := d.cluster.Look(ctx, func(t *upkeep.Tx) (err error) {
		if trust, err = t.Custody.Trust(); err == nil {
			ring, err = t.Custody.GossipRing()
		}
		return err
	})
	if err != nil || trust.Due() == custody.NoStep || ring.Revision == 0 { // without the gossip keys' record, the joining nodes are unknown
		return err
	}
	// Nodes that were admitted before the last step will soon be members, and must adopt that step too.
	behind, revisions := ring.Joining(members, d.now()), followers.Revisions(ctx)
	for _, id := range members {
		if trust.Awaits(revisions[id]) {
			behind = append(behind, id)
		}
	}
	if len(behind) > 0 {
		if *waited++; *waited%authorityNotice == 0 {
			slices.Sort(behind)
			d.logger.Warn("CA rotation is waiting for these nodes: each must be running and unsealed, or be removed", "nodes", behind)
		}
		return nil
	}
	*waited = 0
	if err := d.CommitAuthority(ctx, trust.Due(), trust.Revision); err != nil {
		return err
	}
	d.logger.Info("CA rotation has advanced", "step", string(trust.Due()))
	return nil
}

// CommitAuthority commits a step. It does nothing if the trusted CAs have changed since the step was decided.
func (d *Duties) CommitAuthority(ctx context.Context, step custody.Step, decided fsm.Revision) error {
	return d.cluster.Step(ctx, "authority", "sys/members/authority", func(t *upkeep.Tx) error {
		trust, err := t.Custody.Trust()
		if err != nil || trust.Revision != decided {
			return err
		}
		if step == custody.DropLast {
			trust.Last, trust.Finishing = nil, false
			return t.Custody.PutTrust(trust)
		}
		var kept storev1.Authority
		if _, err := t.Message(custody.AuthorityKey, &kept); err != nil {
			return err
		}
		trust.Current, trust.Next, trust.Last = trust.Next, nil, trust.Current
		// The first of these removes the old CA's key.
		if err := t.PutMessage(custody.AuthorityKey, kept.Next, nil); err != nil {
			return err
		}
		return t.Custody.PutTrust(trust)
	})
}
