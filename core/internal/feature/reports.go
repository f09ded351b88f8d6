package feature

import (
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// Reports declares routes that show the names of secrets, roles, certificates or entities, and omit those that are denied.
func Reports(routes ...string) manifest.Shortcut {
	return manifest.Shortcut{Routes: routes, Scope: manifest.Filtered, Of: core.Operations(listings)}
}

// listings returns the operations that show the names of all secrets, roles, certificates and entities.
func listings(c *core.Call, _ any) ([]manifest.Operation, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	var all []manifest.Operation
	add := func(dir string) { all = append(all, manifest.Operation{Verb: engine.VerbList, Path: "/" + dir}) }
	for _, m := range table.ByPath {
		if m.Manifest.CA != nil {
			add(m.Path + "certs")
		}
		if m.Manifest.Describer == nil || !m.KeepsItems() {
			continue
		}
		for _, kind := range m.Manifest.Routes.Dirs(manifest.ReadsSecret) {
			dir, _ := m.Manifest.Describer.MetadataPath(m.Options, kind+"name")
			if m.Manifest.KeyValue {
				dir += "*"
			}
			add(m.Path + dir)
		}
	}
	add("identity/entity/name")
	return all, nil
}
