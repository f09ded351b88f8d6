package transit

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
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
	var settings []manifest.LostWrite
	if live != nil && old.continues(live) {
		settings = lostSettings(w.Name+"/config", old, live)
	} else if live != nil {
		name += recoveredSuffix
		w.Detail += ", which does not continue the key here; it can be recovered as " + name
		if live, err = keys.Get(d.Live, name); err != nil {
			return nil, err
		}
	}
	recovered, extends := old, live != nil && old.continues(live)
	if extends && old.latest() <= live.latest() {
		return settings, nil
	}
	if extends { // it keeps its settings, so that all its ciphertexts still decrypt
		recovered = live
		recovered.Versions = append(live.Versions, old.Versions[live.latest()+1-old.first():]...)
		recovered.Encryptions = old.Encryptions
	}
	encoded, err := recovered.encodeBackup(name)
	w.Repeat = manifest.Write("restore/"+name, manifest.Body{"backup": encoded, "force": extends})
	return append([]manifest.LostWrite{w}, settings...), err
}

func lostSettings(path string, old, live *key) []manifest.LostWrite {
	w := manifest.LostWrite{Kind: keys.What, Name: path, Detail: "had other settings"}
	a, b := *old, *live
	a.Versions, b.Versions, a.Encryptions, b.Encryptions = nil, nil, 0, 0
	switch {
	case old.MinDecryption > live.MinDecryption:
		w.Detail = fmt.Sprintf("got the min_decryption_version %d; rewrap what this site has encrypted first", old.MinDecryption)
		w.Revocation, w.Explicit = true, true
		w.Repeat = manifest.Write(path, manifest.Body{"min_decryption_version": old.MinDecryption})
	case reflect.DeepEqual(a, b):
		return nil
	}
	return []manifest.LostWrite{w}
}
