package security

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// declared returns the safeguards of every type that can be mounted, by name.
func declared(c *core.Call) map[string]safeguard.Safeguard {
	all, catalog := map[string]safeguard.Safeguard{}, c.Mounts.Cache.Catalog
	for _, backends := range []map[string]engine.Backend{catalog.Engines, catalog.Auth} {
		for _, b := range backends {
			for _, s := range manifest.Of(b, nil, nil).Safeguards {
				all[s.Name] = s
			}
		}
	}
	return all
}

// eachItem visits what lacks some safeguards, in all mounts. shown is the item as the caller may see it.
func eachItem(c *core.Call, wanted func(safeguard.Safeguard) bool, visit func(name, item, shown string)) error {
	denied, errDenied := deny.For(&c.Tokens)
	table, err := c.Mounts.Table()
	if err := cmp.Or(errDenied, err); err != nil {
		return err
	}
	defer unguarded.Read(c.Tokens.Tx, unguarded.TooMany)()
	for _, m := range table.ByPath {
		call := c.Mounts.Call(c.Context, m)
		if m.Path == c.Mount.Path {
			call = c.Call // whose warnings reach the caller
		}
		for _, s := range m.Manifest.Safeguards {
			items := []string{safeguard.Cluster}
			if !wanted(s) {
				continue
			} else if s.Find != nil {
				if items, err = s.Find(call); err != nil {
					return err
				}
			}
			for _, item := range items {
				hidden := denied.Read(item) || denied.Request(item) || denied.Account(strings.Fields(item)[0])
				visit(s.Name, item, cmp.Or(safeguard.If(hidden, deny.Mask), item))
			}
		}
	}
	return nil
}

func report(c *core.Call, _ *struct{}) (*safeguard.Report, error) {
	p, err := read(c, nil)
	if err != nil {
		return nil, err
	}
	all, affected, accepted := declared(c), map[string][]string{}, map[string]bool{}
	err = eachItem(c, func(safeguard.Safeguard) bool { return true }, func(name, item, shown string) {
		if p.Accepts(name, item) {
			accepted[name] = true
		} else if p.Name != safeguard.Strict || !all[name].Cured {
			affected[name] = append(affected[name], shown)
		}
	})
	r := &safeguard.Report{Profile: *p}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		s := all[name]
		status := safeguard.Status{Name: name, State: safeguard.OK, Affected: []string{}, Risk: s.Risk, Fix: s.Fix, Strict: s.Strict}
		status.Enforced = s.Strict != "" && p.Enforces(name, safeguard.Cluster)
		if affected[name] != nil {
			status.State = safeguard.Open
			status.Affected = sliceops.SortedSet(affected[name])
		} else if accepted[name] {
			status.State = safeguard.Accepted
		}
		r.Safeguards = append(r.Safeguards, status)
	}
	return r, err
}
