package manifest

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
)

// WithReferable sets Referable. The backend must also declare ReferenceIndex, and have an engine.Inventory.
func (c Credential) WithReferable(fields ...string) Credential {
	c.Referable = fields
	return c
}

// ReferenceIndex declares the records in which environments note what refers to a mount's secrets.
var ReferenceIndex = Data{Name: "the index of references", Class: External, Dir: kvapi.UsesDir, Cumulative: true}

// ReferableAt returns the fields that a variable can refer to in the credential at a path of the mount, such as static-creds/shop.
// It returns nil for any other path.
func (m *Manifest) ReferableAt(path string) []string {
	route, name, _ := strings.Cut(path, "/")
	if engine.CheckName("role", name) != nil {
		return nil
	}
	for _, c := range m.Credentials {
		if c.Referable != nil && slices.Contains(c.Routes, route) {
			return c.Referable
		}
	}
	return nil
}

// ReferableOf returns the paths at which variables can refer to the credential of a role.
func (m *Manifest) ReferableOf(role string) (paths []engine.Path) {
	for _, c := range m.Credentials {
		for _, route := range c.Routes {
			if c.Referable != nil {
				paths = append(paths, engine.Path{route, role})
			}
		}
	}
	return paths
}

// HasReferable reports whether variables can refer to any secret or credential of the mount.
func (m *Manifest) HasReferable() bool {
	return m.Versioned || slices.ContainsFunc(m.Credentials, func(c Credential) bool { return c.Referable != nil })
}
