package main

import (
	"maps"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/auth/approle"
	"github.com/conclave-secrets/conclave/auth/jwt"
	"github.com/conclave-secrets/conclave/auth/userpass"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/sys"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/cubbyhole"
	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/engine/database/mysql"
	"github.com/conclave-secrets/conclave/engine/database/postgresql"
	"github.com/conclave-secrets/conclave/engine/database/rabbitmq"
	"github.com/conclave-secrets/conclave/engine/database/redis"
	"github.com/conclave-secrets/conclave/engine/database/webhook"
	"github.com/conclave-secrets/conclave/engine/findings"
	"github.com/conclave-secrets/conclave/engine/kv"
	"github.com/conclave-secrets/conclave/engine/transit"
	"github.com/conclave-secrets/conclave/server"
)

// builtin is what this binary can mount. Secrets have the same limits by path as in typed
// requests.
func builtin(l server.LimitsConfig) core.Catalog {
	return core.Catalog{
		Engines: byType(sys.Backend{},
			kv.Backend{Engine: &kv.Engine{MaxValueBytes: l.MaxValueBytes, MaxPathBytes: l.MaxPathBytes}},
			cubbyhole.Backend{MaxValueBytes: l.MaxValueBytes, MaxPathBytes: l.MaxPathBytes},
			findings.Backend{},
			transit.Backend{},
			database.New(postgresql.Plugin{}, mysql.Plugin{}, redis.Plugin{}, rabbitmq.Plugin{}, webhook.Plugin{})),
		Auth: byType(sys.Tokens{}, approle.Backend{}, userpass.New(), jwt.New(time.Now)),
	}
}

// mountable are the types among backends that somebody can mount.
func mountable(backends map[string]engine.Backend) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(backends)), func(kind string) bool { return !sys.Mountable(kind) })
}

func byType(backends ...engine.Backend) map[string]engine.Backend {
	all := map[string]engine.Backend{}
	for _, b := range backends {
		all[b.Type()] = b
	}
	return all
}
