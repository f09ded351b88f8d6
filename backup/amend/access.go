package amend

import (
	"errors"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// KeepUsed makes the restore keep the current state of the snapshot's single-use credentials. It does not check whether they were
// used, so it also covers a use just before the restore commits. then is a transaction on the snapshot.
func (p *Plan) KeepUsed(now, then *mounts.Tx) error {
	present, err := now.Table()
	if err != nil {
		return err
	}
	old, err := then.Table()
	if err != nil {
		return err
	}
	for _, m := range old.ByPath {
		if m.Manifest.SingleUser == nil {
			continue
		}
		records, err := m.Manifest.SingleUser.SingleUse(then.Engines.Enter(m.ID), now.Now())
		if err != nil {
			return err
		}
		for _, record := range records {
			if d := m.Manifest.DataAt(record); d != nil && d.Class == manifest.External && !d.Cumulative && present.ByID[m.ID] != nil {
				continue // Present keeps its directory
			}
			if err := p.stay(now, m.ID, record, fsm.Staying{}); err != nil {
				return err
			}
		}
	}
	// The expiring records here are MFA proofs, and logins that await MFA.
	return txn.Each(then.View, fsm.Records, fsm.Key{byte(txn.SpaceFactor)}, func(key fsm.Key) error {
		r, err := then.View.Record(key)
		if r != nil && r.Lease != nil {
			p.Stay = append(p.Stay, fsm.Staying{Prefix: slices.Clone(key)})
		}
		return err
	})
}

// KeepAccess makes the restore keep the current auth methods, and all other data that lets someone in. Secrets engines keep their
// current paths and kv versions, because the current policies refer to those. A disabled engine returns only with its content, and
// at PATH-restored1/ if its path is in use.
func (p *Plan) KeepAccess(now *mounts.Tx) error {
	present, err := now.Table()
	if err != nil {
		return err
	}
	var rows, returning []*storev1.Mount
	for _, m := range present.ByPath {
		if holdsAccess(m.Row) {
			rows, err = append(rows, m.Row), errors.Join(err, p.stay(now, m.ID, nil, fsm.Staying{}))
		} else if m.ID == mounts.IdentityID {
			err = errors.Join(err, p.keepAccessData(now, m))
		}
	}
	for _, row := range p.Mounts.Mounts {
		m := present.ByID[row.Id]
		switch declared := now.Cache.Catalog.Manifest(row); {
		case m != nil && holdsAccess(row):
		case m != nil && !m.Row.Ending:
			rows, err = append(rows, m.Row), errors.Join(err, p.keepAccessData(now, m))
		case m == nil && !holdsAccess(row) && (declared.Data == nil || declared.Has(manifest.Content)):
			returning, err = append(returning, row), errors.Join(err, p.keepAccessData(now, &mounts.Mount{ID: row.Id, Manifest: declared}))
		default: // its data stays deleted, or is still needed to revoke its credentials
			err = errors.Join(err, p.stay(now, row.Id, nil, fsm.Staying{}))
			if m != nil {
				rows = append(rows, m.Row)
			}
			p.Returned = sliceops.Remove(p.Returned, row.Id)
		}
	}
	for _, row := range returning {
		row.Path = free(row.Path, "restored", rows)
		rows = append(rows, row)
	}
	p.Mounts.Mounts = rows
	return err
}

func (p *Plan) keepAccessData(now *mounts.Tx, m *mounts.Mount) (err error) {
	for _, d := range m.Manifest.Data {
		if d.Class&manifest.Access != 0 {
			err = errors.Join(err, p.keep(now, m, d, false))
		}
	}
	return err
}

// holdsAccess reports whether a mount itself lets someone in.
func holdsAccess(row *storev1.Mount) bool { return strings.HasPrefix(row.Path, mounts.AuthPrefix) }
