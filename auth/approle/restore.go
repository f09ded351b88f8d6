package approle

import (
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/cutover"
)

// SingleUse returns the records of a snapshot's secret IDs that have a use limit. If a restore brings back a disabled mount,
// their remaining uses are unknown.
func (Backend) SingleUse(snapshot engine.Tx, _ time.Time) ([]engine.Path, error) {
	records, err := cutover.SingleUse(snapshot)
	if err != nil {
		return nil, err
	}
	for uid, err := range engine.RecordsIn(snapshot, engine.Path{"live"}) {
		if err != nil {
			return nil, err
		}
		for hash, err := range engine.RecordsIn(snapshot, secretsOf(uid)) {
			var s *secret
			if err == nil {
				s, err = secretAt(snapshot, uid, hash)
			}
			if err != nil {
				return nil, err
			}
			if s != nil && s.Uses > 0 {
				records = append(records, under(secretsOf(uid), hash), under(accessorsOf(uid), s.Accessor))
			}
		}
	}
	return records, nil
}
