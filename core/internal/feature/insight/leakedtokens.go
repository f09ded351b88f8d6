package insight

import (
	"context"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/candidate"
)

// This route tells whoever has found a token, in source code for example, whether it is valid and how to revoke it.

type leakedTokensRequest struct {
	Digests string `json:"digests" doc:"the first 16 bytes of the SHA-256 of each token, concatenated, in base64; at most 100"`
}

type leakedTokens struct {
	Matches []leakedToken `json:"matches" doc:"one for each digest"`
	Untold  int           `json:"untold" doc:"number of tokens that cannot be compared, because an older release created them or they have a custom ID"`
}

type leakedToken struct {
	Alive    bool       `json:"alive" doc:"it is a valid token of this cluster"`
	Accessor string     `json:"accessor,omitempty" doc:"for auth/token/revoke-accessor; returned only to callers who may look it up there"`
	Name     string     `json:"display_name,omitempty"`
	Root     bool       `json:"root,omitempty" doc:"it is a root token"`
	Expires  *time.Time `json:"expire_time,omitempty" doc:"missing: it never expires"`
}

// leakSearchSlot is held while all tokens are scanned. With 100,000 tokens that takes half a second of CPU, so scans do not run
// concurrently.
var leakSearchSlot = make(chan struct{}, 1)

func reportLeakedTokens(c *core.Call, r *leakedTokensRequest) (*leakedTokens, error) {
	raw, err := splitFixed("digests", r.Digests, candidate.DigestSize, maxOutputs)
	if err != nil {
		return nil, err
	}
	digests := slices.Collect(slices.Chunk(raw, candidate.DigestSize))
	wanted := map[string]bool{}
	for _, d := range digests {
		wanted[string(d)] = true
	}
	select {
	case leakSearchSlot <- struct{}{}:
		defer func() { <-leakSearchSlot }()
	case <-c.Context.Done():
		return nil, context.Cause(c.Context)
	}
	found, untold, err := tokens.ByDigest(&c.Tokens, wanted)
	if err != nil {
		return nil, err
	}
	out := &leakedTokens{Matches: make([]leakedToken, len(digests)), Untold: untold}
	told := c.MayAt("auth/token/lookup-accessor", engine.VerbWrite)
	var records []audit.Entry
	for i, d := range digests {
		token := found[string(d)]
		if token == nil {
			continue
		}
		one := &out.Matches[i]
		one.Alive = true
		said, err := engine.MarshalJSON(map[string]any{"accessor": token.Accessor, "display_name": token.LogName(), "told": told})
		if err != nil {
			return nil, err
		}
		records = append(records, audit.Entry{Operation: "match", Path: "auth/token/lookup-accessor", Mount: "auth/token/", MountType: "token",
			Response: audit.Data{JSON: said, Clear: []string{"display_name", "told"}}})
		if !told {
			continue
		}
		one.Accessor, one.Name, one.Root = token.Accessor, token.LogName(), token.Root
		if _, expires, ends := token.Times(); ends {
			one.Expires = &expires
		}
	}
	c.ShowInLog("untold")
	c.RecordAlso(records)
	return out, nil
}
