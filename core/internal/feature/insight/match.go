package insight

import (
	"context"
	"encoding/base64"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
	"github.com/conclave-secrets/conclave/scan/match/kept"
	"github.com/conclave-secrets/conclave/seal"
)

// These routes tell whoever has found candidate secrets, in source code for example, which of them the cluster stores. Neither
// side reveals its values; scan/match/DESIGN.md has the protocol.

const (
	// maxBlinded and maxOutputs limit the size of one request.
	maxBlinded = 4096
	maxOutputs = 100
	// defaultEvaluations is how many values a caller can have evaluated in an hour, because each may be a guess.
	defaultEvaluations = 100_000
	maxEvaluations     = 1_000_000_000
)

// matchConfig is the record with the settings.
type matchConfig struct {
	Evaluations uint64 `json:"evaluations_per_hour" doc:"number of values that one caller can have evaluated per hour"`
}

type matchConfigChange struct {
	Evaluations *engine.Int `json:"evaluations_per_hour" doc:"values that one caller may check per hour, to limit guessing; 4096 to 1000000000, default 100000"`
}

// matchConfigPath is the path of the record in the system mount.
var matchConfigPath = engine.Path{"match", "config"}

type evaluateRequest struct {
	Blinded string `json:"blinded" limit:"1MiB" doc:"blinded values of 32 bytes each, concatenated, in base64; at most 4096"`
}

type evaluateResponse struct {
	Evaluated string `json:"evaluated" doc:"the results, in the same format"`
	Count     int    `json:"count" doc:"number of results"`
}

type matchIndex struct {
	Prefixes string `json:"prefixes" doc:"the first 8 bytes of the output of each stored value, sorted and concatenated, in base64"`
	Count    int    `json:"count" doc:"number of results"`
	Waiting  int    `json:"waiting" doc:"number of secrets that the node has not indexed yet; if not 0, request the prefixes again"`
}

type matchRequest struct {
	Outputs string `json:"outputs" doc:"outputs of 64 bytes each that are in the index, concatenated, in base64; at most 100"`
}

type matchResponse struct {
	Matches []matchData `json:"matches" doc:"one for each output"`
	Count   int         `json:"count" doc:"number of values that the cluster stores"`
	Waiting int         `json:"waiting" doc:"number of secrets that the node has not indexed yet; if not 0, request the matches again"`
}

type matchData struct {
	Kept   bool              `json:"kept" doc:"the cluster stores the value"`
	Places []secretloc.Place `json:"places" doc:"its locations, limited to those that the caller may read or list; at most 100"`
}

func matchRoutes() []engine.Route {
	return []engine.Route{
		// Evaluations are serialized on each node: those of one caller change the same record, and other requests need the CPU too.
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "match/evaluate", Writes: true, Together: "match/evaluate",
			Summary: "Evaluate blinded values, to find out whether the cluster stores them.",
			Description: "The node does not learn the values. Each may be a guess, so sys/match/config limits the evaluations " +
				"per caller and hour."}, evaluateBlinded),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "match/index",
			Summary: "Read the index of stored values. It reveals nothing without an evaluation."}, readMatchIndex),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "match/tell", Parallel: true, Summary: "Return where evaluated values are stored.",
			Description: "Each location gets its own audit record, with the operation match and the path of the secret."}, reportMatches),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "match/tokens", Summary: "Report which tokens are valid, given their digests.",
			Description: "Each token has a record of its own in the audit log, with the operation match."}, reportLeakedTokens),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "match/config", Summary: "Read how many values a caller can have evaluated."},
			func(c *core.Call, _ *struct{}) (*matchConfig, error) { return readMatchConfig(c) }),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "match/config", Writes: true, Sudo: true,
			Summary: "Change how many values a caller can have evaluated."}, writeMatchConfig),
	}
}

func readMatchConfig(c *core.Call) (*matchConfig, error) {
	now := &matchConfig{defaultEvaluations}
	_, err := engine.GetJSON(c, matchConfigPath, now)
	return now, err
}

func writeMatchConfig(c *core.Call, r *matchConfigChange) (*none, error) {
	if r.Evaluations == nil || *r.Evaluations < maxBlinded || *r.Evaluations > maxEvaluations {
		return nil, engine.Invalid("evaluations_per_hour must be from %d to %d", maxBlinded, maxEvaluations)
	}
	return nil, engine.PutJSON(c, matchConfigPath, matchConfig{uint64(*r.Evaluations)})
}

// splitFixed decodes a list of parts that have the same size.
func splitFixed(field, text string, size, most int) ([]byte, error) {
	raw, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(raw) == 0 || len(raw)%size != 0 {
		return nil, engine.Invalid("%s must have at least one part of %d bytes, and nothing else, in base64", field, size)
	}
	if len(raw)/size > most {
		return nil, engine.Invalid("%s has %d parts, and the limit is %d: send several requests", field, len(raw)/size, most)
	}
	return raw, nil
}

