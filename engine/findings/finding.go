package findings

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/authz"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
)

// A Fact is a scanner's report of one value at one location. Facts can be compared with ==.
type Fact struct {
	ID          string         `json:"id" doc:"identifies the finding in its source, in every scan: at least 8 hexadecimal digits; each finding needs one"`
	Fingerprint string         `json:"fingerprint,omitempty" doc:"identifies the value wherever it is found: at least 8 hexadecimal digits"`
	Rule        string         `json:"rule" doc:"name of the scanner's rule that matched; each finding needs one"`
	Title       string         `json:"title,omitempty" doc:"what the value is, for display"`
	Kind        string         `json:"kind,omitempty" doc:"kind of the value, such as token"`
	Confidence  string         `json:"confidence,omitempty" doc:"how sure the scanner is: low, medium or high"`
	Masked      string         `json:"masked,omitempty" doc:"the value with * or … in place of its middle"`
	Source      string         `json:"source,omitempty" doc:"name of the source; in a report, empty or the one in the path"`
	Place       Place          `json:"place" doc:"where the value is in the source; each finding needs one of its fields"`
	Times       int            `json:"times,omitempty" doc:"how often the value occurs there"`
	Risk        Risk           `json:"risk" doc:"the severity of the finding"`
	Store       secretloc.Note `json:"store,omitzero" doc:"whether and where this cluster stores the value"`
}

// Place is where the value is within the source.
type Place struct {
	Path   string `json:"path,omitempty" doc:"path of the file in the source"`
	Line   int    `json:"line,omitempty" doc:"line number in the file"`
	Commit string `json:"commit,omitempty" doc:"the Git commit that has the value"`
	Author string `json:"author,omitempty" doc:"the author of that commit"`
	Date   string `json:"date,omitempty" doc:"the time of that commit, in RFC 3339"`
	Layer  string `json:"layer,omitempty" doc:"the layer of a container image that has the file"`
	Origin string `json:"origin,omitempty" doc:"the kind of location, for display"`
	Past   bool   `json:"past,omitempty" doc:"the value is only in the source's history"`
}

// Risk is the severity of a finding.
type Risk struct {
	Score int    `json:"score" doc:"from 0 to 100"`
	Word  string `json:"word" doc:"low, medium, high or critical; by default those from a score of 0, 25, 50 and 75"`
	Why   string `json:"why,omitempty" doc:"the reasons for the score"`
}

// riskWords are the risk levels, lowest first.
var riskWords = []string{"low", "medium", "high", "critical"}

// minScores are the lowest score of each risk level, for a scanner that sends only a score.
var minScores = []int{0, 25, 50, 75}

// The states of a finding. Scans set and clear stateGone; users choose among the others.
const (
	stateGone        = "gone" // the last complete scan no longer found it
	stateOpen        = "open"
	stateAccepted    = "accepted" // until a date
	stateRemediating = "curing"   // being remediated
)

var states = []string{stateOpen, stateRemediating, stateAccepted, stateGone}

// A finding is a fact with its history, as it is stored.
type finding struct {
	Fact
	First time.Time `json:"first_seen"`
	Back  time.Time `json:"came_back,omitzero" doc:"when it was found again after it had gone"`
	Gone  time.Time `json:"gone_since,omitzero" doc:"since when scans no longer find it"`
	// State is the user's triage decision. See finding.state.
	State   string    `json:"state"`
	Until   time.Time `json:"accepted_until,omitzero"`
	Owner   string    `json:"owner,omitempty"`
	Changes []change  `json:"changes"`
}

// A change is one step in the history of a finding.
type change struct {
	Time  time.Time `json:"time"`
	Who   string    `json:"who"`
	State string    `json:"state,omitempty"`
	Until time.Time `json:"accepted_until,omitzero"`
	Owner *string   `json:"owner,omitempty"` // "": nobody
	Why   string    `json:"reason,omitempty"`
}

// keptChanges is how many changes a finding keeps. The audit log has the others.
const keptChanges = 10

// state is the state at a time.
func (f *finding) state(now time.Time) string {
	switch {
	case !f.Gone.IsZero():
		return stateGone
	case f.State == stateAccepted && !now.Before(f.Until):
		return stateOpen
	}
	return f.State
}

// settled returns when the finding last appeared or disappeared.
func (f *finding) settled() time.Time {
	latest := f.First
	for _, t := range []time.Time{f.Back, f.Gone} {
		if t.After(latest) {
			latest = t
		}
	}
	return latest
}

func (f *finding) note(c change) {
	f.Changes = append(f.Changes, c)
	f.Changes = slices.Clone(f.Changes[max(0, len(f.Changes)-keptChanges):])
}

// shown returns the finding as it appears in a response.
func (f finding) shown(source string, now time.Time) finding {
	f.Source, f.State = source, f.state(now)
	if f.State != stateAccepted {
		f.Until = time.Time{}
	}
	return f
}

// hideSecret removes the path and field of the finding's secret if the caller's policies deny that secret.
func (f *finding) hideSecret(c *engine.Call) error {
	k, ok := services.Of[authz.Checker](c)
	if !ok || f.Store.Path == "" {
		return nil
	}
	hidden, err := k.HidesSecret(f.Store.Path)
	if hidden {
		f.Risk.Why = strings.ReplaceAll(f.Risk.Why, f.Store.Path, "the store")
		f.Store = secretloc.Note{State: f.Store.State}
	}
	return err
}

// rank returns the index of the risk level in riskWords.
func (f *finding) rank() int { return slices.Index(riskWords, f.Risk.Word) }

// Limits on texts, in bytes.
const (
	maxSource = 512
	maxShort  = 128 // ids, names of rules and states
	maxText   = 256
	maxPath   = 4096
	maxWhy    = 1024
)

