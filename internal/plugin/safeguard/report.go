package safeguard

// The API paths.
const (
	ReportPath  = "sys/controls/security"
	ProfilePath = "sys/security-profile"
)

// The states of a safeguard.
const (
	Open     = "open"
	Accepted = "accepted"
	OK       = "ok"
)

// A Report is the response at ReportPath.
type Report struct {
	Profile
	Safeguards []Status `json:"safeguards" doc:"sorted by name"`
}

// A Status is the state of one safeguard in all mounts.
type Status struct {
	Name     string   `json:"name"`
	State    string   `json:"state" doc:"ok, open, or accepted by an exception"`
	Enforced bool     `json:"enforced" doc:"the profile enforces it, apart from exceptions for single items"`
	Affected []string `json:"affected" doc:"the paths, policies and logins that lack it, and have no exception"`
	Risk     string   `json:"risk" doc:"what can happen without it"`
	Fix      string   `json:"fix" doc:"what to do about each affected item"`
	Strict   string   `json:"strict" doc:"what the strict profile does; empty if it cannot enforce it"`
}

// Open returns the safeguards that need action.
func (r *Report) Open() (open []Status) {
	for _, s := range r.Safeguards {
		if s.State == Open {
			open = append(open, s)
		}
	}
	return open
}

// State returns the state of a safeguard, or "" if the report lacks it.
func (r *Report) State(name string) string {
	for _, s := range r.Safeguards {
		if s.Name == name {
			return s.State
		}
	}
	return ""
}
