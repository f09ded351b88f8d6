package sys

import (
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
)

type leaseCountRequest struct {
	Type     string      `json:"type" doc:"irrevocable: only expired leases whose credential could not be revoked yet; empty: all"`
	Children engine.Bool `json:"include_child_namespaces" doc:"ignored: there are no namespaces"`
}

type leaseCount struct {
	Total  uint64            `json:"lease_count"`
	Counts map[string]uint64 `json:"counts" doc:"by the mount in the lease id"`
}

type tokenCount struct {
	Counters struct {
		ServiceTokens struct {
			Total uint64 `json:"total"`
		} `json:"service_tokens" doc:"stored tokens; batch tokens are not stored"`
	} `json:"counters"`
}

// counterRoutes count stored leases and tokens. Requests are not stored: each node counts its own and shows them at sys/metrics.
func counterRoutes() []engine.Route {
	read := func(path, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbRead, Path: path, Summary: summary}
	}
	return []engine.Route{
		core.NewRoute(read("leases/count", "Count the leases, by mount."), countLeases),
		core.NewRoute(read("internal/counters/tokens", "Count the tokens."), countTokens),
	}
}

func countLeases(c *core.Call, r *leaseCountRequest) (*leaseCount, error) {
	if r.Type != "" && r.Type != "irrevocable" {
		return nil, engine.Invalid("type must be irrevocable or empty")
	}
	counts, err := c.Mounts.CountLeases(r.Type != "")
	if err != nil {
		return nil, err
	}
	out := &leaseCount{Counts: counts}
	for _, n := range counts {
		out.Total += n
	}
	return out, nil
}

func countTokens(c *core.Call, _ *struct{}) (*tokenCount, error) {
	n, err := tokens.CountTokens(c.View)
	if err != nil {
		return nil, err
	}
	out := &tokenCount{}
	out.Counters.ServiceTokens.Total = n
	return out, nil
}
