package client

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Findings are the calls for secret scanners. The calls for triage use paths: see "conclave api path-help findings/".
type Findings struct {
	c     *Client
	mount string
}

// At returns the calls on another mount. "" is the mount findings/, which Client.Findings is for.
func (f Findings) At(mount string) Findings { return Findings{f.c, mount} }

// A Finding is a leaked credential at one location. It never contains the credential itself.
type Finding struct {
	// ID is 8 to 128 hexadecimal digits, the same for the same value at the same place.
	ID string `json:"id"`
	// Fingerprint is a keyed hash of the value, in hexadecimal digits. It is the same wherever the value is.
	Fingerprint string `json:"fingerprint,omitempty"`
	Rule        string `json:"rule"` // the rule that found it, such as github-pat
	Title       string `json:"title,omitempty"`
	Kind        string `json:"kind,omitempty"`       // such as token
	Confidence  string `json:"confidence,omitempty"` // that it is a secret: low, medium or high
	// Masked is the value with its middle replaced by *, such as ghp_****7Q8R.
	Masked string       `json:"masked,omitempty"`
	Source string       `json:"source,omitempty"` // such as git:github.com/acme/shop
	Place  FindingPlace `json:"place"`
	Times  int          `json:"times,omitempty"` // the number of occurrences; 0: unknown
	Risk   FindingRisk  `json:"risk"`
	Store  FindingStore `json:"store,omitzero"`
}

// A FindingPlace is the location of a finding within its source. At least one field is set.
type FindingPlace struct {
	Path   string    `json:"path,omitempty"`
	Line   int       `json:"line,omitempty"` // from 1; 0: not known
	Commit string    `json:"commit,omitempty"`
	Author string    `json:"author,omitempty"`
	Date   time.Time `json:"date,omitzero"`
	Layer  string    `json:"layer,omitempty"`  // of an image
	Origin string    `json:"origin,omitempty"` // a description of the kind of location
	Past   bool      `json:"past,omitempty"`   // it is only in the source's history, not in its latest state
}

// A FindingRisk rates the severity of a finding.
type FindingRisk struct {
	Score int `json:"score"` // 0 to 100
	// Word is low, medium, high or critical. Empty: the cluster derives it from the score.
	Word string `json:"word,omitempty"`
	Why  string `json:"why,omitempty"` // one sentence
}

// A FindingStore says whether the finding's value is also stored in the cluster.
type FindingStore struct {
	// State is current, grace (replaced, and still valid for a while), old (replaced) or none. Empty: not known.
	State   string `json:"state,omitempty"`
	Path    string `json:"path,omitempty"` // of the secret
	Field   string `json:"field,omitempty"`
	Version uint64 `json:"version,omitempty"`
}

// ReportOptions are the options of Findings.Report.
type ReportOptions struct {
	// Complete means that the scan covered the whole source, so findings that it lacks are marked as gone.
	Complete bool
	// Began is when the scan started. Later reports from other scans are not affected. Zero: now.
	Began time.Time
}

// Reported says what a report changed. Findings in none of its lists were already known.
type Reported struct {
	New      []string // ids that were never reported before
	Back     []string // ids that were gone and are reopened
	Accepted []string // ids that are accepted until a date
	Gone     int      // findings that the scan no longer found
	Index    uint64
}

// Limits of one request. With the smallest settings, nodes accept requests of slightly more than 1 MiB.
const (
	reportFindings = 1000
	reportBytes    = 512 << 10
)

// Report sends the findings of a scan of a source, in as many requests as needed. Strings that the cluster would reject, such as
// file names with control characters, are escaped or truncated. If it fails, some findings may have been reported; it is safe to
// report them again.
func (f Findings) Report(ctx context.Context, source string, found []Finding, o ReportOptions) (Reported, error) {
	if strings.Contains(source, "//") {
		// A URL can contain a password, and paths are recorded in the audit log. So it is neither sent nor shown.
		return Reported{}, &Error{Activity: "reporting findings", Reason: ReasonInvalid, Outcome: OutcomeNotDone,
			Message: "the source's name looks like a URL", Hint: "Write it without // and without a password, such as git:github.com/acme/shop."}
	}
	began := cmp.Or(o.Began, time.Now())
	parts := reportParts(found)
	var sum Reported
	after := ""
	for i, part := range parts {
		body := map[string]any{"findings": part.findings, "complete": o.Complete}
		if o.Complete {
			body["after"] = after
			after = part.last
			if i+1 < len(parts) {
				body["through"] = part.last
			}
		}
		if err := f.reportPart(ctx, source, body, began, &sum); err != nil {
			return sum, err
		}
	}
	return sum, nil
}

