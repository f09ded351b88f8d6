package sys

import (
	"encoding/json"
	"maps"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
)

// auditDevice describes an audit sink in Vault's format.
type auditDevice struct {
	Type        string            `json:"type"`
	Description string            `json:"description"`
	Options     map[string]string `json:"options"`
	Path        string            `json:"path"`
	Local       bool              `json:"local"`
}

type auditPath struct {
	Path string `path:"path" doc:"the name of a sink"`
}

type auditHashRequest struct {
	auditPath
	Input *engine.Text `json:"input" limit:"32MiB" doc:"the value"`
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

// auditRoutes show the responding node's audit sinks, and the anchors of all nodes' audit logs. They change nothing: sinks are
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
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "audit/{path...}", Sudo: true,
			Summary: "Not supported: audit sinks are set in each node's configuration."},
			enableAudit),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "audit/{path...}", Sudo: true,
			Summary: "Not supported: audit sinks are set in each node's configuration."},
			disableAudit),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "audit-hash/{path...}",
			Summary: "Hash a value as earlier releases did, before audit hashes depended on the path."}, hashForAudit),
	}, atTop)
}

func listAudit(c *core.Call, _ *struct{}) (*engine.Object, error) {
	out := engine.Object{}
	for _, sink := range c.AuditSinks() {
		options := map[string]string{"strictness": sink.Strictness.String()}
		maps.Copy(options, sink.Options)
		raw, err := json.Marshal(auditDevice{Type: sink.Type, Options: options, Path: sink.Name + "/"})
		if err != nil {
			return nil, err
		}
		out[sink.Name+"/"] = raw
	}
	return &out, nil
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

func enableAudit(*core.Call, *auditPath) (*none, error) {
	return nil, &engine.InvalidError{Why: "cannot enable audit device via API; use declarative configuration"}
}

// disableAudit succeeds only if there is nothing to disable, as a repeated delete does in Vault.
func disableAudit(c *core.Call, r *auditPath) (*none, error) {
	for _, sink := range c.AuditSinks() {
		if sink.Name == strings.Trim(r.Path, "/") {
			return nil, &engine.InvalidError{Why: "cannot disable audit device via API; use declarative configuration"}
		}
	}
	c.Warn("nothing was disabled: this node has no such audit sink, and sinks are set in each node's configuration")
	return nil, nil
}

func hashForAudit(c *core.Call, r *auditHashRequest) (*auditHash, error) {
	if r.Input == nil || *r.Input == "" {
		return nil, &engine.InvalidError{Why: `the "input" parameter is empty`}
	}
	hash, err := c.AuditHash(r.Path, string(*r.Input))
	if err != nil {
		return nil, err
	}
	return &auditHash{Hash: hash}, nil
}
