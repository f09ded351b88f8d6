package controls

import (
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A MountChange is a manifest.Change as the hooks of controls get it.
type MountChange struct {
	Mount *storev1.Mount
	To    string
}

func (c MountChange) relocation() relocation {
	if c.To == c.Mount.Path {
		return converted(c.To)
	}
	return moved(c.Mount.Path, c.To)[0]
}

// Patterns returns the patterns that match after the change what pattern matched before, or none if it is unaffected.
func (c MountChange) Patterns(pattern string) []string { return c.relocation().patterns(pattern) }

// Target returns where the mount's secrets are read after the change, without a trailing slash.
func (c MountChange) Target() string { return c.relocation().to[0] }

// Source returns the mount's path as patterns have it, without a trailing slash.
func (c MountChange) Source() string { return trimmed(c.Mount.Path) }

// NamedBy reports whether a pattern contains the mount's path literally, not through a wildcard or template.
func (c MountChange) NamedBy(pattern string) bool { return names(pattern, c.Source()) }

// ForVersion2 reports whether the change is a conversion, and a pattern was written for its result.
func (c MountChange) ForVersion2(pattern string) bool {
	return c.To == c.Mount.Path && slices.ContainsFunc(c.relocation().to, func(to string) bool { return names(pattern, to) })
}

// Stays is the format for a control on a mount that is disabled.
const Stays = "%s stays, and applies to the next mount there only if that has the same paths"

// Hook returns the hook of a manifest.Path that is a Control.
func Hook(find func(*Check, MountChange) error) func(*engine.Call, manifest.Change) ([]manifest.Reference, error) {
	return core.References(func(c *core.Call, change *manifest.Change) (*[]manifest.Reference, error) {
		k, err := run(c, func(k *Check) error { return find(k, MountChange{k.table.ByID[change.MountID].Row, change.To}) })
		return &k.found, err
	})
}

// controlsOfFeatures calls the hooks of all controls.
func (k *Check) controlsOfFeatures(m *storev1.Mount, to string) error {
	system, _ := k.table.Find(mounts.SystemPath)
	found, err := system.Manifest.References(k.Call.Call, manifest.Change{MountID: m.Id, From: m.Path, To: to}, true)
	k.found = append(k.found, found...)
	return err
}
