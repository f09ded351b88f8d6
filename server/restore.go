package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/backup"
	"github.com/conclave-secrets/conclave/backup/contents"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// RestoreSnapshot implements grpc.Node. A node without a cluster creates a new one from the snapshot. A member restores its
// cluster in place.
func (n *Node) RestoreSnapshot(ctx context.Context, c core.Caller, shares []string, r io.Reader,
	permitted func()) (answer *conclavev1.RestoreSnapshotResponse, err error) {
	return n.RestoreSnapshotWith(ctx, c, shares, core.RestoreOptions{}, r, permitted)
}

// RestoreSnapshotWith is RestoreSnapshot with options. See transport.Restore.
func (n *Node) RestoreSnapshotWith(ctx context.Context, c core.Caller, shares []string, o core.RestoreOptions, r io.Reader,
	permitted func()) (answer *conclavev1.RestoreSnapshotResponse, err error) {
	if !n.changing.TryLock() {
		return nil, errRestoring()
	}
	defer n.changing.Unlock()
	_, m := n.identityAndMember()
	switch {
	case m != nil && o.WaitForShares:
		err = reject(conclavev1.Reason_REASON_INVALID, "this node belongs to a cluster, whose restore needs no key shares",
			"send the request to a node with an empty data directory")
	case m != nil:
		answer, err = n.restoreInPlace(ctx, m, c, o, r, permitted)
	case o.DryRun || o.KeepAccess:
		err = reject(conclavev1.Reason_REASON_INVALID, "this node belongs to no cluster, so it has no users and permissions to keep or compare",
			"restore without options, or send the request to a node of the running cluster")
	case o.WaitForShares && len(shares) > 0:
		err = reject(conclavev1.Reason_REASON_INVALID, "the request has key shares, and also asks to wait for them", "omit one of the two")
	default:
		permitted() // unauthenticated, like Init: the node holds nothing yet
		answer, err = n.bootstrapFromSnapshot(ctx, c, shares, o.WaitForShares, r)
	}
	return answer, explainBadFile(err)
}

func errRestoring() error {
	return reject(conclavev1.Reason_REASON_CONFLICT, "this node is busy with another restore, or is joining a cluster", "try again when that is done")
}

func explainBadFile(err error) error {
	if bad, is := errors.AsType[*backup.BadFileError](err); is {
		return reject(conclavev1.Reason_REASON_INVALID, bad.Error(), bad.Hint)
	}
	return err
}

// bootstrapFromSnapshot creates a cluster from a snapshot, with this node as its only member. As in Init, the identity file is
// the commit point.
func (n *Node) bootstrapFromSnapshot(ctx context.Context, c core.Caller, given []string, wait bool,
	r io.Reader) (_ *conclavev1.RestoreSnapshotResponse, err error) {
	id, _ := n.identityAndMember()
	if err := n.cfg.Join.checkMayBootstrap(ctx); err != nil {
		return nil, err
	}
	if err := wipe(n.cfg.DataDir); err != nil {
		return nil, fmt.Errorf("clearing the data directory: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, wipe(n.cfg.DataDir))
		}
	}()
	taken, err := n.dir.unpackHere(r)
	if err != nil {
		return nil, err
	}
	var shares []enteredShare
	for _, text := range given {
		shares = append(shares, enteredShare{text, c.Address})
	}
	if wait {
		waiting := newWaitingRestore(id.NodeID, taken.cfg, n.logger)
		n.waitingRestore.Store(waiting)
		defer func() {
			n.waitingRestore.Store(nil)
			waiting.end(err)
		}()
		n.logger.Info("a restore is waiting for its key shares", "threshold", taken.cfg.Threshold(), "from", c.Address)
		if shares, err = waiting.await(ctx); err != nil {
			return nil, err
		}
	}
	return n.foundCluster(ctx, id, taken, shares)
}

// foundCluster starts a cluster from the snapshot that is unpacked in the data directory.
func (n *Node) foundCluster(ctx context.Context, id *identity, taken *unpacked, shares []enteredShare) (*conclavev1.RestoreSnapshotResponse, error) {
	var texts []string
	for _, share := range shares {
		texts = append(texts, share.text)
	}
	if err := contents.Check(rand.Reader, taken.cfg, taken.proof, texts); err != nil {
		return nil, err
	}
	f, err := core.Refound(rand.Reader, localTime(), taken.cfg)
	if err != nil {
		return nil, err
	}
	founder, err := id.inSite(n.cfg.Site).enroll(f, n.cfg.API.Advertise, n.cfg.Peer.Advertise)
	if err != nil {
		return nil, err
	}
	err = n.bootstrap(ctx, founder, startFromSnapshot, func(m *member) error { return n.takeOver(ctx, m, f, taken, shares) })
	if err != nil {
		return nil, err
	}
	_, m := n.identityAndMember()
	index, _ := m.machine.Applied()
	n.logger.Info("cluster restored", "cluster", founder.Cluster, "node", founder.NodeID, "taken", taken.about.Conclave.TakenAt)
	return &conclavev1.RestoreSnapshotResponse{ClusterId: founder.Cluster, Index: index, TakenAt: timestamppb.New(taken.about.Conclave.TakenAt),
		Quarantined: true, CaPem: founder.AuthorityPEM}, nil
}

