package kv

import (
	"cmp"
	"fmt"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/engine"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// The engine's own records are below a segment that no user's path can have, so that none of them can be the
// settings of a secret.
const ownSegment = "\x01"

var configPath = engine.Path{ownSegment, "config"}

// config has the settings that a mount applies to all its secrets: the record at configPath.
type config struct {
	MaxVersions        uint64        `json:"max_versions,omitempty"` // 0: the default
	CASRequired        bool          `json:"cas_required,omitempty"`
	DeleteVersionAfter time.Duration `json:"delete_version_after,omitempty"` // nanoseconds; 0: never
	// Limits says that MaxVersions was above zero once, so that secrets may have records of their own limits.
	// Invariant: it never becomes false again.
	Limits bool `json:"limits,omitempty"`
}

func readConfig(tx engine.Tx) (*config, error) {
	c := &config{}
	_, err := engine.GetJSON(tx, configPath, c)
	return c, err
}

// settings reads the settings of a secret.
func settings(tx engine.Tx, p engine.Path) (*storev1.SecretSettings, error) {
	raw, err := tx.Record(p)
	if err != nil {
		return nil, err
	}
	s := &storev1.SecretSettings{}
	if err := proto.Unmarshal(raw, s); err != nil {
		return nil, fmt.Errorf("reading the settings of a secret: %w", err)
	}
	return s, nil
}

// expiry returns the TTL of a new version: the request's, or else the shorter of the secret's and the mount's; 0 means none.
func expiry(request time.Duration, s *storev1.SecretSettings, c *config) time.Duration {
	own := s.DeleteVersionAfter.AsDuration()
	switch {
	case request > 0:
		return request
	case own > 0 && c.DeleteVersionAfter > 0:
		return min(own, c.DeleteVersionAfter)
	}
	return cmp.Or(own, c.DeleteVersionAfter)
}

// metadataChange has the settings of a secret to change; nil: not sent.
type metadataChange struct {
	maxVersions        *uint64
	casRequired        *bool
	deleteVersionAfter *time.Duration
	// custom returns the new custom metadata; it may change and return the old.
	custom func(old map[string]string) map[string]string
}

// changeMetadata stages the change. The secret need not have a version yet.
func changeMetadata(tx engine.Tx, p engine.Path, change metadataChange) error {
	s, err := settings(tx, p)
	if err != nil {
		return err
	}
	if err := change.apply(s); err != nil {
		return err
	}
	c, err := readConfig(tx)
	if err != nil {
		return err
	}
	head, err := tx.Head(p)
	if err != nil {
		return err
	}
	keep, err := ownLimit(tx, p, head, c)
	if err != nil {
		return err
	}
	engine.Set(&keep, change.maxVersions)
	if err := setOwnLimit(tx, p, keep, c); err != nil {
		return err
	}
	return putSettings(tx, p, s)
}

func putSettings(tx engine.Tx, p engine.Path, s *storev1.SecretSettings) error {
	raw, err := marshal.Marshal(s)
	if err != nil {
		return fmt.Errorf("encoding the settings of a secret: %w", err)
	}
	return tx.PutRecord(p, raw)
}

func (change metadataChange) apply(s *storev1.SecretSettings) error {
	engine.Set(&s.CasRequired, change.casRequired)
	if change.deleteVersionAfter != nil {
		if err := checkExpiry(*change.deleteVersionAfter); err != nil {
			return err
		}
		s.DeleteVersionAfter = durationpb.New(*change.deleteVersionAfter)
	}
	if change.custom != nil {
		s.CustomMetadata = change.custom(s.CustomMetadata)
		if err := checkMetadata(s.CustomMetadata); err != nil {
			return err
		}
	}
	if change.maxVersions != nil {
		return checkLimit(*change.maxVersions)
	}
	return nil
}

func checkExpiry(after time.Duration) error {
	switch {
	case after < 0:
		return engine.Invalid("delete_version_after must not be negative")
	case after > engine.MaxDuration:
		return engine.Invalid("delete_version_after is above 100 years")
	}
	return nil
}

func checkMetadata(m map[string]string) error {
	if len(m) > maxMetadataKeys {
		return engine.Invalid("custom metadata has more than %d keys", maxMetadataKeys)
	}
	for k, v := range m {
		switch {
		case k == "" || len(k) > maxMetadataKey:
			return engine.Invalid("a key of custom metadata must have 1 to %d bytes", maxMetadataKey)
		case len(v) > maxMetadataValue:
			return engine.Invalid("a value of custom metadata has more than %d bytes", maxMetadataValue)
		case !utf8.ValidString(k) || !utf8.ValidString(v):
			return engine.Invalid("custom metadata is not valid UTF-8")
		}
	}
	return nil
}
