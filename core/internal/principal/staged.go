package principal

import (
	"bytes"

	"github.com/conclave-secrets/conclave/fsm"
)

// IsSuspendedLoginKey reports whether the record at key is a suspended login: a storev1.Issuer, in JSON.
func IsSuspendedLoginKey(key fsm.Key) bool { return bytes.HasPrefix(key, remembered.Prefix()) }
