package sys

import (
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
)

type auditPath struct {
	Path string `path:"path" doc:"the name of a sink"`
}

type auditHashRequest struct {
	auditPath
	Input *engine.Text `json:"input" limit:"32MiB" doc:"the value to hash as the audit log does"`
}

type auditHash struct {
	Hash string `json:"hash" doc:"as the records of the audit log show the value"`
}

type auditAnchors struct {
	Nodes map[string][]auditAnchor `json:"nodes" doc:"by node id, oldest first"`
}

type auditAnchor struct {
	Seq  uint64     `json:"seq"`
	Hash audit.Hash `json:"hash"`
	Time time.Time  `json:"time"`
}

// auditRoutes show the responding node's audit sinks, and the anchors of all nodes' audit logs. They change no sink: those are
// set in each node's configuration, so that no token can turn auditing off, whatever its permissions.
func auditRoutes() []engine.Route {
	return engine.Each([]engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "audit/search", Sudo: true,
			Summary: "Search the audit log of this node, or of all nodes: who did what, when and why."}, searchAudit),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "audit/records", Sudo: true,
			Summary: "Read one page of the audit records of all nodes, newest first."}, pageAudit),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "audit/activity", Sudo: true,
			Summary: "Count the secret reads and denied requests in the audit logs of all nodes, over time."}, countAudit),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "audit/status", Sudo: true,
			Summary: "Verify the hash chain of each node's audit log against its anchors."}, verifyAudit),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "audit", Sudo: true, Summary: "List the audit sinks of this node."}, listAudit),
		core.NewRoute(engine.Route{Verb: engine.VerbList, Path: "audit", Sudo: true, Summary: "List the audit sinks of this node."}, listAudit),
		core.NewRoute(
			engine.Route{Verb: engine.VerbRead, Path: "audit/anchors", Summary: "List the anchors (replicated head hashes) of all nodes' audit logs."},
			listAnchors),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "audit/{path...}", Sudo: true, Writes: true,
			Summary: "Accept an audit device of Vault as a name for the audit log, which is always on. It adds no sink."},
			enableAudit),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "audit/{path...}", Sudo: true, Writes: true,
			Summary: "Remove an audit device that was enabled through the API. The audit log and its sinks stay on."},
			disableAudit),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "audit-hash/{path...}",
			Summary: "Hash a value as earlier releases did, before audit hashes depended on the path."}, hashForAudit),
	}, atTop)
}

func listAnchors(c *core.Call, _ *struct{}) (*auditAnchors, error) {
	nodes, err := c.Upkeep.AuditAnchors()
	if err != nil {
		return nil, err
	}
	out := &auditAnchors{Nodes: map[string][]auditAnchor{}}
	for node, anchors := range nodes {
		for _, a := range anchors {
			out.Nodes[node] = append(out.Nodes[node], auditAnchor{a.Seq, a.Hash, a.Time})
		}
	}
	return out, nil
}

func hashForAudit(c *core.Call, r *auditHashRequest) (*auditHash, error) {
	if r.Input == nil || *r.Input == "" {
		return nil, &engine.InvalidError{Why: `the "input" parameter is empty`}
	}
	sink := r.Path
	if e, err := auditDevices.Get(c.Mounts.Tx, r.name()); err != nil {
		return nil, err
	} else if e != nil {
		sink = sinkOfType(c, e.Device.Type)
	}
	hash, err := c.AuditHash(sink, string(*r.Input))
	if err != nil {
		return nil, err
	}
	return &auditHash{Hash: hash}, nil
}
