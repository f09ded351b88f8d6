package sys

import (
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/partners/partnerroutes"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/manifest"
)

// shortcuts declares the routes of sys/ that amount to other operations.
func shortcuts() []manifest.Shortcut {
	type operations = []manifest.Operation
	const read, list, write = engine.VerbRead, engine.VerbList, engine.VerbWrite
	anyValue := func(name string) map[string]any { return map[string]any{name: manifest.AnyValue{}} }
	return append(partnerroutes.Shortcuts(), []manifest.Shortcut{
		{Routes: []string{"insight", "rules", "incidents", "alerts", "partners", "syncs", "controls", "access-review", "read identity/off",
			"audit/search", "audit/records", "audit/activity"}, Scope: manifest.Filtered, Of: core.Operations(listings)},
		{Routes: []string{"insight/holders"}, Scope: manifest.UnlessNamed, Operations: operations{{Verb: list, Path: "/identity/group/name"}}},
		{Routes: []string{"audit/records", "audit/activity", "audit/status"}, Operations: operations{{Verb: read, Path: "audit/search"}}},
		{Routes: []string{"invitations/mail"}, Of: func(_ *engine.Call, request any) ([]manifest.Operation, error) {
			return operations{{Verb: write, Path: "alerts/channels/" + string(request.(*mailRequest).Channel) + "/test"}}, nil
		}},
		{Routes: []string{"write identity/off"}, Scope: manifest.UnlessNamed,
			Operations: operations{{Verb: write, Path: "/auth/token/revoke-accessor", Parameters: anyValue("accessor")}}},
		{Routes: []string{"write identity/off"}, Of: core.Operations(certificateRevocations)},
		{Routes: []string{"leases/tree", "leases/tree-accessor"}, Scope: manifest.UnlessNamed, Operations: operations{{Verb: list, Path: "leases/lookup/*"}}},
		{Routes: []string{"write control-group/offers"}, Scope: manifest.UnlessNamed,
			Operations: operations{{Verb: write, Path: "/identity/group", Parameters: anyValue("policies")}}},
	}...)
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

func (f issuedFields) revokesServices() bool { return bool(f.Services) }

// certificateRevocations returns the operations of a request that also revokes service credentials, at each mount with a CA.
func certificateRevocations(c *core.Call, request any) (all []manifest.Operation, _ error) {
	if r, has := request.(interface{ revokesServices() bool }); !has || !r.revokesServices() {
		return nil, nil
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	for _, m := range table.ByPath {
		if m.Manifest.CA != nil || m.Manifest.Signer != nil {
			all = append(all, manifest.Operation{Verb: engine.VerbWrite, Path: "/" + m.Path + "revoke",
				Parameters: map[string]any{"serial_number": manifest.AnyValue{}}})
		}
	}
	return all, nil
}
