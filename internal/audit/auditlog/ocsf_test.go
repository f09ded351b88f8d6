package auditlog

import (
	"encoding/json"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
)

// Each action is exported with the attributes that its class requires in OCSF 1.1.0.
func TestOCSF(t *testing.T) {
	required := map[float64]string{3001: "user", 3002: "user service", 3004: "entity", 3005: "user privileges", 3006: "group", 6003: "api actor src_endpoint"}
	types := map[string]float64{"login.failure": 300201, "access.grant": 300501, "access.leave": 300604, "access.suspend": 300105,
		"policy.update": 300403, "approval.approve": 300499, "": 600302}
	page := Records{Records: []audit.Brief{{Time: time.UnixMilli(1234), Operation: "read", Path: "secret/data/a", Outcome: "ok"}}}
	for _, name := range auditevent.Names() {
		if strings.Contains(name, ".") {
			page.Records = append(page.Records, audit.Brief{Time: time.UnixMilli(1234), User: "userpass/lea", Outcome: "ok",
				Events: []auditevent.Event{{Action: auditevent.Action(name), Kind: auditevent.User, Target: "userpass/ann", Policies: []string{"a"}}}})
		}
	}
	var out strings.Builder
	if err := (&Export{Format: OCSF, Read: func(_ url.Values, to *Records) error { *to = page; return nil }}).Run(&out); err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(out.String(), "\n"); n != len(page.Records) {
		t.Fatalf("%d records give %d lines", len(page.Records), n)
	}
	for line := range strings.Lines(out.String()) {
		var o object
		if err := json.Unmarshal([]byte(line), &o); err != nil {
			t.Fatal(err)
		}
		for name := range strings.FieldsSeq("activity_id category_uid severity_id metadata " + required[o["class_uid"].(float64)]) {
			if o[name] == nil {
				t.Errorf("%s lacks %s", line, name)
			}
		}
		action, _ := o["metadata"].(object)["event_code"].(string)
		if want := types[action]; o["time"] != 1234.0 || want != 0 && o["type_uid"] != want {
			t.Errorf("%s: want the time 1234 and the type %v", line, want)
		}
	}
}
