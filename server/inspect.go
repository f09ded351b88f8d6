package server

import (
	"bytes"
	"context"
	"fmt"
	"runtime/pprof"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/server/logs"
)

// This file has the node's introspection paths, for both APIs. They need no leader, and each read is audited. No response
// contains a secret, a token or the name of anything stored in the cluster.

const metricsPath = "sys/metrics"

// An inspection serves a path whose response has one field.
type inspection struct {
	field string
	sudo  bool
	read  func(context.Context, *Node, core.Request) (any, error)
}

var inspections = map[string]inspection{
	// The HTTP transport serves this path itself, in the formats that Vault clients expect.
	metricsPath:          {"samples", false, func(ctx context.Context, n *Node, _ core.Request) (any, error) { return n.metrics(ctx), nil }},
	clockPath:            {"clock", false, readClock},
	"sys/metrics/others": {"nodes", false, peerMetrics},
	"sys/node/settings":  {"settings", true, func(_ context.Context, n *Node, _ core.Request) (any, error) { return n.running().Given.shown(), nil }},
	"sys/node/log":       {"lines", true, func(_ context.Context, n *Node, _ core.Request) (any, error) { return n.recent.All(), nil }},
	// Debug level 1 has each goroutine's stack. Level 2 would add call arguments, which may be parts of keys.
	"sys/node/goroutines": {"profile", true, func(context.Context, *Node, core.Request) (any, error) { return profile("goroutine", 1) }},
	// The profile has allocation sites, but no memory contents.
	"sys/node/heap": {"profile", true, func(context.Context, *Node, core.Request) (any, error) { return profile("heap", 0) }},
	"sys/node/cpu":  {"profile", true, profileCPU},
}

// Serve implements the Nodes of transport/http and transport/grpc.
func (n *Node) Serve(ctx context.Context, c core.Caller, q core.Request) (*core.Reply, error) {
	rooms, err := n.Rooms()
	if err != nil {
		return nil, err
	}
	if q.Path == advanceClockPath && q.Verb == engine.VerbWrite && !q.Help {
		return n.advanceClock(ctx, c)
	}
	own, ok := inspections[q.Path]
	if !ok || q.Verb != engine.VerbRead || q.Help || q.Head {
		return rooms.Pipeline.Serve(ctx, c, q)
	}
	act := core.Act{Path: q.Path, Unmetered: true, Capability: policy.CapabilityRead, Sudo: own.sudo}
	if q.Path == metricsPath+"/others" {
		act.Like = metricsPath
	}
	id, err := rooms.Pipeline.Permit(ctx, c, act)
	if err != nil {
		return nil, err
	}
	if q.WrapTTL > 0 {
		return nil, reject(conclavev1.Reason_REASON_INVALID, "a node's diagnostic data cannot be wrapped", "send the request without a wrap TTL")
	}
	value, err := own.read(ctx, n, q)
	if err != nil {
		return nil, err
	}
	return &core.Reply{RequestID: id, Data: map[string]any{own.field: value}}, nil
}

func profile(name string, form int) ([]byte, error) {
	var out bytes.Buffer
	err := pprof.Lookup(name).WriteTo(&out, form)
	return out.Bytes(), err
}

// maxCPUSeconds is well below the request timeout.
const maxCPUSeconds = 30

// profileCPU records a CPU profile for the requested number of seconds.
func profileCPU(ctx context.Context, n *Node, q core.Request) (any, error) {
	seconds, err := strconv.Atoi(q.Input.Query.Get("seconds"))
	if err != nil || seconds < 1 || seconds > maxCPUSeconds {
		return nil, reject(conclavev1.Reason_REASON_INVALID, fmt.Sprintf("seconds must be a number from 1 to %d", maxCPUSeconds), "")
	}
	var out bytes.Buffer
	if pprof.StartCPUProfile(&out) != nil {
		return nil, reject(conclavev1.Reason_REASON_CONFLICT, "another profile of this process is being taken", "try again when it is done")
	}
	select { // a truncated profile is still valid
	case <-time.After(time.Duration(seconds) * time.Second):
	case <-ctx.Done():
	case <-n.closed:
	}
	pprof.StopCPUProfile()
	return out.Bytes(), nil
}

// plainSettings are the key prefixes whose values may appear in a bug report. For other settings it shows only that they are set.
var plainSettings = []string{"data_dir", "node_name", "zone", "reader", "api.", "http.", "audit.", "peer.", "gossip.",
	"join.addresses", "metrics.", "limits.", "raft.", "log.",
	"termination.", "tracing.sample_ratio", "shutdown_timeout"}

func (g Given) shown() map[string]string {
	all := map[string]string{}
	for key, value := range g {
		all[key] = logs.LeftOut
		if beginsWithAny(key, plainSettings) {
			all[key] = value
		}
	}
	return all
}

func beginsWithAny(key string, beginnings []string) bool {
	return sliceops.HasAnyPrefix(key, beginnings)
}