// unpacked describes a snapshot that was loaded into a state machine.
type unpacked struct {
	about backup.Manifest
	proof backup.Seal
	cfg   seal.Config
}

// unpack loads a snapshot into a state machine.
func unpack(machine *fsm.Machine, r io.Reader) (*unpacked, error) {
	var out unpacked
	var err error
	out.about, out.proof, err = backup.Read(r, func(m backup.Manifest, body io.Reader) error {
		if err := contents.CheckLevel(m); err != nil {
			return err
		}
		return machine.Restore(body)
	})
	if err != nil {
		return nil, err
	}
	view, err := machine.View()
	if err != nil {
		return nil, err
	}
	cfg, there, err := custody.ReadSealConfig(view)
	out.cfg = cfg
	if err = errors.Join(err, view.Close()); err == nil && !there {
		err = &backup.BadFileError{Problem: "does not contain a cluster", Hint: "take another snapshot"}
	}
	return &out, err
}

// takeOver unseals the node with the snapshot's key shares, and makes the cluster independent of the original.
func (n *Node) takeOver(ctx context.Context, m *member, f *core.Founding, taken *unpacked, shares []enteredShare) error {
	for _, share := range shares {
		if err := m.shares.unsealWith(ctx, taken.cfg, []string{share.text}, share.from); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, bootstrapTimeout)
	defer cancel()
	if err := m.node.AwaitLeader(ctx); err != nil {
		return err
	}
	if err := m.services.Pipeline.TakeOver(ctx, f, m.id.NodeID, localTime()); err != nil {
		return err
	}
	m.node.RaiseLevel(ctx) // the snapshot may be from an earlier release
	close(m.jobs.begun)
	m.unsealing.announceSealed(ctx, false)
	return nil
}

// Adopt implements grpc.Node.
func (n *Node) Adopt(ctx context.Context, c core.Caller, r *conclavev1.AdoptRequest) (*conclavev1.AdoptResponse, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	done, err := core.Send[*conclavev1.AdoptResponse](ctx, m.services.Pipeline, c, r)
	if done.GetWasQuarantined() {
		n.logger.Warn("this cluster was a copy and is now adopted: it revokes, renews and rotates credentials in external systems; " +
			"make sure that the original stays stopped")
	}
	return done, err
}

// asideDir is the staging directory for an in-place restore.
const asideDir = "restoring"

// restoreInPlace restores the cluster to one of its own snapshots. Nothing changes until the whole file has been verified.
func (n *Node) restoreInPlace(ctx context.Context, m *member, c core.Caller, o core.RestoreOptions, r io.Reader,
	permitted func()) (answer *conclavev1.RestoreSnapshotResponse, err error) {
	err = withUpload(ctx, m.services.Pipeline, m.dir, c, r, permitted, func(old *fsm.Machine, taken *unpacked) error {
		barrier, err := m.gate.Barrier()
		if err != nil {
			return err
		}
		if !contents.OwnSums(barrier, taken.proof) {
			return reject(conclavev1.Reason_REASON_INVALID, "the snapshot was sealed by another cluster, "+taken.about.Conclave.ClusterID+", or was altered",
				"restore it on a node with an empty data directory, with its own shares; the file of a fenced node needs 'conclave backup authenticate' first")
		}
		if answer, err = m.services.Pipeline.RestoreAndReport(ctx, c, old, o); err != nil {
			return err
		}
		if !o.DryRun {
			n.logger.Warn("the cluster was restored from a snapshot; repeat any later changes that are still needed, which the audit log lists",
				"taken", taken.about.Conclave.TakenAt, "index", answer.Index,
				"keep_access", o.KeepAccess, "access_changes", len(answer.AccessChanges))
		}
		answer.ClusterId, answer.TakenAt = taken.about.Conclave.ClusterID, timestamppb.New(taken.about.Conclave.TakenAt)
		return nil
	})
	return answer, err
}

// withUpload authorizes a restore, calls permitted, and loads a snapshot into a temporary state machine. Node.changing must be held.
func withUpload(ctx context.Context, p *core.Pipeline, dir *dataDir, c core.Caller, r io.Reader, permitted func(),
	use func(*fsm.Machine, *unpacked) error) (err error) {
	if _, err := p.Permit(ctx, c,
		core.Act{Path: core.SnapshotPath, Capability: policy.CapabilityUpdate, Sudo: true, Quorum: true}); err != nil {
		return err
	}
	permitted()
	aside := filepath.Join(dir.path, asideDir)
	if err := os.RemoveAll(aside); err != nil { // left by a killed process
		return fmt.Errorf("clearing the directory for the snapshot: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(aside)) }()
	return dir.withMachine(asideDir, func(old *fsm.Machine) error {
		taken, err := unpack(old, r)
		if err != nil {
			return err
		}
		return use(old, taken)
	})
}
