package mounts

// IssuingWrites returns the paths in the mount at which a write returns the item at path. Such a write counts as a read of the item.
func (m *Mount) IssuingWrites(path string) []string {
	if m.Manifest.Writes != nil {
		return m.Manifest.Writes.IssuingWrites(path)
	}
	return nil
}
