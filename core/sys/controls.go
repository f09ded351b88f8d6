package sys

import (
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/internal/keyholders"
	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/core/internal/profile"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/deletions"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/internal/network/loopback"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// controlRoutes need sudo, because they quote policies.
func controlRoutes() []engine.Route {
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "controls/check", Sudo: true,
			Summary: "List dangling controls, policies that an upgrade has widened, and database connections that do not verify TLS."}, checkControls),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "controls/dependents", Sudo: true,
			Summary: "List the controls that a move, conversion or deletion of a mount would affect."}, dependentControls),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "controls/deletion/{path...}", Sudo: true,
			Summary: "Show the warnings that deleting a setting would return, and delete nothing."}, previewDeletion),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "controls/key-holders", Sudo: true,
			Summary: "List the holders of the key shares, and when each share was last checked."}, listKeyHolders),
	}
}

func listKeyHolders(c *core.Call, _ *struct{}) (*sharelog.Holders, error) {
	cfg, err := c.Custody.SealConfig()
	if err != nil {
		return nil, err
	}
	holders, err := keyholders.Get(c.Tokens.Tx, cfg.Generation, cfg.Shares)
	return &holders, err
}

type dependentsRequest struct {
	Mount  engine.Text `json:"mount" doc:"its path; an auth method's starts with auth/"`
	Change engine.Text `json:"change" doc:"move, convert or delete"`
	To     engine.Text `json:"to" doc:"the new path of a move"`
}

type dependentsResponse struct {
	Controls []controls.Finding `json:"controls"`
	Rejected string             `json:"rejected,omitempty" doc:"why the strict profile would reject the deletion"`
}

func dependentControls(c *core.Call, q *dependentsRequest) (*dependentsResponse, error) {
	h := mountKinds[0]
	if strings.HasPrefix(string(q.Mount), mounts.AuthPrefix) {
		h = mountKinds[1]
	}
	row, err := h.find(c, strings.TrimPrefix(string(q.Mount), h.prefix))
	if err != nil {
		return nil, err
	}
	var change controls.Change
	switch {
	case q.Change == "delete":
		change = controls.DeleteMount(row)
	case q.Change == "convert" && isKV1(c.Mounts.Cache.Catalog.Manifest(row)):
		change = controls.ConvertKV(row)
	case q.Change == "move":
		to, err := h.path(strings.TrimPrefix(string(q.To), h.prefix))
		if err != nil {
			return nil, err
		}
		change = controls.MoveMount(row, to)
	default:
		return nil, &engine.InvalidError{Why: "change must be move, delete or, for a kv mount of version 1, convert"}
	}
	out := &dependentsResponse{}
	if q.Change == "delete" {
		out.Controls, out.Rejected, err = controls.PreviewDeletion(c, change, h.apiPath(row))
	} else {
		out.Controls, err = controls.Preview(c, change)
	}
	return out, err
}

// apiPath returns the path whose deletion disables a mount.
func (h mountKind) apiPath(row *storev1.Mount) string {
	if h.prefix == "" {
		return "sys/mounts/" + strings.TrimSuffix(row.Path, "/")
	}
	return "sys/" + strings.TrimSuffix(row.Path, "/")
}

type deletionRequest struct {
	Path string `path:"path" doc:"the API path that would be deleted"`
}

// previewDeletion runs the deletion itself as a trial, so the two cannot disagree.
func previewDeletion(c *core.Call, q *deletionRequest) (*deletions.Preview, error) {
	out, err := services.Must[parts.Runner](c.Tx).RunPart(c.Context, parts.Request{Verb: engine.VerbDelete, Path: q.Path, Trial: true})
	return &deletions.Preview{Effects: append([]string{}, out.Warnings...)}, err
}

type controlCheck struct {
	Dangling   []controls.Finding     `json:"dangling"`
	Widened    []controls.Finding     `json:"widened_policies" doc:"their wildcards grant routes that were added after they were last written"`
	Roles      []projects.Overlap     `json:"role_overlaps" doc:"in an upgraded cluster whose roles still override rules for a whole mount"`
	Unverified []unverifiedConnection `json:"unverified_connections"`
	Exceptions []string               `json:"exceptions,omitempty" doc:"those of the security profile that concern these lists or backups"`
}

type unverifiedConnection struct {
	Path     string `json:"path" doc:"the path of its configuration"`
	Loopback bool   `json:"loopback" doc:"the traffic stays on the node"`
}

func checkControls(c *core.Call, _ *struct{}) (*controlCheck, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	p, err := profile.Get(c.Tokens.Tx)
	if err != nil {
		return nil, err
	}
	out := &controlCheck{Unverified: []unverifiedConnection{}}
	for _, exception := range p.Exceptions {
		// The others can name users, whom the permission for this route does not reveal.
		if name, _, _ := strings.Cut(exception, ":"); slices.Contains(safeguard.OwnChecks, name) {
			out.Exceptions = append(out.Exceptions, exception)
		}
	}
	for _, m := range table.ByPath {
		backend := m.Manifest.Connector
		if backend == nil {
			continue
		}
		hosts, err := backend.UnverifiedHosts(c.Mounts.Engines.Enter(m.ID))
		if err != nil {
			return nil, err
		}
		for _, path := range slices.Sorted(maps.Keys(hosts)) {
			out.Unverified = append(out.Unverified, unverifiedConnection{m.Path + path, loopback.All(hosts[path])})
		}
	}
	if out.Widened, err = controls.Widened(c); err != nil {
		return nil, err
	}
	if out.Roles, err = changedByUpgrade(c); err != nil {
		return nil, err
	}
	out.Dangling, err = controls.Dangling(c)
	return out, err
}

func isKV1(m manifest.Manifest) bool { return m.KeyValue && !m.Versioned }
