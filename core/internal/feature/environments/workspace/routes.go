package workspace

import (
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// Routes returns the system mount's routes for environments.
func Routes() []engine.Route {
	const (
		project    = "environments/{project}"
		one        = project + "/{environment}"
		service    = one + "/services/{service}"
		kv         = "variables/data/{project}/{environment}"
		protection = "projects/{name}/protection/{environment}"
		byParts    = "Any token may call this. Each secret is read and written with the caller's own permissions."
	)
	read := func(path, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbRead, Path: path, Filtered: true, Summary: summary, Description: byParts}
	}
	write := func(path, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbWrite, Path: path, Writes: true, Filtered: true, Summary: summary, Description: byParts}
	}
	return []engine.Route{
		core.NewRoute(read(project, "Compare the variables of a project's environments."), handler(readTable)),
		core.NewRoute(write(project, "Change variables and parents atomically, or request approval for that."), handler(writeChange)),
		core.NewRoute(read(one, "Read the variables of an environment, with references expanded."), handler(readResolved)),
		core.NewRoute(read(one+"/history", "List the changes of an environment."), handler(readHistory)),
		core.NewRoute(write(one+"/rollback", "Return an environment to an earlier time."), handler(writeRollback)),
		core.NewRoute(read(service, "Read the variables of one service, with the shared ones."), handler(readResolved)),
		core.NewRoute(read(service+"/table", "List the variables of a service, without their values."), handler(readServiceTable)),
		core.NewRoute(read(service+"/history", "List the changes of a service."), handler(readHistory)),
		core.NewRoute(write(service+"/rollback", "Return a service's own variables to an earlier time."), handler(writeRollback)),
		core.NewRoute(read(kv, "Read the variables of an environment as a kv secret."), handler(readAsKV)),
		core.NewRoute(read(kv+"/{service}", "Read the variables of a service as a kv secret."), handler(readAsKV)),
		core.NewRoute(read("change-requests/{id}", "Read the differences of a change request."), handler(readRequest)),
		core.NewRoute(write("change-requests/{id}/apply", "Apply an approved change request."), handler(applyRequest)),
		core.NewRoute(read("references/{path...}", "List the variables that refer to a secret."), handler(readUses)),
		core.NewRoute(write("revert-fields/{path...}", "Give some fields of a secret the values of earlier versions, or request approval for that."),
			handler(revertFields)),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: protection, Writes: true, Together: "projects",
			Summary: "Require approvals for each change of an environment."}, handler(protect)),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: protection, Writes: true, Together: "projects",
			Summary: "End the protection of an environment."}, handler(unprotect)),
	}
}

// handler gives each run of a handler its own reader.
func handler[Req, Resp any](handle func(*reader, *Req) (*Resp, error)) func(*core.Call, *Req) (*Resp, error) {
	return handlerFor(unguarded.TooMany, handle)
}

func handlerFor[Req, Resp any](why unguarded.Reason, handle func(*reader, *Req) (*Resp, error)) func(*core.Call, *Req) (*Resp, error) {
	return func(c *core.Call, q *Req) (*Resp, error) {
		r, done, err := newReader(c, why)
		defer done()
		if err != nil {
			return nil, err
		}
		return handle(r, q)
	}
}

// withReader runs a hook of the manifest.
func withReader(c *engine.Call, why unguarded.Reason, do func(*reader) error) error {
	run := handlerFor(why, func(r *reader, _ *manifest.Change) (*[]manifest.Reference, error) { return nil, do(r) })
	hook := core.References(run) // only for its conversion of c to a core.Call
	_, err := hook(c, manifest.Change{})
	return err
}