// reportPart sends one part until all of it is settled.
func (f Findings) reportPart(ctx context.Context, source string, body map[string]any, began time.Time, sum *Reported) error {
	for more := true; more; {
		body["took"] = int64(max(0, time.Since(began)) / time.Second)
		path := strings.Trim(cmp.Or(f.mount, "findings"), "/") + "/report/" + source
		answer, err := Paths{f.c}.call(ctx, activity("reporting findings of", source), conclavev1.Verb_VERB_WRITE, path, body, PathOptions{})
		if err != nil {
			return err
		}
		var got struct {
			New, Back, Accepted []string
			Gone                int
			After               string
		}
		if err := answer.Decode(&got); err != nil {
			return err
		}
		sum.New, sum.Back, sum.Accepted = append(sum.New, got.New...), append(sum.Back, got.Back...), append(sum.Accepted, got.Accepted...)
		sum.Gone, sum.Index = sum.Gone+got.Gone, answer.Index
		body["after"], more = got.After, got.After != ""
	}
	return nil
}

// A reportPart is what one request reports: the findings, encoded, and the last id.
type reportPart struct {
	findings []json.RawMessage
	last     string
}

// reportParts divides findings into requests, sorted by id. There is at least one part, which may be empty.
func reportParts(found []Finding) []reportPart {
	found = slices.Clone(found)
	for i := range found {
		found[i].fit()
	}
	slices.SortStableFunc(found, func(a, b Finding) int { return strings.Compare(a.ID, b.ID) })
	found = slices.CompactFunc(found, func(a, b Finding) bool { return a.ID == b.ID }) // a value twice in one line
	parts, size := []reportPart{{findings: []json.RawMessage{}}}, 0
	for _, one := range found {
		encoded, _ := encodeBody(one) // only dates can fail to encode, and fit has corrected them
		part := &parts[len(parts)-1]
		if len(part.findings) == reportFindings || len(part.findings) > 0 && size+len(encoded) > reportBytes {
			parts, size = append(parts, reportPart{}), 0
			part = &parts[len(parts)-1]
		}
		part.findings, part.last, size = append(part.findings, encoded), one.ID, size+len(encoded)+1
	}
	return parts
}

// fit makes a finding's strings acceptable to the cluster. File names, authors and the like are untrusted, and one odd name must
// not prevent all other findings from being reported.
func (f *Finding) fit() {
	f.ID = strings.ToLower(f.ID)
	for text, most := range map[*string]int{
		&f.Title: 256, &f.Masked: 256, &f.Place.Path: 4096, &f.Place.Author: 256, &f.Place.Layer: 256, &f.Place.Origin: 256,
		&f.Risk.Why: 1024, &f.Store.Path: 1024, &f.Store.Field: 256,
	} {
		*text = fitted(*text, most)
	}
	if year := f.Place.Date.UTC().Year(); year < 1 || year > 9998 {
		f.Place.Date = time.Time{} // JSON cannot represent this date
	}
	f.Place.Date = f.Place.Date.UTC().Truncate(time.Second) // nor every time zone
}

// fitted escapes control characters, and truncates s to most bytes.
func fitted(s string, most int) string {
	s = strings.ToValidUTF8(s, "\ufffd")
	if strings.ContainsFunc(s, unicode.IsControl) {
		var out strings.Builder
		for _, r := range s {
			if unicode.IsControl(r) {
				quoted := strconv.QuoteRuneToASCII(r)
				out.WriteString(quoted[1 : len(quoted)-1])
				continue
			}
			out.WriteRune(r)
		}
		s = out.String()
	}
	if len(s) <= most {
		return s
	}
	const mark = "…"
	return strings.ToValidUTF8(s[:most-len(mark)], "") + mark
}
