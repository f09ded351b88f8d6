package transit

import (
	"errors"
	"fmt"

	"github.com/conclave-secrets/conclave/internal/manifest"
)

// recoveredSuffix names the copy of a key that both sites have rotated. Their versions have the same numbers, so one key cannot have both.
const recoveredSuffix = "-recovered"

// lostKey is the manifest.Data.Lost of keys. Its backup never leaves the node, so the key need not be exportable.
func lostKey(d manifest.Divergence) ([]manifest.LostWrite, error) {
	if d.Deleted {
		return d.Default, nil
	}
	name := d.Path[1]
	old, errOld := keys.Get(d.Old, name)
	live, err := keys.Get(d.Live, name)
	if err := errors.Join(errOld, err); err != nil {
		return nil, err
	}
	w := manifest.LostWrite{Kind: keys.What, Name: keys.Path + "/" + name, Detail: fmt.Sprintf("got version %d", old.latest())}
	if live != nil && !old.continues(live) {
		name += recoveredSuffix
		w.Detail += ", which conflicts with the key here; it can be recovered as " + name
		if live, err = keys.Get(d.Live, name); err != nil {
			return nil, err
		}
	}
	continues := live != nil && old.continues(live)
	if continues {
		switch {
		case old.latest() > live.latest():
		case old.MinDecryption > live.MinDecryption:
			w.Detail, w.Explicit = fmt.Sprintf("got the min_decryption_version %d", old.MinDecryption), true
		case d.Conflict:
			return nil, nil
		default:
			w.Detail = "got other settings, or was used"
		}
		old.MinDecryption = max(old.MinDecryption, live.MinDecryption)
		if old.MinEncryption+live.MinEncryption > 0 {
			old.MinEncryption = max(old.MinEncryption, live.MinEncryption, old.MinDecryption)
		}
	}
	encoded, err := old.encodeBackup(name)
	w.Repeat = manifest.Write("restore/"+name, manifest.Body{"backup": encoded, "force": continues})
	return []manifest.LostWrite{w}, err
}
