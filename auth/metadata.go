package auth

import "github.com/conclave-secrets/conclave/engine"

// Limits on metadata, which each token carries.
const (
	maxMetadataKeys  = 64
	maxMetadataKey   = 128 // bytes
	maxMetadataValue = 512 // bytes
)

// Metadata is a map of texts in a request, in any form that engine.Map reads.
type Metadata map[string]string

// UnmarshalJSON implements json.Unmarshaler. Its errors quote nothing.
func (m *Metadata) UnmarshalJSON(p []byte) error {
	return (*engine.Map)(m).UnmarshalJSON(p)
}

// Check rejects metadata that exceeds the limits, with an engine.InvalidError.
func (m Metadata) Check() error {
	if len(m) > maxMetadataKeys {
		return engine.Invalid("metadata has more than 64 keys")
	}
	for k, v := range m {
		if k == "" || len(k) > maxMetadataKey || len(v) > maxMetadataValue {
			return engine.Invalid("a key of the metadata has more than 128 bytes or none, or a value more than 512")
		}
	}
	return nil
}
