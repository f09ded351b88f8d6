package jobs

// StoppedIn describes the problem of an active site that is sealed while a standby serves requests.
func StoppedIn(site string) string {
	return "The active site " + site + " is sealed. A standby serves requests, but no job runs: " +
		"revoked credentials keep working in external systems, and nothing is rotated or synced."
}

// Resume is the next step after StoppedIn.
const Resume = "Unseal it with 'conclave operator unseal --all', or run 'conclave operator site switch SITE'."

// Warning returns the result of StoppedIn as a warning with its next step.
func Warning(problem string) string { return "Critical: " + problem + " " + Resume }
