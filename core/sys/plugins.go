package sys

import (
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/engine"
)

// pluginKinds has the kinds in the order in which clients list them.
var pluginKinds = []string{"auth", "database", "secret"}

type pluginKind struct {
	Kind string `path:"type" doc:"auth, database or secret"`
}

type pluginName struct {
	pluginKind
	Name string `path:"name" doc:"the plug-in"`
}

type pluginData struct {
	Type    string `json:"type,omitempty"`
	Name    string `json:"name"`
	Builtin bool   `json:"builtin"`
	Status  string `json:"deprecation_status"`
}

type pluginCatalog struct {
	Auth     []string     `json:"auth"`
	Database []string     `json:"database"`
	Secret   []string     `json:"secret"`
	Detailed []pluginData `json:"detailed"`
}

// pluginRoutes list the types that are built into the binary. External plug-ins are not supported, because they would run next to
// the keys.
func pluginRoutes() []engine.Route {
	return []engine.Route{
		core.NewRoute(
			engine.Route{Verb: engine.VerbRead, Path: "plugins/catalog", Summary: "List the available secret engines, auth methods and database plug-ins."},
			func(c *core.Call, _ *struct{}) (*pluginCatalog, error) {
				all := mountablePlugins(c)
				out := &pluginCatalog{Auth: all["auth"], Database: all["database"], Secret: all["secret"]}
				for _, kind := range pluginKinds {
					for _, name := range all[kind] {
						out.Detailed = append(out.Detailed, pluginData{Type: kind, Name: name, Builtin: true, Status: "supported"})
					}
				}
				return out, nil
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbList, Path: "plugins/catalog/{type}", Summary: "List the plug-ins of one type."},
			func(c *core.Call, r *pluginKind) (*feature.Names, error) {
				names := mountablePlugins(c)[r.Kind]
				if len(names) == 0 {
					return nil, &engine.NotFoundError{What: "plug-ins of this type"}
				}
				return &feature.Names{Keys: names}, nil
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "plugins/catalog/{type}/{name}", Summary: "Read a plug-in by name."},
			func(c *core.Call, r *pluginName) (*pluginData, error) {
				if !slices.Contains(mountablePlugins(c)[r.Kind], r.Name) {
					return nil, &engine.NotFoundError{What: "plug-in"}
				}
				return &pluginData{Name: r.Name, Builtin: true, Status: "supported"}, nil
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "plugins/reload/backend", Parallel: true,
			Summary: "No effect: plug-ins are built in, and their settings apply at once."}, reloadPlugins),
	}
}

type reloadRequest struct {
	Plugin engine.Text    `json:"plugin" doc:"the plug-in to reload"`
	Mounts engine.Strings `json:"mounts" doc:"the mounts to reload"`
	_      struct{}       `accept:"scope"`
}

type reloadResponse struct {
	ID string `json:"reload_id" doc:"empty, because nothing is reloaded"`
}

// reloadPlugins exists because Terraform's provider reloads a transit mount after it has set the size of its cache.
func reloadPlugins(c *core.Call, r *reloadRequest) (*reloadResponse, error) {
	if r.Plugin == "" && len(r.Mounts) == 0 {
		return nil, engine.Invalid("plugin or mounts must be provided")
	}
	c.Warn("nothing was reloaded: plug-ins are built in, and their settings apply at once")
	return &reloadResponse{}, nil
}

// mountablePlugins returns all plug-ins but those of the fixed mounts.
func mountablePlugins(c *core.Call) map[string][]string {
	all := c.Mounts.Plugins()
	for _, kind := range []string{"auth", "secret"} {
		all[kind] = slices.DeleteFunc(all[kind], func(name string) bool { return !Mountable(name) })
	}
	return all
}
