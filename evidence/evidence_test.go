package evidence

import (
	"encoding/json"
	"errors"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/audit"
)

// Gaps in the audit logs are reported, and incidents count if they were open during the period.
func TestGapsAndPeriod(t *testing.T) {
	answers := map[string]string{
		"sys/audit/search": `{"more": true, "back_to": "2026-12-30T00:00:00Z", "damaged": 1, "missing": {"n3": "timeout"}, "uses": [
			{"who": "ann", "operation": "read", "path": "secret/data/a", "times": 2, "first": "2026-12-30T08:00:00Z"}]}`,
		"sys/incidents": `{"incidents": [{"id": 3, "target": {"name": "still-open"}, "opened": {"at": "2026-01-01T00:00:00Z"}},
			{"id": 2, "target": {"name": "closed-within"}, "closed": {"at": "2026-12-02T00:00:00Z"}},
			{"id": 1, "target": {"name": "closed-before"}, "closed": {"at": "2026-11-30T00:00:00Z"}}]}`,
	}
	since := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	r, err := Gather(func(path string, _ url.Values, out any) error {
		if answers[path] == "" {
			return errors.New("permission denied")
		}
		return json.Unmarshal([]byte(answers[path]), out)
	}, Find("hipaa"), since, since.AddDate(0, 1, 0))
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	r.Sheet().Text(&text)
	for _, want := range []string{"node n3 is missing", "damaged lines", "stopped at records from 2026-12-30",
		"record counted is from 2026-12-30 08:00", "Not all records were searched",
		"still-open", "closed-within", "lacks the rules and exceptions", "!closed-before", "!There are no exceptions"} {
		if absent, not := strings.CutPrefix(want, "!"); strings.Contains(text.String(), absent) == not {
			t.Errorf("want %q in\n%s", want, &text)
		}
	}
}

// The report counts the same requests as the dashboard: those that returned a secret, whatever their operation.
func TestSecretReads(t *testing.T) {
	r := &Report{
		Reads:  &Search{Uses: []audit.Use{{Path: "secret/data/a"}, {Path: "secret/metadata/a", NoSecret: true}}},
		Writes: &Search{Uses: []audit.Use{{Path: "pki/sign/web"}, {Path: "pki/issue/web", Reveals: true}}, More: true},
	}
	got := r.secretReads()
	if len(got.Uses) != 2 || got.Uses[0].Path != "secret/data/a" || got.Uses[1].Path != "pki/issue/web" || !got.More {
		t.Errorf("the secret reads are %+v", got)
	}
}
