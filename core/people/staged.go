package people

import (
	"bytes"

	"github.com/conclave-secrets/conclave/fsm"
)

// IsEntityKey reports whether the record at key is an Entity, in JSON.
func IsEntityKey(key fsm.Key) bool { return entityRows.has(key) }

// IsGroupKey reports whether the record at key is a Group, in JSON.
func IsGroupKey(key fsm.Key) bool { return groupRows.has(key) }

func (in table) has(key fsm.Key) bool { return bytes.HasPrefix(key, []byte{byte(in.space), in.kind}) }
