package transit

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

const (
	minRotatePeriod = engine.Duration(time.Hour)
	// A version may encrypt 2^32 times before its random nonces become likely to collide. Half of that leaves room for the error
	// of the count.
	minRotateAfter, maxRotateAfter = 1000, 1 << 31
	// samples is the number of commits with which a version's encryptions are counted. The standard error is 1/√samples.
	samples = 1000
)

// rotation has the settings of automatic rotation.
type rotation struct {
	Period *engine.Duration `json:"auto_rotate_period" doc:"rotate when the latest version is this old: at least an hour; 0: never"`
	After  *engine.Int      `json:"auto_rotate_encryptions" doc:"rotate after about this many encryptions: from 1000 to 2147483648; 0: never"`
}

func (r rotation) apply(k *key) error {
	engine.Set(&k.RotatePeriod, r.Period)
	engine.Set(&k.RotateAfter, (*int64)(r.After))
	return k.checkRotation()
}

func (k *key) checkRotation() error {
	switch {
	case k.RotatePeriod != 0 && k.RotatePeriod < minRotatePeriod:
		return engine.Invalid("auto rotate period must be 0 to disable or at least an hour")
	case time.Duration(k.RotatePeriod) > engine.MaxDuration:
		return engine.Invalid("auto_rotate_period is longer than 100 years: use 0")
	case k.RotateAfter != 0 && (k.RotateAfter < minRotateAfter || k.RotateAfter > maxRotateAfter):
		return engine.Invalid("auto_rotate_encryptions must be 0, or from %d to %d", minRotateAfter, int64(maxRotateAfter))
	case k.RotateAfter != 0 && k.kind().aead == nil:
		return engine.Invalid("auto_rotate_encryptions is for AES and ChaCha20 keys: use auto_rotate_period")
	case k.RotateAfter != 0 || k.RotatePeriod != 0:
		return k.checkRotatable()
	}
	return nil
}

func (k *key) checkRotatable() error {
	if k.Imported && !k.AllowRotation {
		return engine.Invalid("the key was imported without allow_rotation, so it cannot be rotated: add a version with keys/NAME/import_version")
	}
	return nil
}

// rotate stages the key with a new version, whose count begins at encryptions.
func (r named) rotate(c *engine.Call, k *key, encryptions int64) (*description, error) {
	if err := k.checkRotatable(); err != nil {
		return nil, err
	}
	if err := k.addVersion(c); err != nil {
		return nil, err
	}
	k.Imported, k.AllowRotation, k.Encryptions = false, false, encryptions
	return r.putRescheduled(c, k)
}

// putRescheduled stages a key whose latest version or period is new.
func (r named) putRescheduled(c *engine.Call, k *key) (*description, error) {
	r.schedule(c, k)
	return r.put(c, k)
}

// A wake-up's reason is "keys/NAME/VERSION", to replace that version, or "resume/NAME", to schedule the keys after that name.
const (
	rotateReason = "keys/"
	resumeReason = "resume/"
	resumePage   = 25
)

func (k *key) untilRotation(c *engine.Call) time.Duration {
	return time.Unix(k.at(k.latest()).Created, 0).Add(time.Duration(k.RotatePeriod)).Sub(c.Now())
}

// schedule asks for a wake-up when the latest version is due. Earlier wake-ups for the key lapse with the version that they name.
func (r named) schedule(c *engine.Call, k *key) {
	if k.RotatePeriod != 0 {
		c.Wake(engine.Wake{In: k.untilRotation(c), System: r.Name, For: fmt.Sprintf("%s%s/%d", rotateReason, r.Name, k.latest())})
	}
}

// Wake implements engine.Waker.
func (Backend) Wake(c *engine.Call, reason string) error {
	if reason == engine.WentBack { // the restore has kept the keys, but not their wake-ups
		reason = resumeReason
	}
	if after, ok := strings.CutPrefix(reason, resumeReason); ok {
		return resume(c, after)
	}
	name, number, _ := strings.Cut(strings.TrimPrefix(reason, rotateReason), "/")
	k, err := keys.Get(c, name)
	if err != nil || k == nil || k.RotatePeriod == 0 || strconv.FormatInt(k.latest(), 10) != number {
		return err
	}
	switch {
	case k.untilRotation(c) > 0:
		named{name}.schedule(c, k)
	case k.full(): // until it is trimmed; reading the key warns of it
		c.Wake(engine.Wake{In: time.Duration(minRotatePeriod), System: name, For: reason})
	default:
		_, err = named{name}.rotate(c, k, 0)
	}
	return err
}

// WakeFailed implements engine.Waker. There is nothing to record, because no failure of Wake needs a user's action.
func (Backend) WakeFailed(*engine.Call, string, string) error { return nil }

func resume(c *engine.Call, after string) error {
	names, more, err := c.Records(engine.Path{keys.Dir}, after, resumePage)
	if err != nil {
		return err
	}
	for _, name := range names {
		k, err := keys.Get(c, name)
		if err != nil {
			return err
		}
		if k != nil {
			if err := (named{name}).retireAgain(c, k); err != nil {
				return err
			}
			named{name}.schedule(c, k)
		}
	}
	if more && len(names) > 0 {
		c.Wake(engine.Wake{System: engine.WentBack, For: resumeReason + names[len(names)-1]})
	}
	return nil
}

// A draw is a request's random number for count. It must be the same in each run of the handler.
type draw struct{ bytes []byte }

// count counts n encryptions, and rotates the key when it is due. A commit for each encryption would be too slow, and a counter in
// memory would be lost in a crash. So one encryption in step, chosen at random, adds step to the stored count.
//
// The commit comes before the response, with Again, so that no data key is stored in an idempotency record.
func (r named) count(c *engine.Call, shared *key, n int) (err error) {
	if shared.RotateAfter == 0 || c.Continued {
		return nil
	}
	if shared.full() {
		c.Warn(fullWarning)
		return nil
	}
	random := engine.Memory[draw](c)
	if random.bytes == nil {
		if random.bytes, err = generate(c.Rand, 8); err != nil {
			return err
		}
	}
	step := uint64(shared.RotateAfter / samples)
	add := (uint64(n) + binary.BigEndian.Uint64(random.bytes)%step) / step * step
	if add == 0 {
		return nil
	}
	k, err := r.existing(c)
	if err != nil {
		return err
	}
	c.Again()
	if k.Encryptions+int64(add) <= k.RotateAfter {
		k.Encryptions += int64(add)
		return keys.Put(c, r.Name, k)
	}
	_, err = r.rotate(c, k, int64(add)) // the next run encrypts with the new version
	return err
}

const fullWarning = "the key has reached its limit of versions, so it is no longer rotated: rewrap its ciphertexts, and trim it"
