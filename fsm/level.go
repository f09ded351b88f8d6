package fsm

import (
	"fmt"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// A cluster has a feature level: the newest data format that all its members understand. Nothing above it is written to the log
// or the state, so nodes of two releases can work together, and nodes can be downgraded until the level rises. The leader raises
// it when every member supports a higher one (package cluster).
//
// A released level never changes (internal/compat/releases lists them).
// To add something to commands or rows: give it a constant in package levels, document it
// below, and write it only when View.FeatureLevel has reached that level. Data from lower levels stays readable forever. Fields of
// records, policy keywords and mount types get their level in internal/compat/levels/levels.txt.
//
//	1  the formats of the first release
//	2  the meta row names the release that the level needs; values above 4 MiB; large entries are
//	   split into chunks in the log, and a node's own snapshots are empty (package cluster)
//	3  changes are signed (bundle.go)
//	4  gossip key rotation (package core); a secret version can be undeleted for a limited time
//	5  in-place restore from a snapshot (restore.go); unsealed members follow a rekey (package core);
//	   values are re-encrypted in place (reseal.go); CA rotation (package core)
//	6  a version records the entry that created it; a voter reports the newest term in which it may
//	   have voted (package cluster)
//	7  the restoring entry carries over what must not be rolled back (carryover.go); the seal
//	   configuration is never rolled back (sealed.go); old signing keys are distrusted once all values
//	   use the new data key (bundle.go); read replicas (package cluster); entities and groups, and
//	   their logins (package core); a node's log may have a journal (package raftlog)
//	8  a snapshot schedule may use the node's IAM role (package core/sys); issuers of credentials, fingerprints of fields,
//	   usage by ids and incidents that the leader runs (package core); a batch may have more than 256 guards;
//	   every leader can advance cluster time on request (package server); accessors from Vault, whose aliases match in any
//	   case (package core/people); cheaper checksums of large versions (sum.go) and large log entries (package raftlog);
//	   a record may count towards a tally (row.go)
//	9  a restore can keep secrets with their versions (carryover.go); the former paths of mounts (package core/mounts);
//	   who is behind TLS certificates, ACME accounts, connections and credentials that cannot be revoked (package core)
//	10 incident steps for a suspect's changes; the tokens behind approvals and overrides; revocations and leaked values that
//	   outlive their mount, issuer or incident (package core)
//	11 a child token may be limited to its own policies (package core); the list of removed nodes, and the beginnings of
//	   terms (consensus.go); the journal of a node's log may have its term and its vote (package raftlog);
//	   a log entry names a committed index (package cluster); variables refer to static roles (package workspace), and those
//	   remember the secrets that they have revoked (package staticrole); inventory updates (package reports); the time of the last restore (package core)
const (
	LevelFirst = levels.First
	// FeatureLevel is the highest level that this version supports.
	FeatureLevel = levels.Current

	levelLargeValues uint64 = 2
	LevelPieces             = levels.Pieces
	LevelNotes              = levels.Notes
	LevelSigned             = levels.Signed
	LevelGossipKeys         = levels.GossipKeys
	LevelRestoreFor         = levels.RestoreFor
	// LevelRestore is the first level with OpRestore.
	LevelRestore       uint64 = 5
	LevelReseal               = levels.Reseal
	LevelRekey                = levels.Rekey
	LevelAuthorities          = levels.Authorities
	LevelMade                 = levels.Made
	LevelVouch                = levels.Vouch
	LevelPresent              = levels.Present
	LevelTrustOnly            = levels.TrustOnly
	LevelReaders              = levels.Readers
	LevelPeople               = levels.People
	LevelJournal              = levels.Journal
	LevelIAMRole              = levels.IAMRole
	LevelRevocation           = levels.Revocation
	LevelHandover             = levels.Handover
	LevelAuthors              = levels.Authors
	LevelRecordTallies        = levels.RecordTallies
	LevelFastSums             = levels.FastSums
	LevelKeptSecrets          = levels.KeptSecrets
	LevelRequesters           = levels.Requesters
)

// maxVersionName bounds the name of a version in the meta row, in bytes.
const maxVersionName = 64

// A LevelError means that the cluster is at a feature level that a node does not support.
type LevelError struct {
	Level   uint64
	Known   uint64 // the highest level that the node supports
	Version string // a version that supports Level; empty: unknown
}

func (e *LevelError) Error() string {
	need := "a newer version is needed"
	if e.Version != "" {
		need = fmt.Sprintf("version %s, or a newer one, is needed", e.Version)
	}
	return fmt.Sprintf("the cluster is at feature level %d, and the node supports levels up to %d: %s", e.Level, e.Known, need)
}

// FeatureLevel is the cluster's feature level after the last entry applied.
func (m *Machine) FeatureLevel() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.meta.Level
}

// CheckLevel returns a *LevelError if a node that supports the levels up to known cannot be a member of the cluster.
func (m *Machine) CheckLevel(known uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.meta.Level > known {
		return &LevelError{m.meta.Level, known, m.meta.Version}
	}
	return nil
}

// setFeatureLevel raises the level to op.Number. op.Value names the version that
// proposed it, which therefore understands it.
func (t *tx) setFeatureLevel(op *Operation) (RefusedReason, error) {
	if op.Number > FeatureLevel {
		return RefusedNone, &LevelError{op.Number, FeatureLevel, versionName(op.Value)}
	}
	if op.Number < t.meta.Level {
		return RefusedMalformed, nil
	}
	if op.Number > t.meta.Level {
		t.meta.Level, t.meta.Version = op.Number, versionName(op.Value)
	}
	return RefusedNone, nil
}

// versionName returns p as a short, printable string.
func versionName(p []byte) string {
	name := make([]byte, 0, maxVersionName)
	for _, c := range p[:min(len(p), maxVersionName)] {
		if c > ' ' && c < 0x7f {
			name = append(name, c)
		}
	}
	return string(name)
}
