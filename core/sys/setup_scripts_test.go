package sys_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

func TestAnAuditDeviceIsANameForTheLog(t *testing.T) {
	t.Parallel()
	a := coretest.NewAuditFile(t)
	a.RaiseLevel()
	listed := func() string { return string(a.Must(a.Root, engine.VerbRead, "sys/audit", "").Data.(json.RawMessage)) }
	const device = `{"type":"file","options":{"file_path":"/var/log/vault.log"}}`
	for _, name := range []string{"file", "second"} {
		if r := a.Must(a.Root, write, "sys/audit/"+name, device); len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], "nothing is written to its file") {
			t.Errorf("got the warnings %q", r.Warnings)
		}
		a.Must(a.Root, write, "sys/audit-hash/"+name, `{"input":"x"}`)
	}
	if got := listed(); strings.Count(got, "/var/log/vault.log") != 2 {
		t.Error(got)
	}
	for path, c := range map[string][2]string{"file": {device, "already in use"}, "siem": {`{"type":"socket"}`, "add a sink"},
		strings.Repeat("x", 200): {device, "less than 128 bytes"}} {
		if _, err := a.Send(a.Root, write, "sys/audit/"+path, c[0]); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s: got %v, want %q", path, err, c[1])
		}
	}
	a.Must(a.Root, engine.VerbDelete, "sys/audit/file", "")
	a.Must(a.Root, engine.VerbDelete, "sys/audit/second", "")
	if got := listed(); strings.Contains(got, "/var/log/vault.log") || !strings.Contains(got, a.Path) {
		t.Error(got)
	}
}

func TestLockedUsers(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/auth/userpass", `{"type":"userpass","config":{"user_lockout_config":{"lockout_threshold":"1"}}}`)
	for _, name := range []string{"ann", "bob", "cy"} {
		o.Must(o.Root, write, "auth/userpass/users/"+name, `{"password":"a long enough password"}`)
	}
	for _, name := range []string{"ann", "bob", "nobody"} {
		if _, err := o.Send(core.Caller{}, write, "auth/userpass/login/"+name, `{"password":"wrong"}`); err == nil {
			t.Fatal("a wrong password logs in")
		}
	}
	o.Must(o.Root, write, "sys/policies/acl/watch", `{"policy":"path \"sys/*\" {capabilities=[\"read\"]}\npath \"auth/userpass/users/bob\" {capabilities=[\"deny\"]}"}`)
	watcher, _ := o.CreateToken(`{"policies":["watch"]}`)
	for want, r := range map[string]any{`["ann","bob"]`: o.Must(o.Root, engine.VerbRead, "sys/locked-users", "").Data,
		`["ann"]`: o.Must(watcher, engine.VerbRead, "sys/locked-users", "").Data} {
		if got, err := json.Marshal(r); err != nil || !strings.Contains(string(got), `"alias_identifiers":`+want) {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	}
}
