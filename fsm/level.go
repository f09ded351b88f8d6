package fsm

import "fmt"

// A cluster has a feature level: the newest data format that all its members understand. Nothing above it is written to the log
// or the state, so nodes of two releases can work together, and nodes can be downgraded until the level rises. The leader raises
// it when every member supports a higher one (package cluster).
//
// Levels up to 9 are released, and never change. To add something to commands or rows: give it the next level here, document it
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
const (
	LevelFirst uint64 = 1
	// FeatureLevel is the highest level that this version supports.
	FeatureLevel uint64 = 9

	levelLargeValues uint64 = 2
	// LevelPieces is the first level at which a large entry may be split into chunks.
	LevelPieces uint64 = 2
	// LevelNotes is the first level at which a node's own snapshots are markers without contents.
	LevelNotes uint64 = 2
	// LevelSigned is the first level at which the state machine can require signatures.
	LevelSigned uint64 = 3
	// LevelGossipKeys is the first level at which the gossip key is rotated.
	LevelGossipKeys uint64 = 4
	// LevelRestoreFor is the first level at which OpUndeleteVersions may have a TTL.
	LevelRestoreFor uint64 = 4
	// LevelRestore is the first level with OpRestore.
	LevelRestore uint64 = 5
	// LevelReseal is the first level at which values are re-encrypted in place.
	LevelReseal uint64 = 5
	// LevelRekey is the first level at which unsealed members follow a rekey.
	LevelRekey uint64 = 5
	// LevelAuthorities is the first level at which the CA can be rotated.
	LevelAuthorities uint64 = 5
	// LevelMade is the first level at which Version.Made is stored.
	LevelMade uint64 = 6
	// LevelVouch is the first level at which voters attest their newest term.
	LevelVouch uint64 = 6
	// LevelPresent is the first level at which OpRestore says which current data is kept.
	LevelPresent uint64 = 7
	// LevelTrustOnly is the first level with OpTrustOnly.
	LevelTrustOnly uint64 = 7
	// LevelReaders is the first level at which no leader promotes a read replica.
	LevelReaders uint64 = 7
	// LevelPeople is the first level at which all nodes apply entities and groups.
	LevelPeople uint64 = 7
	// LevelJournal is the first level at which no node can be downgraded to a release that ignores the Raft log's journal.
	LevelJournal uint64 = 7
	// LevelIAMRole is the first level at which a snapshot schedule may have no access key.
	LevelIAMRole uint64 = 8
	// LevelRevocation is the first level at which credentials record their issuer, and secrets the fingerprints of their fields.
	LevelRevocation uint64 = 8
	// LevelHandover is the first level at which a rekey adds a data key, and its root key is not stored in the log.
	LevelHandover uint64 = 8
	// LevelAuthors stores who wrote a version, and the reason of a wrapped response.
	LevelAuthors uint64 = 8
	// LevelRecordTallies is the first level at which OpPutRecord counts a record's size towards a tally.
	LevelRecordTallies uint64 = 8
	// LevelFastSums is the first level at which large versions and log entries are not hashed with SHA-256.
	LevelFastSums uint64 = 8
	// LevelKeptSecrets is the first level with Staying.Secrets and Staying.Exact.
	LevelKeptSecrets uint64 = 9
	// LevelRequesters is the first level at which TLS certificates, ACME accounts and connections record their issuer.
	LevelRequesters uint64 = 9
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
