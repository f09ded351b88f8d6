package approle

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// lostSecretID is the manifest.Data.Lost of accessors. Unlike the record of its secret ID, an accessor does not change with a login.
func lostSecretID(d manifest.Divergence) ([]manifest.LostWrite, error) {
	if !d.Deleted {
		return nil, nil
	}
	uid, accessor := d.Path[1], d.Path[2]
	names, err := engine.RecordNames(d.Live, engine.Path{roles.Dir})
	for _, name := range names {
		r, err := roles.Get(d.Live, name)
		if err != nil {
			return nil, err
		}
		if r != nil && r.UID == uid {
			return []manifest.LostWrite{{Kind: "secret ID", Name: "role/" + name + "/" + accessor, Detail: "was destroyed, or used up", Revocation: true,
				Repeat: manifest.Write("role/"+name+"/secret-id-accessor/destroy", manifest.Body{"secret_id_accessor": accessor})}}, nil
		}
	}
	return nil, err
}