// An idError says what is wrong with an id.
type idError struct{ field string }

func (e idError) Error() string { return e.field + " is not 8 to 128 hexadecimal digits" }

// parseID returns an id in lower case.
func parseID(field, s string) (string, error) {
	if s = strings.ToLower(s); len(s) < 8 || len(s) > maxShort || !isHex(s) {
		return "", idError{field}
	}
	return s, nil
}

func isHex(s string) bool { return strings.Trim(s, "0123456789abcdef") == "" }

// checkText returns what is wrong with a text, or "".
func checkText(s string, most int) string {
	switch {
	case len(s) > most:
		return fmt.Sprintf("is longer than %d bytes", most)
	case strings.ContainsFunc(s, unicode.IsControl):
		return "has a control character"
	}
	return ""
}

// check completes a fact from a scanner of source. The error names the field and quotes nothing.
func (f *Fact) check(source string) (err error) {
	if f.ID, err = parseID("id", f.ID); err != nil {
		return err
	}
	if f.Fingerprint != "" {
		if f.Fingerprint, err = parseID("fingerprint", f.Fingerprint); err != nil {
			return err
		}
	}
	for _, text := range []struct {
		field, value string
		most         int
	}{
		{"rule", f.Rule, maxShort}, {"title", f.Title, maxText}, {"kind", f.Kind, maxShort}, {"masked", f.Masked, maxText},
		{"place.path", f.Place.Path, maxPath}, {"place.commit", f.Place.Commit, maxShort}, {"place.author", f.Place.Author, maxText},
		{"place.layer", f.Place.Layer, maxText}, {"place.origin", f.Place.Origin, maxText}, {"risk.why", f.Risk.Why, maxWhy},
		{"store.path", f.Store.Path, maxWhy}, {"store.field", f.Store.Field, maxText},
	} {
		if problem := checkText(text.value, text.most); problem != "" {
			return fmt.Errorf("%s %s", text.field, problem)
		}
	}
	switch {
	case f.Rule == "":
		return fmt.Errorf("rule is missing")
	case f.Source != "" && f.Source != source:
		return fmt.Errorf("source is not the one in the path of the request")
	case f.Place == Place{}:
		return fmt.Errorf("place is missing")
	case f.Place.Line < 0:
		return fmt.Errorf("place.line is negative")
	case f.Masked != "" && !strings.ContainsAny(f.Masked, "*…"):
		return fmt.Errorf("masked hides nothing: put * in place of the middle of the value")
	case f.Risk.Score < 0 || f.Risk.Score > 100:
		return fmt.Errorf("risk.score is outside 0 to 100")
	case f.Times < 0:
		return fmt.Errorf("times is negative")
	case !slices.Contains([]string{"", "low", "medium", "high"}, f.Confidence):
		return fmt.Errorf("confidence must be low, medium or high")
	case f.Store != secretloc.Note{} && !slices.Contains(secretloc.NoteWords, f.Store.State):
		return fmt.Errorf("store.state must be one of %s", strings.Join(secretloc.NoteWords, ", "))
	}
	if _, err := time.Parse(time.RFC3339, f.Place.Date); f.Place.Date != "" && err != nil {
		return fmt.Errorf("place.date is not a date, such as 2026-01-31T12:00:00Z")
	}
	if f.Risk.Word == "" {
		for i, least := range minScores {
			if f.Risk.Score >= least {
				f.Risk.Word = riskWords[i]
			}
		}
	}
	if !slices.Contains(riskWords, f.Risk.Word) {
		return fmt.Errorf("risk.word must be one of %s", strings.Join(riskWords, ", "))
	}
	f.Source = ""
	return nil
}

// Limits of one request to report, so that a commit can take all of it.
const (
	maxReported      = 1000
	maxReportedBytes = 1 << 20
)

// reported are the findings in a request. Unknown fields in them are ignored, so that a newer scanner can report
// to an older cluster.
type reported []Fact

// UnmarshalJSON implements json.Unmarshaler. It stops at the first finding that is too many, because requests
// are read before the caller is known.
func (l *reported) UnmarshalJSON(p []byte) error {
	if len(p) > maxReportedBytes {
		return fmt.Errorf("has %d bytes, more than %d: send the findings in several requests", len(p), maxReportedBytes)
	}
	decoder := json.NewDecoder(strings.NewReader(string(p)))
	if start, err := decoder.Token(); err != nil || start != json.Delim('[') {
		return fmt.Errorf("is not a list")
	}
	*l = reported{}
	for decoder.More() {
		if len(*l) == maxReported {
			return fmt.Errorf("has more than %d elements: send them in several requests", maxReported)
		}
		var f Fact
		if err := decoder.Decode(&f); err != nil {
			return fmt.Errorf("has an element %d %s", len(*l)+1, whose(err))
		}
		*l = append(*l, f)
	}
	return nil
}

// whose names the field of a finding that cannot be read, without its value.
func whose(err error) string {
	wrong, ok := err.(*json.UnmarshalTypeError)
	if !ok {
		return "that is not valid JSON"
	}
	kind := strings.Fields(wrong.Value)[0]
	if wrong.Field == "" {
		return "that cannot be a JSON " + kind
	}
	return fmt.Sprintf("whose field %s cannot be a JSON %s", wrong.Field, kind)
}

// parseSource checks the name of a source, such as git:github.com/acme/shop.
func parseSource(name string) (engine.Path, error) {
	if strings.Contains(name, "//") {
		return nil, engine.Invalid("the name of the source has two slashes in a row: write it without them, such as git:github.com/acme/shop")
	}
	return engine.ParsePath(name, maxSource)
}
