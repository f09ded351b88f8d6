package transit

import "github.com/conclave-secrets/conclave/engine"

// settings are those of a mount. The record is written with the mount's first key.
type settings struct {
	// Upsert lets encrypt create a missing key. A mount that has keys but no settings is from a release in which it did not, and
	// whose policies were not written for it.
	Upsert    bool  `json:"upsert,omitempty"`
	CacheSize int64 `json:"cache_size,omitempty"` // only reported
}

var settingsPath = engine.Path{"settings"}

// loadSettings returns the settings, and whether they would change if a key were stored without them.
func loadSettings(c *engine.Call) (s *settings, unsaved bool, err error) {
	s = new(settings)
	if found, err := engine.GetJSON(c, settingsPath, s); found || err != nil {
		return s, false, err
	}
	names, _, err := c.Records(engine.Path{keys.Dir}, "", 1)
	s.Upsert = err == nil && len(names) == 0 && upgraded(c)
	return s, s.Upsert, err
}

// putNew stages a key whose name was free.
func (r named) putNew(c *engine.Call, k *key) (*description, error) {
	s, unsaved, err := loadSettings(c)
	if err == nil && unsaved {
		err = engine.PutJSON(c, settingsPath, s)
	}
	if err != nil {
		return nil, err
	}
	return r.putRescheduled(c, k)
}

type keysConfig struct {
	DisableUpsert *engine.Bool `json:"disable_upsert" doc:"encrypt does not create a missing key, even for a caller with the capability create"`
}

func readKeysConfig(c *engine.Call, _ *struct{}) (*keysConfig, error) {
	s, _, err := loadSettings(c)
	return &keysConfig{new(engine.Bool(!s.Upsert))}, err
}

func writeKeysConfig(c *engine.Call, r *keysConfig) (*keysConfig, error) {
	s, _, err := loadSettings(c)
	if err != nil {
		return nil, err
	}
	if r.DisableUpsert != nil {
		s.Upsert = !bool(*r.DisableUpsert)
	}
	return &keysConfig{new(engine.Bool(!s.Upsert))}, engine.PutJSON(c, settingsPath, s)
}

type cacheConfig struct {
	Size engine.Int `json:"size" doc:"0, or at least 10; it has no effect, because the cache sizes itself"`
}

func readCacheConfig(c *engine.Call, _ *struct{}) (*cacheConfig, error) {
	s, _, err := loadSettings(c)
	return &cacheConfig{engine.Int(s.CacheSize)}, err
}

func writeCacheConfig(c *engine.Call, r *cacheConfig) (*cacheConfig, error) {
	if r.Size != 0 && r.Size < 10 {
		return nil, engine.Invalid("size must be 0, or at least 10")
	}
	s, _, err := loadSettings(c)
	if err != nil {
		return nil, err
	}
	s.CacheSize = int64(r.Size)
	c.Warn("size has no effect: the cache keeps a key only while it is in use")
	return r, engine.PutJSON(c, settingsPath, s)
}
