package mounts

// An issuer is an inventory whose dynamic credentials can be requested with a write, as Kubernetes tokens are.
type issuer interface {
	// IssuingWrites returns the paths at which a write returns the same item as path does.
	IssuingWrites(path string) []string
}

// IssuingWrites returns the paths in the mount at which a write returns the item at path. Such a write counts as a read of the item.
func (m *Mount) IssuingWrites(path string) []string {
	if backend, is := m.Backend.(issuer); is {
		return backend.IssuingWrites(path)
	}
	return nil
}