func evaluateBlinded(c *core.Call, r *evaluateRequest) (*evaluateResponse, error) {
	raw, err := splitFixed("blinded", r.Blinded, seal.BlindedSize, maxBlinded)
	if err != nil {
		return nil, err
	}
	count := len(raw) / seal.BlindedSize
	if err := chargeEvaluations(c, count); err != nil {
		return nil, err
	}
	values := c.Kept()
	evaluated, err := engine.Work(c.Call, *r, func(ctx context.Context, _ evaluateRequest) ([]byte, error) { return values.Evaluate(ctx, raw) })
	if err != nil {
		return nil, err
	}
	c.ShowInLog("count")
	return &evaluateResponse{base64.StdEncoding.EncodeToString(evaluated), count}, nil
}

// chargeEvaluations counts evaluations, and rejects them over the limit. Root tokens are not counted, because they can read
// everything.
func chargeEvaluations(c *core.Call, n int) error {
	who := c.Tokens.Claimant()
	if who.Unbound {
		return nil
	}
	limit, err := readMatchConfig(c)
	if err != nil {
		return err
	}
	name, err := c.Hash(who.Group("entity"))
	if err != nil {
		return err
	}
	c.Dated = true
	return kept.Spend(c.Call, name, n, limit.Evaluations)
}

// indexQuery and matchQuery are work that a node does while no view is open.
type (
	indexQuery struct{}
	matchQuery struct{ outputs string }
)

func readMatchIndex(c *core.Call, _ *struct{}) (*matchIndex, error) {
	values := c.Kept()
	index, err := engine.Work(c.Call, indexQuery{}, func(ctx context.Context, _ indexQuery) (*kept.Index, error) { return values.Index(ctx) })
	if err != nil {
		return nil, err
	}
	if index.CurrentOnly {
		c.Warn("The node's index is too small for older versions, so only current values are compared.")
	}
	if index.LeftOut > 0 {
		c.Warn("The node's index is too small for the values of %d secrets, so they are not compared.", index.LeftOut)
	}
	c.ShowInLog("count", "waiting")
	return &matchIndex{base64.StdEncoding.EncodeToString(index.Prefixes), index.Count, index.Waiting}, nil
}

// confirmRevocations lets a value count as revoked only if no secret has it as valid, even one that the caller may not see. It drops
// the revocations that the caller may not see, because "stored, but hidden" would make a scanner assume that the value still works.
func confirmRevocations(all []kept.Match) []kept.Match {
	valid := map[string]bool{}
	for _, one := range all {
		valid[one.Output] = valid[one.Output] || one.Place.State.Valid()
	}
	return slices.DeleteFunc(all, func(one kept.Match) bool { return one.Place.Revoked && (!one.Told || valid[one.Output]) })
}

func reportMatches(c *core.Call, r *matchRequest) (*matchResponse, error) {
	raw, err := splitFixed("outputs", r.Outputs, seal.OutputSize, maxOutputs)
	if err != nil {
		return nil, err
	}
	outputs := slices.Collect(slices.Chunk(raw, seal.OutputSize))
	values := c.Kept()
	found, err := engine.Work(c.Call, matchQuery{r.Outputs},
		func(ctx context.Context, _ matchQuery) (kept.Found, error) { return values.Find(ctx, outputs) })
	if err != nil {
		return nil, err
	}
	c.ShowInLog("count", "waiting")
	if found.Waiting > 0 {
		return &matchResponse{Matches: []matchData{}, Waiting: found.Waiting}, nil
	}
	all, err := found.Describe(c.Context, &c.Mounts)
	if err != nil {
		return nil, err
	}
	all = confirmRevocations(all)
	answers, records := map[string]*matchData{}, make([]audit.Entry, len(all))
	for i := range all {
		one := &all[i]
		if records[i], err = one.Record(); err != nil {
			return nil, err
		}
		if answers[one.Output] == nil {
			answers[one.Output] = &matchData{Kept: true, Places: []secretloc.Place{}}
		}
		if one.Told {
			answers[one.Output].Places = append(answers[one.Output].Places, one.Place)
		}
	}
	out := &matchResponse{Matches: make([]matchData, len(outputs)), Count: len(answers)}
	for i, output := range outputs {
		out.Matches[i].Places = []secretloc.Place{}
		if known := answers[string(output)]; known != nil {
			slices.SortFunc(known.Places, func(a, b secretloc.Place) int {
				return strings.Compare(a.Mount+a.Path+"\x00"+a.Field, b.Mount+b.Path+"\x00"+b.Field)
			})
			out.Matches[i] = *known
		}
	}
	c.RecordAlso(records)
	return out, nil
}
