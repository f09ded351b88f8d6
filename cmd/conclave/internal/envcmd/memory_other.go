//go:build !linux

package envcmd

// inMemory reports false, because other systems have no usual folder in memory.
func inMemory(string) bool { return false }
