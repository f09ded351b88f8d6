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
	for _, want := range []string{"the audit log of n3: the node did not respond", "damaged lines", "stopped at records from 2026-12-30",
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

// The report names who got access, and finds "no gap" only if the audit logs can tell.
func TestChangesOfAccess(t *testing.T) {
	const grant = `{"type": "response", "outcome": "ok", "events": [{"action": "access.grant", "actor": "userpass/lea", "target": "userpass/quentin",
		"policies": ["roles/admin"]}]}`
	const use = `{"who": "userpass-lea", "operation": "update", "path": "identity/role/admin", "times": 1`
	for answer, want := range map[string]string{
		`{"records": [` + grant + `], "uses": [` + use + `, "user": "userpass/lea"}]}`:               "",
		`{"records": [` + grant + `], "uses": [` + use + `}]}`:                                       "do not say who got access",
		`{"records": [` + grant + `, {"outcome": "ok", "events": [{"action": "cluster.restore"}]}]}`: "1 restore of a snapshot",
		`{"records": [` + grant + `], "more": true}`:                                                 "Not all records were searched",
	} {
		r, err := Gather(func(path string, _ url.Values, out any) error {
			if path != "sys/audit/search" {
				return errors.New("permission denied")
			}
			return json.Unmarshal([]byte(answer), out)
		}, Find("soc2"), time.Unix(0, 0), time.Unix(1, 0))
		if err != nil {
			t.Fatal(err)
		}
		c := r.Controls[len(r.Controls)-1]
		if got := strings.Join(c.Unmeasured, " "); !strings.Contains(got, want) || (want == "") != (c.result().Text == "no gap found") {
			t.Errorf("%s: the result is %q with %q, want %q", answer, c.result().Text, got, want)
		}
		if rows := r.List("access-changes").Rows; len(rows) != 1 || rows[0][1] != "userpass/lea" || rows[0][4] != "granted the role admin to userpass/quentin" {
			t.Errorf("the list has %v", rows)
		}
	}
}

// The report cites each standby site with its last drill. One without a recent drill is a gap, and a cluster without any is not measured.
func TestStandbySites(t *testing.T) {
	now := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		sites        []Standby
		result, text string
	}{
		{nil, "not fully measured", "has no standby site"},
		{[]Standby{{"dr", 3, 3, 0.1, now.AddDate(0, 0, -90)}}, "no gap found", "2026-09-02"},
		{[]Standby{{"dr", 3, 3, 0.1, now.AddDate(0, 0, -91)}}, "1 gap", "without a drill in the last 90 days: dr"},
		{[]Standby{{"dr", 3, 3, 0.1, time.Time{}}}, "1 gap", "never passed a drill with the current key shares: dr"},
		{[]Standby{{"dr", 3, 0, 0.1, now}}, "1 gap", "no node responds: dr"},
	} {
		r := &Report{For: "soc2", Until: now}
		r.CiteStandbys(c.sites)
		var text strings.Builder
		r.Sheet().Text(&text)
		if got := r.Controls[0]; got.ID != "A1.3" || got.result().Text != c.result || !strings.Contains(text.String(), c.text) {
			t.Errorf("%+v: got %+v, want %q, and %q in\n%s", c.sites, got, c.result, c.text, &text)
		}
	}
}
