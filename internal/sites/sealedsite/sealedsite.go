// Package sealedsite has the rule and the messages with which nodes and clients report a sealed active site.
package sealedsite

// Sealed reports whether a site with these numbers of nodes is sealed. That is unknown if none responds.
func Sealed(responding, unsealed int) bool { return responding > 0 && unsealed == 0 }

// Problem describes an active site that is sealed while a standby serves requests.
func Problem(site string) string {
	return "The active site " + site + " is sealed. A standby serves requests, but no job runs: " +
		"revoked credentials keep working in external systems, and nothing is rotated or synced."
}

// NextStep is the next step after Problem.
const NextStep = "Unseal it with 'conclave operator unseal --all', or run 'conclave operator site switch SITE'."

// Warning returns the result of Problem as a warning with its next step.
func Warning(problem string) string { return "Critical: " + problem + " " + NextStep }
