package auditlog

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
)

// MaxPage is the largest page.
const MaxPage = 5000

// ErrTooMany reports that an export has more records than its limit.
var ErrTooMany = errors.New("too many records match")

// A Format is that of an export.
type Format string

// The formats.
const (
	JSONLines Format = "jsonl"
	CSV       Format = "csv"
	OCSF      Format = "ocsf" // JSON lines in the Open Cybersecurity Schema Framework
)

// An Export writes all records that match a filter.
type Export struct {
	Read   func(query url.Values, out *Records) error // reads RecordsPath
	Filter url.Values                                 // with absolute times, because it is sent repeatedly
	Format Format
	Limit  int // 0: none

	// The results:
	Written, Damaged int
	Missing          Nodes // of which a part may be missing
	Coverage         assessment.Result
}

// Run writes the records, newest first.
func (e *Export) Run(w io.Writer) error {
	query := url.Values{"limit": {strconv.Itoa(MaxPage)}}
	maps.Copy(query, e.Filter)
	if e.Format == CSV { // the byte-order mark makes spreadsheets read UTF-8
		if _, err := io.WriteString(w, "\ufefftime,who,operation,path,outcome,reason,policy,error,address,node,seq,request_id,user,actions,events\n"); err != nil {
			return err
		}
	}
	for {
		var page Records
		if err := e.Read(query, &page); err != nil {
			return err
		}
		e.Coverage.Include(anyLog, page.Result())
		for _, n := range page.Nodes.Missing() {
			if !slices.ContainsFunc(e.Missing, func(known Node) bool { return known.ID == n.ID }) {
				e.Missing = append(e.Missing, n)
			}
		}
		if e.Written, e.Damaged = e.Written+len(page.Records), e.Damaged+page.Damaged; e.Limit > 0 && e.Written > e.Limit {
			return ErrTooMany
		}
		if err := e.write(w, &page); err != nil || page.Next == "" {
			return err
		}
		query.Set("after", page.Next)
	}
}

func (e *Export) write(w io.Writer, page *Records) error {
	if e.Format == CSV {
		return writeCSV(w, page)
	}
	lines := json.NewEncoder(w)
	for _, r := range page.Records {
		if e.Format != OCSF {
			if err := lines.Encode(r); err != nil {
				return err
			}
			continue
		}
		for _, event := range ocsfOf(r, page.Nodes.NameOf(r.Node)) {
			if err := lines.Encode(event); err != nil {
				return err
			}
		}
	}
	return nil
}

func writeCSV(w io.Writer, page *Records) error {
	rows := make([][]string, len(page.Records))
	for i, r := range page.Records {
		var actions, events []string
		for _, e := range r.Events {
			actions, events = append(actions, string(e.Action)), append(events, e.String())
		}
		rows[i] = []string{r.Time.UTC().Format(time.RFC3339Nano), r.Who, r.Operation, r.Path, r.Outcome, r.Reason, PolicyOf(r), r.Error, r.Remote,
			page.Nodes.NameOf(r.Node), strconv.FormatUint(r.Seq, 10), r.RequestID, r.User,
			strings.Join(slices.Compact(actions), " "), strings.Join(events, " | ")}
		for j, cell := range rows[i] {
			rows[i][j] = humanize.Lines(cell)
		}
	}
	return sheet.WriteCSV(w, rows)
}

// PolicyOf returns the policy that decided, in a record that was decoded from a response.
func PolicyOf(r audit.Brief) string {
	rule, _ := r.Rule.(map[string]any)
	name, _ := rule["policy"].(string)
	return name
}
