package issuer

import (
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/internal/access/issued"
)

// deletedKey is the key of what a deleted user has had signed. It covers nothing else.
func deletedKey(mountID, name string) string {
	return "\x00deleted/" + mountID + "/" + strings.ToLower(name)
}

// StageDeleted stages the withdrawal of what users of an auth method have had signed. It stages nothing if no mount signs.
func StageDeleted(t *txn.Tx, table *mounts.Table, mountID string, names []string) error {
	signs := false
	for _, m := range table.ByID {
		signs = signs || m.Manifest.Signer != nil
	}
	for i := 0; signs && i < len(names); i++ {
		if err := StageCutoff(t, issued.Personal, deletedKey(mountID, names[i]), 0); err != nil {
			return err
		}
	}
	return nil
}

// Withdrawn implements issued.Withdrawn. An orphan token outlives the user who created it, and may still sign. So deletions are
// compared with the time of signing, which is that of the last issuer.
func Withdrawn(t *people.Tx, table *mounts.Table, chain Chain) (bool, error) {
	for n, i := range chain {
		if i.Service || i.Alias == "" {
			continue
		}
		m := table.ByAccessor(i.MountAccessor)
		if m == nil || m.Row.Ending {
			if n == len(chain)-1 {
				return true, nil
			}
			continue
		}
		keys := []string{SessionsKey(m.ID, i.LoginBy), deletedKey(m.ID, i.Alias)}
		if ended, err := cutOff(t.Tx, issued.Personal, keys, chain[len(chain)-1].At); err != nil || ended {
			return true, err
		}
	}
	return Invalid(t, chain)
}
