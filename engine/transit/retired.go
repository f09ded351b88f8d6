package transit

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// retiredDir has a retirement by the name of its key. It outlives the key and the mount, so that a restore does not lower
// min_decryption_version.
const retiredDir = "retired"

// A retirement covers the versions below a number that existed at a time. So it does not apply to a later key with the same name.
type retirement struct {
	Below   int64 `json:"below"`
	Created int64 `json:"created"` // of the oldest version that may decrypt
}

func (x retirement) covers(k *key) bool {
	return k.MinDecryption < x.Below && k.at(k.MinDecryption).Created <= x.Created
}

func (r named) retirement(c *engine.Call) (x retirement, err error) {
	_, err = engine.GetJSON(c, engine.Path{retiredDir, r.Name}, &x)
	return x, err
}

// recordRetirement follows each write of a key, which may also have lowered its minimum.
func (r named) recordRetirement(c *engine.Call, k *key) error {
	stored, err := r.retirement(c)
	now := retirement{k.MinDecryption, k.at(k.MinDecryption).Created}
	switch {
	case err != nil, now == stored, !services.Reached(c, levels.Outliving):
		return err
	case now.Below == 1 && !stored.covers(k):
		return nil
	}
	return engine.PutJSON(c, engine.Path{retiredDir, r.Name}, now)
}

// retireAgain raises the minimum of a key that a restore has brought back. If all its versions are retired, it gets a new one.
func (r named) retireAgain(c *engine.Call, k *key) error {
	x, err := r.retirement(c)
	if err != nil || !x.covers(k) {
		return err
	}
	if k.latest() < x.Below && !k.full() {
		if err := k.addVersion(c); err != nil {
			return err
		}
	}
	k.MinDecryption = min(x.Below, k.latest())
	if k.MinEncryption != 0 {
		k.MinEncryption = max(k.MinEncryption, k.MinDecryption)
	}
	_, err = r.put(c, k)
	return err
}
