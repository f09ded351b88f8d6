package seal

import (
	"github.com/conclave-secrets/conclave/internal/runtime/invariant"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// lockedMemory is memory for raw keys. It is outside the Go heap so that the garbage collector never copies it, locked so that it
// is never swapped, and excluded from core dumps. If the OS denies one of these, the memory still works and warning says what is
// missing.
//
// Not safe for concurrent use: the keyring's lock guards it.
type lockedMemory struct {
	bytes   []byte // nil once released
	warning string // empty if all protections apply
	unmap   func() error
}

// newLockedMemory returns size zero bytes.
func newLockedMemory(size int) *lockedMemory {
	invariant.Check(size > 0, "locked memory of %d bytes", size)
	return mapLocked(size)
}

// release wipes and frees the memory; any later access faults. It is idempotent.
func (m *lockedMemory) release() error {
	if m.bytes == nil {
		return nil
	}
	redact.Wipe(m.bytes)
	m.bytes = nil
	return m.unmap()
}

func onHeap(size int, warning string) *lockedMemory {
	return &lockedMemory{bytes: make([]byte, size), warning: warning, unmap: func() error { return nil }}
}
