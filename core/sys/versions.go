package sys

import (
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
)

type versionHistory struct {
	Keys    []string               `json:"keys"`
	KeyInfo map[string]versionInfo `json:"key_info"`
}

type versionInfo struct {
	Previous  *string `json:"previous_version"`
	Installed string  `json:"timestamp_installed"`
	// Vault's command shows BuildDate, and OpenBao's shows CommitDate. Both stay empty, because builds do not
	// know their dates.
	BuildDate  string `json:"build_date" doc:"always empty; for Vault's clients"`
	CommitDate string `json:"commit_date" doc:"always empty; for OpenBao's clients"`
}

func versionRoutes() []engine.Route {
	history := func(c *core.Call, _ *struct{}) (*versionHistory, error) {
		runs, err := c.Upkeep.VersionHistory()
		if err != nil {
			return nil, err
		}
		out := &versionHistory{Keys: []string{}, KeyInfo: map[string]versionInfo{}}
		for i, run := range runs {
			info := versionInfo{Installed: run.Since.Format(time.RFC3339)}
			if i > 0 {
				info.Previous = &runs[i-1].Version
			}
			out.Keys, out.KeyInfo[run.Version] = append(out.Keys, run.Version), info
		}
		return out, nil
	}
	const path, summary = "version-history", "List the versions that the cluster's leader has run, and since when."
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbList, Path: path, Summary: summary}, history),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: path, Summary: summary}, history),
	}
}
