// Package upkeep stores the state of the leader's background jobs: snapshot schedules, automatic key rotation, rewrap progress,
// the version history, and the anchors of the audit logs. Packages duties and backup/keeper run the jobs.
package upkeep

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Tx is the part of a transaction that background jobs use.
type Tx struct {
	*txn.Tx
	Custody *custody.Tx
	Leases  *leases.Tx
}

// A Cluster runs the transactions of background jobs. They fail with seal.ErrSealed while the node is sealed.
type Cluster interface {
	// Look runs read on this node's local state.
	Look(ctx context.Context, read func(*Tx) error) error
	// Commit commits what stage adds to the batch. After a conflict it calls stage again on a newer view.
	Commit(ctx context.Context, stage func(*Tx) error) error
	// Step is Commit as a request by the cluster itself, which is audited under this name and path.
	Step(ctx context.Context, name, path string, change func(*Tx) error) error
}

// A statusRecord is an encrypted JSON record. Each starts with its format number, of which there is only one so far.
type statusRecord struct {
	Format int `json:"format"`
}

const statusFormat = 1

func (n *statusRecord) format() *int { return &n.Format }

// readStatus reads the record at key into n, or leaves n empty if there is none. what names the record in errors.
func (t *Tx) readStatus(key fsm.Key, n interface{ format() *int }, what string) error {
	r, value, err := t.Read(key)
	if err != nil || r == nil {
		return err
	}
	if err := json.Unmarshal(value, n); err != nil {
		return fmt.Errorf("reading %s: %w", what, err)
	}
	if format := *n.format(); format != statusFormat {
		return fmt.Errorf("reading %s: format %d is not known here", what, format)
	}
	return nil
}

func (t *Tx) putStatus(key fsm.Key, n interface{ format() *int }) error {
	*n.format() = statusFormat
	value, err := json.Marshal(n)
	if err != nil {
		return fmt.Errorf("encoding a status record: %w", err)
	}
	return t.Put(key, value, nil)
}

// anchors are past heads of one node's audit log.
type anchors struct {
	statusRecord
	Node    string         `json:"node"`
	Anchors []audit.Anchor `json:"anchors"` // the oldest first
}

func (t *Tx) anchorsAt(key fsm.Key) (all anchors, err error) {
	err = t.readStatus(key, &all, "the anchors of an audit log")
	return all, err
}

// ErrAnchorAhead: the stored anchor is newer than the audit log's own head.
var ErrAnchorAhead = errors.New("the audit log is behind its anchor: its file was replaced or truncated")

// AddAnchor stages the head of a node's audit log, unless it is the newest one already.
func (t *Tx) AddAnchor(node string, head audit.Head, now time.Time) error {
	key, err := t.Barrier.Blind(txn.SpaceAnchor, []string{node})
	if err != nil {
		return err
	}
	log, err := t.anchorsAt(key)
	if err != nil {
		return err
	}
	if n := len(log.Anchors); n > 0 {
		switch last := log.Anchors[n-1].Head; {
		case last == head:
			return nil
		case last.Seq >= head.Seq:
			return ErrAnchorAhead // keep the stored anchor, which is the evidence
		}
	}
	log.Node, log.Anchors = node, audit.Keep(log.Anchors, audit.Anchor{Head: head, Time: now.UTC()})
	return t.putStatus(key, &log)
}

// LastAnchor returns the newest known head of a node's audit log, or the zero Head if none is known.
func (t *Tx) LastAnchor(node string) (audit.Head, error) {
	key, err := t.Barrier.Blind(txn.SpaceAnchor, []string{node})
	if err != nil {
		return audit.Head{}, err
	}
	log, err := t.anchorsAt(key)
	if err != nil || len(log.Anchors) == 0 {
		return audit.Head{}, err
	}
	return log.Anchors[len(log.Anchors)-1].Head, nil
}

// AuditAnchors returns the anchors of each node's audit log, the oldest first. Nodes that were removed are among
// them, because their logs are still there.
func (t *Tx) AuditAnchors() (map[string][]audit.Anchor, error) {
	all := map[string][]audit.Anchor{}
	err := txn.Each(t.View, fsm.Records, fsm.Key{byte(txn.SpaceAnchor)}, func(key fsm.Key) error {
		log, err := t.anchorsAt(key)
		all[log.Node] = log.Anchors
		return err
	})
	return all, err
}

