package userpass

import (
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/cutover"
)

// SingleUse returns the records of a snapshot that a restore must leave as they are today: those of users whose invitation has not
// expired. It may have been used or replaced since, and its link would take over the account.
func (*Backend) SingleUse(snapshot engine.Tx, now time.Time) ([]engine.Path, error) {
	records, err := cutover.SingleUse(snapshot)
	if err != nil {
		return nil, err
	}
	for name, err := range engine.RecordsIn(snapshot, engine.Path{users.Dir}) {
		var u user
		if err == nil {
			_, err = engine.GetJSON(snapshot, users.At(name), &u)
		}
		if err != nil {
			return nil, err
		}
		if u.Invitation != nil && now.Before(u.Invitation.Until) {
			records = append(records, users.At(name))
		}
	}
	return records, nil
}
