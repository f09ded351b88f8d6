package database

import (
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func (b *Backend) leftovers() []manifest.Leftover {
	rotated := b.statics().Leftover()
	rotated.Name = "rotated passwords of static roles"
	return []manifest.Leftover{
		{Name: "rotated root passwords", Items: manifest.ItemsIn(configs.Dir, "config/"), Find: b.examineConfig,
			Next: func(mount, item string) string { return "conclave api write " + mount + item + " password=-" }},
		{Name: "database users without a lease", Items: manifest.ItemsIn(configs.Dir, "reconcile/"), Find: b.examineUsers,
			Next: func(mount, item string) string {
				return "conclave database reconcile " + path.Base(item) + " --mount " + strings.TrimSuffix(mount, "/")
			}},
		rotated,
	}
}

func (b *Backend) examineConfig(c *engine.Call, item string) (string, error) {
	by, err := configAt(c, configs.At(path.Base(item)))
	if err != nil || by == nil {
		return "", err
	}
	return manifest.Rejected(c, by, func(ctx context.Context) error { return b.login(ctx, by, verify) },
		"Set a new password in the database, and write it here.")
}

func (b *Backend) examineUsers(c *engine.Call, item string) (string, error) {
	name := path.Base(item)
	if by, err := configAt(c, configs.At(name)); err != nil || by == nil {
		return "", err
	}
	found, err := b.findUnknownUsers(c, &configName{Name: name})
	if err != nil || len(found.Names) == 0 {
		return "", err
	}
	return fmt.Sprintf("The database has users without a lease (%d), which Conclave will never drop by itself. "+
		"List them, and add --remove once their applications have new credentials.", len(found.Names)), nil
}