var keyRotationKey = fsm.Key{byte(txn.SpaceAuthority), txn.RecordKeyRotation}

type keyRotation struct {
	statusRecord
	Interval time.Duration `json:"interval"`
}

// minKeyAge keeps a typing error from filling the keyring, which every node has in memory.
const minKeyAge = 24 * time.Hour

// KeyRotation returns the age at which the data key is rotated automatically, or 0 for never.
func (t *Tx) KeyRotation() (time.Duration, error) {
	var r keyRotation
	err := t.readStatus(keyRotationKey, &r, "the data key rotation settings")
	return r.Interval, err
}

// SetKeyRotation stages the age at which the data key is rotated automatically.
func (t *Tx) SetKeyRotation(interval time.Duration) error {
	if interval != 0 && interval < minKeyAge {
		return engine.Invalid("interval must be at least 24h; 'conclave operator rotate' rotates the data key now")
	}
	return t.putStatus(keyRotationKey, &keyRotation{Interval: interval})
}

// RotationDue reports whether the data key is too old.
func (t *Tx) RotationDue(now time.Time) (bool, error) {
	interval, err := t.KeyRotation()
	if err != nil || interval == 0 {
		return false, err
	}
	_, since, err := t.Custody.KeyStatus()
	return err == nil && now.Sub(since) >= interval, err
}

var versionsKey = fsm.Key{byte(txn.SpaceAuthority), txn.RecordVersions}

type versions struct {
	statusRecord
	Versions []VersionRun `json:"versions"` // the oldest first
}

// A VersionRun is a version of Conclave, and when a node with it first became leader.
type VersionRun struct {
	Version string    `json:"version"`
	Since   time.Time `json:"since"` // cluster time
}

// VersionHistory lists the versions that leaders have run, oldest first. It starts with the first release that kept this list.
func (t *Tx) VersionHistory() ([]VersionRun, error) {
	var row versions
	err := t.readStatus(versionsKey, &row, "the history of versions")
	return row.Versions, err
}

// AddVersion stages adding the leader's version to the history, unless it is already there.
func (t *Tx) AddVersion(version string, now time.Time) error {
	runs, err := t.VersionHistory()
	if err != nil || slices.ContainsFunc(runs, func(v VersionRun) bool { return v.Version == version }) {
		return err
	}
	return t.putStatus(versionsKey, &versions{Versions: append(runs, VersionRun{Version: version, Since: now.UTC()})})
}

// A RewrapStatus is the progress of re-encrypting old values with a newer data key.
type RewrapStatus struct {
	Key          uint32    // the target: all values will have this data key or a later one; 0: no rewrap was requested
	Began, Ended time.Time // Ended is zero while it is still running
	Total, Done  uint64
}

func (t *Tx) RewrapStatus() (s RewrapStatus, err error) {
	var row storev1.Rewrap
	there, err := t.Peek(txn.RewrapKey, &row)
	if err != nil || !there {
		return s, err
	}
	s = RewrapStatus{Key: row.Key, Began: row.BeganAt.AsTime(), Total: row.Total, Done: row.Done}
	if row.EndedAt != nil {
		s.Ended = row.EndedAt.AsTime()
	}
	return s, nil
}

// StartRewrap stages a request to re-encrypt all values with the current data key, and returns that key.
func (t *Tx) StartRewrap() (key uint32, err error) {
	if t.View.FeatureLevel() < levels.Reseal {
		return 0, engine.Invalid("a member runs an earlier release, which cannot re-encrypt values: upgrade all nodes first")
	}
	active, err := t.Barrier.ActiveKey()
	if err != nil {
		return 0, err
	}
	var row storev1.Rewrap
	if _, err := t.Message(txn.RewrapKey, &row); err != nil {
		return 0, err
	}
	if row.Key == active { // it is done or running
		return active, nil
	}
	return active, t.PutMessage(txn.RewrapKey, &storev1.Rewrap{Key: active, BeganAt: timestamppb.New(t.Now())}, nil)
}

// RepeatRewrap restarts the rewrap if one was ever requested, because restored data has the data keys of its snapshot.
func (t *Tx) RepeatRewrap() error {
	var row storev1.Rewrap
	if _, err := t.Message(txn.RewrapKey, &row); err != nil || row.Key == 0 {
		return err
	}
	return t.PutMessage(txn.RewrapKey, &storev1.Rewrap{Key: row.Key, BeganAt: timestamppb.New(t.Now())}, nil)
}
