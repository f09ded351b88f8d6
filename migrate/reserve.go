package migrate

import (
	"context"
	"path"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// sourceURL returns the URL of a mount at the source.
func (p *pass) sourceURL(mount string) string {
	at := *p.Source.Address
	at.User, at.Path, at.RawPath = nil, path.Join("/", at.Path, "v1", p.Source.Namespace, mount)+"/", ""
	return at.String()
}

// reserve writes the reservation for a key that stays at the source, so that nothing here creates another key under its name. A
// reservation only describes the source, so it follows changes without Options.Overwrite.
func (p *pass) reserve(ctx context.Context, mount, route string, want fields) (changed bool, err error) {
	if p.level < levels.Reservations {
		p.leave(mount+route, "the cluster cannot reserve names yet, so a request may create another key or CA under this name",
			"Upgrade all nodes, and run the migration again before applications or Terraform use the cluster.")
		return false, nil
	}
	var held fields
	exists, err := p.target.has(ctx, mount+route, &held)
	if p.Mode != Compare { // which may reach the source at another address
		want["source"] = p.sourceURL(mount)
	}
	if err != nil || exists && differences(want, held) == "" {
		return false, err
	}
	return p.settle(mount+route, "", func() error { return p.target.write(ctx, mount+route, want) })
}
