package audit

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
)

// Events are read back as they were written, and both kinds of search find them by action, target and actor.
func TestEvents(t *testing.T) {
	o := testOptions(nil)
	o.Path = t.TempDir() + "/audit.log"
	l := mustOpen(t, o)
	grant := auditevent.Event{Action: auditevent.AccessGrant, Actor: "sso/7f3", Kind: auditevent.User, Target: "userpass/\"q\u202e",
		Policies: []string{"a", "roles/admin"}, Group: "ops", Request: "read x", Approved: []string{"sso/bob"}, Until: time.Unix(1e9, 0).UTC(),
		Reason: "why", Comment: "fine", Changes: []auditevent.Change{{Field: "f", From: "1", To: "2"}}}
	with, forged := entry("with"), entry("forged")
	with.Auth.Name, with.Events = grant.Actor, []auditevent.Event{{Action: auditevent.ConfigWrite, Target: "sys/x"}, grant}
	forged.Reason, forged.Request.JSON = `","events":[{"action":"access.grant"}]`, []byte(`{"a":1,"events":[{"action":"access.grant"}]}`)
	for _, e := range []*Entry{with, forged} {
		if err := l.Append(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	for f, want := range map[Filter][]auditevent.Event{
		{Event: "all"}: with.Events, {Event: "login,access"}: {grant}, {Event: "access.grant", Target: "Admin"}: {grant}, {Target: "op*"}: {grant},
		{Who: "7f3", Event: "access"}: {grant}, {Who: "sso/7f3", Event: "access"}: {grant},
		{Event: "access.remove"}: nil, {Event: "config", Target: "admin"}: nil, {Target: "min"}: nil,
	} {
		f.Limit = 10
		found, errFind := l.Find(t.Context(), f, false)
		page, err := l.Page(t.Context(), PageQuery{Filter: f})
		if err != nil || errFind != nil {
			t.Fatal(err, errFind)
		}
		for _, records := range [][]Brief{found.Records, page.Records} {
			if len(records) != min(len(want), 1) || want != nil && !reflect.DeepEqual(records[0].Events, want) {
				t.Errorf("%+v finds %+v, want the events %+v", f, records, want)
			}
		}
	}
	if old := (&Filter{Event: "all"}).WithEvents([]Brief{{Who: "from a node that ignores the filter"}}); len(old) > 0 {
		t.Errorf("a record without events passes: %+v", old)
	}
}

func TestCertificatesAreFoundByTheirEvents(t *testing.T) {
	o := testOptions(nil)
	o.Path = t.TempDir() + "/audit.log"
	l, e := mustOpen(t, o), entry("r")
	e.Path, e.Events = "pki/issue/web", []auditevent.Event{{Action: auditevent.CredentialIssue, Kind: auditevent.Path, Target: "pki/cert/4a:0b",
		Changes: []auditevent.Change{{Field: auditevent.FieldNames, To: "a.test, b.test"}, {Field: "role", To: "web"}}}}
	if err := l.Append(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	for f, want := range map[Filter]int{
		{Path: "pki/cert/4a:0b"}: 1, {Path: "pki/issue/web"}: 1, {Target: "4a:0b"}: 1, {Target: "4A0B"}: 1, {Target: "4a-0b"}: 1, {Target: "b.test"}: 1,
		{Path: "pki/cert/4a"}: 0, {Target: "4a"}: 0, {Target: "web"}: 0,
	} {
		f.Limit = 10
		if found, err := l.Find(t.Context(), f, false); err != nil || len(found.Records) != want {
			t.Errorf("%+v finds %+v, %v; want %d records", f, found, err, want)
		}
	}
}

// No event makes a record too long to be read.
func TestLongEvents(t *testing.T) {
	long := strings.Repeat("\x01", 5000)
	e, one := entry("r"), auditevent.Event{Action: auditevent.PolicyUpdate, Target: long, Request: long, Reason: long, Comment: long}
	for range 500 {
		one.Policies, one.Approved = append(one.Policies, long), append(one.Approved, long)
		one.Changes = append(one.Changes, auditevent.Change{Field: long, From: long, To: long})
	}
	e.Events = []auditevent.Event{one, one, one}
	if body := e.body(nil, "n1", time.Time{}, testHasher); len(body) > maxBody || !strings.Contains(string(body), " more)") {
		t.Errorf("the record has %d bytes", len(body))
	}
	if rest := e.SplitEvents(); len(e.Events) != 1 || len(rest) != 2 {
		t.Errorf("the record keeps %d events, and %d are left", len(e.Events), len(rest))
	}
}
