package secretsync

import (
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// Safeguards returns those of syncs.
func Safeguards() []safeguard.Safeguard {
	return []safeguard.Safeguard{
		safeguard.OfRecords(settingsRecords, func(s *syncapi.Settings) bool { return s.Owner == "" }, safeguard.Safeguard{
			Name:   "sync-owners",
			Risk:   "The sync reads as its author, and stops when they leave.",
			Fix:    "Give it an owner, such as project:NAME, with --owner.",
			Strict: safeguard.Rejected,
		}),
		safeguard.OfRecords(settingsRecords, func(s *syncapi.Settings) bool { return s.Format() == syncapi.Legacy }, safeguard.Safeguard{
			Name: "sync-format",
			Risk: "The format legacy delivers some values with a wrong encoding.",
			Fix:  "Change it: CHANGELOG.md#syncs-with-a-wrong-encoding.",
		}),
	}
}
