// Package contents inspects a snapshot file: which cluster it belongs to, whether it was altered, and its values, which that
// cluster's unseal key shares decrypt. It needs no running node.
//
// A cluster recognizes its own snapshots: the checksums in the file are encrypted with a data key. Later keyrings keep all data
// keys, so whoever can decrypt the checksums can decrypt the whole snapshot.
//
// Package backup defines the file format. Start at Read.
package contents

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/conclave-secrets/conclave/backup"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/seal/shamir"
)

// backupPlace is the storage key that the encrypted checksums are bound to. No record has this key.
var backupPlace = fsm.Key{byte(txn.SpaceBackup)}

// OwnSums reports whether checksums were sealed with a key of this barrier.
func OwnSums(b *seal.Barrier, s backup.Seal) bool {
	opened, err := b.Open(seal.TableRecord, backupPlace, 0, s.Sealed)
	return err == nil && bytes.Equal(opened, s.Sums)
}

// A File is the part of a snapshot file that is readable without keys.
type File struct {
	backup.Manifest
	fsm.Survey
	Seal   backup.Seal
	Config seal.Config // the seal configuration whose shares decrypt the snapshot
}

// Write writes a snapshot's file from state, for a cluster with this seal configuration and barrier. o
// says which release takes it, at what feature level, and when. Without a barrier, the file is usable only after Authenticate.
func Write(w io.Writer, state fsm.Snapshot, o backup.Origin, cfg seal.Config, b *seal.Barrier) error {
	o.ClusterID, o.Shares, o.Threshold, o.Generation = cfg.Cluster.String(), cfg.Shares, cfg.Threshold(), cfg.Generation
	about := backup.Manifest{ID: fmt.Sprintf("%d-%d", state.Term(), state.Index()), Index: state.Index(), Term: state.Term(), Conclave: &o}
	return backup.Write(w, about, state, sealWith(b))
}

// Read reads a snapshot's file to its end, and checks everything that can be checked without keys.
func Read(r io.Reader) (File, error) { return read(r, fsm.Visitor{}, false) }

// ReadAnyLevel is Read that also accepts a snapshot which CheckLevel rejects. Of that, it checks only that the file is complete and
// matches its checksums, and returns only the Manifest and the Seal.
func ReadAnyLevel(r io.Reader) (File, error) { return read(r, fsm.Visitor{}, true) }

// read is Read that also passes the rows to visit.
func read(r io.Reader, visit fsm.Visitor, anyLevel bool) (f File, err error) {
	var found, skipped bool
	f.Manifest, f.Seal, err = backup.Read(r, func(m backup.Manifest, state io.Reader) error {
		if err := CheckLevel(m); err != nil {
			if skipped = anyLevel; skipped {
				return nil
			}
			return err
		}
		other := visit.Record
		visit.Record = func(k fsm.Key, r *fsm.Record) (err error) {
			if bytes.Equal(k, seal.ConfigKey) {
				f.Config, err = seal.UnmarshalConfig(bytes.Clone(r.Value))
				found = true
				return err
			}
			if other == nil {
				return nil
			}
			return other(k, r)
		}
		f.Survey, err = fsm.ReadSnapshot(state, visit)
		return err
	})
	if err == nil && !found && !skipped {
		err = &backup.BadFileError{Problem: "contains no initialized cluster", Hint: "take another snapshot"}
	}
	return f, err
}

// CheckLevel rejects a snapshot that needs a newer release than this one.
func CheckLevel(m backup.Manifest) error {
	if m.Conclave.FeatureLevel > fsm.FeatureLevel {
		return &backup.BadFileError{Problem: fmt.Sprintf("is from a newer release: it needs feature level %d, and this release supports levels up to %d",
			m.Conclave.FeatureLevel, fsm.FeatureLevel),
			Hint: "install release " + m.Conclave.Release + " here, or a newer one"}
	}
	return nil
}

// Open decrypts every value of a snapshot with its unseal key shares, and returns their number. This proves that a restore would
// recover everything. f is what Read returned for the same file.
func Open(rand io.Reader, f File, r io.Reader, shares []string) (values uint64, err error) {
	barrier, err := unsealed(rand, f.Config, shares)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, barrier.Wipe()) }()
	_, values, err = Rehearse(barrier, r)
	return values, err
}

// Rehearse reads a whole snapshot file, decrypts every value with a barrier of its cluster, and returns their number.
func Rehearse(barrier *seal.Barrier, r io.Reader) (f File, values uint64, err error) {
	open := func(table seal.Table, key fsm.Key, number uint64, sealed []byte) error {
		if len(sealed) == 0 || txn.Legible(key) {
			return nil
		}
		if _, err := barrier.Open(table, key, number, sealed); err != nil {
			return fmt.Errorf("a value in the snapshot cannot be decrypted: %w", err)
		}
		values++
		return nil
	}
	f, err = read(r, fsm.Visitor{
		Record:  func(k fsm.Key, r *fsm.Record) error { return open(seal.TableRecord, k, 0, r.Value) },
		Version: func(k fsm.Key, n uint64, v *fsm.Version) error { return open(seal.TableVersion, k, n, v.Value) },
		Lease:   func(k fsm.Key, l *fsm.Lease) error { return open(seal.TableLease, k, 0, l.Value) },
	}, false)
	if err == nil && !OwnSums(barrier, f.Seal) {
		err = notOwn(f.Seal)
	}
	return f, values, err
}

// errAltered means that the snapshot's checksums are not the ones that its cluster encrypted.
var errAltered = &backup.BadFileError{Problem: "was altered: its checksums differ from those that its cluster encrypted",
	Hint: "use another copy of the file, from write-protected storage"}

// unsealed returns the barrier that the shares unseal.
func unsealed(rand io.Reader, cfg seal.Config, shares []string) (*seal.Barrier, error) {
	ceremony := seal.NewUnsealer(cfg)
	defer ceremony.Reset()
	for _, text := range shares {
		share, err := custody.ProvenShare(cfg, text)
		if err != nil {
			return nil, err
		}
		_, keyring, err := ceremony.Take(share)
		var repeated *shamir.RepeatedError
		if err != nil && !errors.As(err, &repeated) {
			return nil, custody.ExplainShare(err)
		}
		if keyring != nil {
			return seal.NewBarrier(rand, cfg.Cluster, keyring)
		}
	}
	return nil, fault.Refuse(conclavev1.Reason_REASON_INVALID,
		fmt.Sprintf("the snapshot needs %d unseal key shares, and %d were given", cfg.Threshold(), ceremony.Progress().Have),
		fmt.Sprintf("use the shares of generation %d, which were current when it was taken", cfg.Generation))
}

// Check rejects shares that do not decrypt a snapshot, and a snapshot that was altered.
func Check(rand io.Reader, cfg seal.Config, proof backup.Seal, shares []string) error {
	barrier, err := unsealed(rand, cfg, shares)
	if err != nil {
		return err
	}
	if !OwnSums(barrier, proof) {
		err = notOwn(proof)
	}
	return errors.Join(err, barrier.Wipe())
}
