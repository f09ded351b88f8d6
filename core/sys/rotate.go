package sys

import (
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
)

type rewrapStatus struct {
	Key     uint32 `json:"key" doc:"the data key with which all values are being, or have been, re-encrypted; 0: no rewrap was requested"`
	Began   string `json:"began,omitempty" doc:"when the rewrap was requested"`
	Ended   string `json:"ended,omitempty" doc:"when the last value was re-encrypted; missing while the rewrap is running"`
	Total   uint64 `json:"total" doc:"how many values had an older key"`
	Done    uint64 `json:"done" doc:"how many of them have been re-encrypted"`
	Running bool   `json:"running" doc:"the rewrap is in progress"`
}

type rewrapBegun struct {
	Key uint32 `json:"key" doc:"data key that all values will have, or a later one"`
}

func startRewrap(c *core.Call, _ *struct{}) (*rewrapBegun, error) {
	key, err := c.Upkeep.StartRewrap()
	return &rewrapBegun{key}, err
}

func rewrapProgress(c *core.Call, _ *struct{}) (*rewrapStatus, error) {
	s, err := c.Upkeep.RewrapStatus()
	if err != nil || s.Key == 0 {
		return &rewrapStatus{}, err
	}
	out := &rewrapStatus{Key: s.Key, Began: s.Began.UTC().Format(time.RFC3339Nano), Total: s.Total, Done: s.Done, Running: s.Ended.IsZero()}
	if !out.Running {
		out.Ended = s.Ended.UTC().Format(time.RFC3339Nano)
	}
	return out, nil
}

type keyStatus struct {
	Term        uint32 `json:"term" doc:"number of the data key that encrypts new values"`
	InstallTime string `json:"install_time" doc:"when it became active"`
}

// rotateConfig has Vault's fields. Uses of a data key are not counted, because no number of uses exhausts it.
type rotateConfig struct {
	Enabled       bool  `json:"enabled" doc:"the data key is rotated automatically"`
	Interval      int64 `json:"interval" doc:"age of the key at which it is rotated, in seconds"`
	MaxOperations int64 `json:"max_operations" doc:"always 0"`
}

type setRotateConfig struct {
	Enabled       *engine.Bool    `json:"enabled" doc:"rotate automatically; default: true if there is an interval"`
	Interval      engine.Duration `json:"interval" doc:"age at which the data key is rotated; at least 24h"`
	MaxOperations int64           `json:"max_operations" doc:"must be 0"`
}

func getRotateConfig(c *core.Call, _ *struct{}) (*rotateConfig, error) {
	interval, err := c.Upkeep.KeyRotation()
	return &rotateConfig{Enabled: interval > 0, Interval: int64(interval / time.Second)}, err
}

func putRotateConfig(c *core.Call, r *setRotateConfig) (*none, error) {
	interval := time.Duration(r.Interval)
	switch {
	case r.MaxOperations != 0:
		return nil, engine.Invalid("max_operations must be 0: data keys do not wear out with use, so uses are not counted")
	case r.Enabled != nil && !bool(*r.Enabled):
		interval = 0
	case interval == 0 && r.Enabled != nil:
		return nil, engine.Invalid("interval is missing: set the age at which the data key is rotated")
	}
	return nil, c.Upkeep.SetKeyRotation(interval)
}

func rotateRoutes() []engine.Route {
	rotate := func(c *core.Call, _ *struct{}) (*none, error) { return nil, c.Custody.RotateKey() }
	return append(rewrapRoutes(), engine.Each([]engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "key-status", Summary: "Read which data key encrypts new values."},
			func(c *core.Call, _ *struct{}) (*keyStatus, error) {
				term, since, err := c.Custody.KeyStatus()
				return &keyStatus{term, since.UTC().Format(time.RFC3339Nano)}, err
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "rotate", Replaced: "rotate/keyring", Writes: true,
			Sudo: true, Summary: "Rotate the data key."}, rotate),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "rotate/keyring", Writes: true, Sudo: true, Summary: "Rotate the data key."}, rotate),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "rotate/config", Summary: "Read the settings of automatic data key rotation."},
			getRotateConfig),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "rotate/config", Writes: true, Sudo: true,
			Summary: "Configure automatic data key rotation."}, putRotateConfig),
	}, atTop)...)
}

func rewrapRoutes() []engine.Route {
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "rewrap", Writes: true, Sudo: true,
			Summary: "Re-encrypt all old values with the current data key."}, startRewrap),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "rewrap", Summary: "Read the progress of re-encrypting old values."}, rewrapProgress),
	}
}
