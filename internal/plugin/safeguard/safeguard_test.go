package safeguard

import (
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

func TestExceptionCoversOnlyItsSafeguardAndItem(t *testing.T) {
	p := Profile{Name: Strict, Exceptions: engine.Strings{Backups, AdminMFA + ":userpass/ops"}}
	for _, c := range []struct {
		name, item string
		want       bool
	}{
		{Backups, Cluster, true},
		{AdminMFA, "userpass/ops", true},
		{AdminMFA, "userpass/ops2", false},
		{AdminMFA, "userpass/", false},
		{TokenLifetime, "userpass/ops", false},
	} {
		if got := p.Accepts(c.name, c.item); got != c.want {
			t.Errorf("%s for %s: got %v", c.name, c.item, got)
		}
	}
}

func TestProfileNames(t *testing.T) {
	for name, want := range map[string]string{"strict": Strict, "strict-1": Strict, "standard": Standard, "strict-2": "", "Strict": "", "": ""} {
		if got, err := ProfileNamed(name); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q, %v; want %q", name, got, err, want)
		}
	}
}

func TestRecordSafeguardNamesOnlyItsOwnUnsafeRecords(t *testing.T) {
	type role struct {
		Unsafe bool `json:"unsafe"`
	}
	s := OfRecords(engine.Records[role]{Dir: "role", Path: "roles"}, func(r *role) bool { return r.Unsafe }, Safeguard{})
	encode := func(r role) []byte {
		value, err := engine.EncodeJSON(r)
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
	unsafe, mount := encode(role{Unsafe: true}), engine.Mount{Path: "pki/"}
	for _, c := range []struct {
		at    engine.Path
		value []byte
		want  string
	}{
		{engine.Path{"role", "web"}, unsafe, "pki/roles/web"},
		{engine.Path{"role", "web"}, encode(role{}), ""},
		{engine.Path{"role", "web"}, nil, ""},
		{engine.Path{"role", "web", "index"}, unsafe, ""},
		{engine.Path{"key", "web"}, unsafe, ""},
	} {
		if got, err := s.Record(mount, c.at, c.value); got != c.want || err != nil {
			t.Errorf("%s with %s: got %q, %v; want %q", c.at, c.value, got, err, c.want)
		}
	}
	if _, err := s.Record(mount, engine.Path{"role", "web"}, []byte("{")); err == nil {
		t.Error("a damaged record counts as safe")
	}
}
