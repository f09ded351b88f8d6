package fsm

import (
	"bytes"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// The CLIs of c3ef99d and a57c83e2 check a snapshot while they save it, and discard one above their feature level. They get the legacy
// form, which differs in two rows:
//
//	the meta row      names LegacyLevel
//	the SealKey row   is owned by a lease that does not exist, whose id is legacyMark | level | version
//
// Those CLIs ignore owners, so they can save, verify and extract. A server of those releases treats a record without its owner as
// absent, finds no seal configuration, and refuses to restore. readImage undoes both changes. Versions in formatLarge become
// formatRow1, and stay so.
//
// Those CLIs also check the shape of every row. A level that changes a shape or adds a table must put such rows into records here;
// TestLegacyReadersKnowAllRows fails until it does. The rows of consensus.go are left out, because no restore needs them.
const (
	// LegacyLevel is the feature level that a snapshot in the legacy form shows.
	LegacyLevel     uint64 = 6
	LevelLegacyForm        = levels.LegacyForm

	legacyMark = "\x00level"
)

var sealRow = recordKey(Key(SealKey))

// LegacySnapshot is Snapshot in the form that the CLIs of earlier releases accept. The cluster must have LevelLegacyForm.
func (m *Machine) LegacySnapshot() (Snapshot, error) { return m.snapshot(true) }

// toLegacy returns the value of a row in the legacy form, or nil if it has none, and changes meta to match.
func toLegacy(meta *metaRow, k, v []byte) ([]byte, error) {
	var legacy []byte
	switch {
	case k[0] == tableConsensus:
		meta.Sum.sub(element(k, v))
		return nil, nil
	case isLarge(v):
		legacy = append([]byte{formatRow1}, v[1:]...)
	case bytes.Equal(k, sealRow):
		r, err := decodeRecord(v)
		if err != nil {
			return nil, err
		}
		id := rowWriter{[]byte(legacyMark)}
		id.uint(meta.Level)
		r.Lease = append(id.p, meta.Version...)
		legacy, meta.Level = encodeRecord(r), LegacyLevel
	default:
		return v, nil
	}
	meta.Sum.sub(element(k, v))
	meta.Sum.add(element(k, legacy))
	return legacy, nil
}

// legacyReader undoes toLegacy while a snapshot is read. It leaves any other snapshot as it is.
type legacyReader struct {
	level   uint64 // 0: the snapshot is not in the legacy form
	version string
	change  sum
}

func (l *legacyReader) row(k, v []byte) ([]byte, error) {
	if !bytes.Equal(k, sealRow) {
		return v, nil
	}
	r, err := decodeRecord(v)
	if err != nil || !bytes.HasPrefix(r.Lease, []byte(legacyMark)) {
		return v, err
	}
	id := rowReader{p: r.Lease[len(legacyMark):]}
	l.level, l.version = id.uint(), versionName(id.rest())
	switch {
	case id.err != nil || l.level < LevelLegacyForm:
		return nil, errImage
	case l.level > FeatureLevel:
		return nil, &LevelError{l.level, FeatureLevel, l.version}
	}
	r.Lease = nil
	original := encodeRecord(r)
	l.change.sub(element(k, v))
	l.change.add(element(k, original))
	return original, nil
}

// meta returns the meta row, given as it was decoded and as it was read.
func (l *legacyReader) meta(m *metaRow, raw []byte) []byte {
	if l.level == 0 {
		return raw
	}
	m.Level, m.Version = l.level, l.version
	m.Sum.add(l.change)
	return encodeMeta(m)
}
