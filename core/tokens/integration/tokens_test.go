package integration_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A write with an idempotency key is executed once, even for a limited-use token.
func TestUsesAndIdempotency(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.PutPolicy("some", `path "secret/*" { capabilities = ["read", "create", "update"] }`)
	c, _ := o.CreateToken(`{"policies": ["some"], "num_uses": 9}`)
	none := uint64(0)
	r := &conclavev1.PutSecretRequest{Path: "x", Cas: &none, Data: map[string]*conclavev1.Field{"k": {Kind: &conclavev1.Field_Text{Text: "v"}}},
		Write: &conclavev1.WriteOptions{IdempotencyKey: "k1"}}
	for range 2 {
		if got, err := core.Send[*conclavev1.PutSecretResponse](t.Context(), o.Pipeline, c, r); err != nil || got.Version.Version != 1 {
			t.Errorf("got %v, %v", got, err)
		}
	}
}

// A batch token works like any other until it expires, and leaves no trace in the ledger.
func TestBatchTokens(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/auth/door", `{"type": "door"}`)
	o.PutPolicy("team",
		`path "secret/*" { capabilities = ["create", "update", "read"] } path "auth/token/*" { capabilities = ["create", "update", "read", "sudo"] }`)
	before := o.Index()
	in := o.Must(core.Caller{}, write, "auth/door/login/ann", `{"policies": ["team"], "type": "batch", "ttl": "1h", "team": "red"}`).Auth
	if o.Index() != before {
		t.Error("a login with a batch token wrote to the ledger")
	}
	if !strings.HasPrefix(string(in.Text), "hvb.") || in.Token.Type() != "batch" || in.Token.Accessor != "" || in.Renewable || in.TTL != time.Hour {
		t.Errorf("logged in with %+v, %q", in, in.Text)
	}
	ann := coretest.CallerOf(in)
	o.Must(ann, write, "secret/data/x", `{"data": {"k": "v"}}`)
	self := coretest.Data(t, o.Must(ann, read, "auth/token/lookup-self", ""))
	if self["type"] != "batch" || self["ttl"] != float64(3600) || self["display_name"] != "door-ann" || self["renewable"] != false || self["entity_id"] == "" {
		t.Errorf("it looks itself up as %v", self)
	}
	for path, body := range map[string]string{"auth/token/renew-self": "", "auth/token/revoke-self": "", "auth/token/create": "{}",
		"auth/token/create-orphan": "{}", "cubbyhole/x": `{"k": "v"}`, "auth/token/revoke-orphan": `{"token": "` + string(in.Text) + `"}`} {
		_, err := o.Send(ann, write, path, body)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	}
	for _, text := range []string{"hvb.", "hvb.AAAA", string(in.Text) + "A", strings.Repeat("A", 9000), "hvb." + strings.Repeat("A", 9000),
		string(in.Text[:len(in.Text)-2]), strings.Replace(string(in.Text), "hvb.", "hvs.", 1)} {
		_, err := o.Send(core.Caller{Token: redact.New([]byte(text))}, read, "auth/token/lookup-self", "")
		coretest.WantReason(t, err, conclavev1.Reason_REASON_UNAUTHENTICATED)
	}
	o.State().Advance(59 * time.Minute)
	o.Must(ann, read, "secret/data/x", "")
	o.Ledger.BeforePropose = func() { o.State().Advance(2 * time.Minute) } // between evaluation and commit
	_, err := o.Send(ann, write, "secret/data/x", `{"data": {"k": "late"}}`)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_UNAUTHENTICATED)
	_, err = o.Send(ann, read, "secret/data/x", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_UNAUTHENTICATED)
	if r := o.Must(o.Root, read, "secret/metadata/x", ""); !coretest.Contains(r.Data.(json.RawMessage), `"current_version":1`) {
		t.Error("a write took effect under a token that had expired")
	}
}

// An accessor is its token's masked key: it needs no row, resolves only to this token, and to none once the token is revoked.
func TestAccessors(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	_, first := o.CreateToken(`{"policies": ["default"], "display_name": "first"}`)
	before := o.Rows()
	_, second := o.CreateToken(`{"policies": ["default"], "display_name": "second"}`)
	if n := o.Rows() - before; n != 1 {
		t.Errorf("a token takes %d records, want its own alone", n)
	}
	look := func(accessor string) (*core.Reply, error) {
		return o.Send(o.Root, write, "auth/token/lookup-accessor", `{"accessor": "`+accessor+`"}`)
	}
	for _, a := range []*core.Auth{first, second} {
		r, err := look(a.Token.Accessor)
		if err != nil || !coretest.Contains(r.Data.(json.RawMessage), `"accessor":"`+a.Token.Accessor+`"`) ||
			!coretest.Contains(r.Data.(json.RawMessage), a.Token.Name) {
			t.Errorf("%s: %v, %v", a.Token.Name, r, err)
		}
	}
	a := first.Token.Accessor
	for _, wrong := range []string{"", a[1:], a + "0", strings.Repeat("0", 22), strings.Repeat("z", 22), strings.ToLower(a) + "x", string(first.Text)} {
		if _, err := look(wrong); err == nil {
			t.Errorf("%q is an accessor", wrong)
		}
	}
	o.Must(o.Root, write, "auth/token/revoke-accessor", `{"accessor": "`+a+`"}`)
	if _, err := look(a); err == nil {
		t.Error("the accessor outlives its token")
	}
}

// A batch token is revoked with its parent, and with its mount.
func TestBatchTokensEnd(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/auth/door", `{"type": "door", "config": {"token_type": "batch"}}`)
	parent, made := o.CreateToken(`{"policies": ["root"], "ttl": "1h"}`)
	child := coretest.CallerOf(o.Must(parent, write, "auth/token/create", `{"policies": ["default"], "type": "batch"}`).Auth)
	orphan := coretest.CallerOf(o.Must(parent, write, "auth/token/create-orphan", `{"policies": ["default"], "type": "batch"}`).Auth)
	guest := coretest.CallerOf(o.Must(core.Caller{}, write, "auth/door/login/ann", `{"policies": ["default"]}`).Auth)
	for _, c := range []core.Caller{child, orphan, guest} {
		o.Must(c, read, "auth/token/lookup-self", "")
	}
	o.Must(o.Root, write, "auth/token/revoke-accessor", `{"accessor": "`+made.Token.Accessor+`"}`)
	o.Must(o.Root, engine.VerbDelete, "sys/auth/door", "")
	for name, c := range map[string]core.Caller{"child": child, "guest": guest} {
		if _, err := o.Send(c, read, "auth/token/lookup-self", ""); err == nil {
			t.Errorf("the %s lives on", name)
		}
	}
	o.Must(orphan, read, "auth/token/lookup-self", "")
	for _, body := range []string{`{"type": "batch", "num_uses": 1}`, `{"type": "batch", "period": "1h"}`, `{"type": "batch", "policies": ["root"]}`,
		`{"type": "batch", "id": "mine"}`, `{"type": "other"}`, `{"type": "batch", "meta": {"a": "` + strings.Repeat("x", 5000) + `"}}`} {
		_, err := o.Send(o.Root, write, "auth/token/create", body)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	}
}

// The mount and the role together decide the type of a login's token.
func TestTypeOfLogins(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ mount, role, want string }{
		{"", "", "service"}, {"", "default", "service"}, {"", "batch", "batch"}, {"default-batch", "", "batch"}, {"default-batch", "default", "batch"},
		{"default-batch", "service", "service"}, {"batch", "service", "batch"}, {"service", "batch", "service"}, {"default-service", "batch", "batch"},
		{"default-batch", "default-service", "service"}, {"default-service", "default-batch", "batch"},
	} {
		o := coretest.New(t)
		o.Must(o.Root, write, "sys/auth/door", fmt.Sprintf(`{"type": "door", "config": {"token_type": %q}}`, c.mount))
		a := o.Must(core.Caller{}, write, "auth/door/login/ann", fmt.Sprintf(`{"type": %q}`, c.role)).Auth
		if a.Token.Type() != c.want {
			t.Errorf("mount %q and role %q make a %s token", c.mount, c.role, a.Token.Type())
		}
	}
}

// revoke-orphan revokes a token without its children.
func TestRevokeOrphan(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	parent, made := o.CreateToken(`{"policies": ["root"]}`)
	child := coretest.CallerOf(o.Must(parent, write, "auth/token/create", `{"policies": ["root"], "ttl": "1h"}`).Auth)
	grandchild := coretest.CallerOf(o.Must(child, write, "auth/token/create", `{"policies": ["default"]}`).Auth)
	o.Must(o.Root, write, "auth/token/revoke-orphan", `{"token": "`+string(made.Text)+`"}`)
	_, err := o.Send(parent, read, "auth/token/lookup-self", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_UNAUTHENTICATED)
	if self := coretest.Data(t, o.Must(child, read, "auth/token/lookup-self", "")); self["orphan"] != true {
		t.Errorf("the child is no orphan: %v", self)
	}
	if self := coretest.Data(t, o.Must(grandchild, read, "auth/token/lookup-self", "")); self["orphan"] != false {
		t.Errorf("the grandchild is an orphan: %v", self)
	}
	if !o.Must(child, write, "auth/token/renew-self", "").Auth.Token.Alone() {
		t.Error("a renewal does not tell that the child is an orphan")
	}
	wrapped, err := o.Pipeline.Serve(t.Context(), child, core.Request{Verb: write, Path: "auth/token/renew-self", WrapTTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	if !o.Must(core.Caller{Token: wrapped.Wrap.Token}, write, "sys/wrapping/unwrap", "").Auth.Token.Alone() {
		t.Error("a wrapped renewal does not tell that the child is an orphan")
	}
	_, err = o.Send(o.Root, write, "auth/token/revoke-orphan", `{"token": "hvs.nosuch"}`)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	o.Must(child, write, "auth/token/revoke-self", "")
	if _, err = o.Send(grandchild, read, "auth/token/lookup-self", ""); err == nil {
		t.Error("the grandchild outlives its parent")
	}
	// It needs sudo.
	o.PutPolicy("tokens", `path "auth/token/*" { capabilities = ["update"] }`)
	member, _ := o.CreateToken(`{"policies": ["tokens"]}`)
	_, err = o.Send(member, write, "auth/token/revoke-orphan", `{"token": "hvs.nosuch"}`)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_DENIED)
}

// A token role creates tokens within its limits, for any caller that may use it.
func TestTokenRoles(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.PutPolicy("maker", `path "auth/token/create/*" { capabilities = ["update"] }`)
	maker, _ := o.CreateToken(`{"policies": ["maker", "own"]}`)
	role := func(name, body string) { o.Must(o.Root, write, "auth/token/roles/"+name, body) }
	role("deploy", `{"allowed_policies": "web,db", "orphan": true, "token_period": "24h", "path_suffix": "ci", "token_bound_cidrs": "10.0.0.0/8"}`)
	role("glob", `{"allowed_policies_glob": ["team-*"], "disallowed_policies": ["team-admin"], "renewable": false, `+
		`"token_num_uses": 2, "token_explicit_max_ttl": "1h"}`)
	role("bare", `{"token_no_default_policy": true}`)
	role("no-default", `{"disallowed_policies": "default,secret"}`)
	role("light", `{"token_type": "batch", "allowed_entity_aliases": ["app-*"]}`)
	made := func(path, body string) *core.Auth {
		t.Helper()
		return o.Must(maker, write, "auth/token/create/"+path, body).Auth
	}
	for _, c := range []struct {
		role, body string
		policies   []string
	}{
		{"deploy", `{}`, []string{"db", "default", "web"}},
		{"DEPLOY", `{"policies": ["web"], "no_default_policy": true}`, []string{"web"}},
		{"glob", `{"policies": "team-a,team-b"}`, []string{"default", "team-a", "team-b"}},
		{"bare", `{}`, []string{"default", "maker", "own"}}, // the caller's own, default among them
		{"bare", `{"policies": "own"}`, []string{"own"}},
		{"no-default", `{"policies": "own"}`, []string{"own"}},
	} {
		if a := made(c.role, c.body); fmt.Sprint(a.Token.Policies) != fmt.Sprint(c.policies) {
			t.Errorf("%s %s gives %v, want %v", c.role, c.body, a.Token.Policies, c.policies)
		}
	}
	for role, bodies := range map[string][]string{
		"deploy":     {`{"policies": "own"}`, `{"policies": "root"}`, `{"id": "mine"}`, `{"period": "1h"}`, `{"entity_alias": "app-1"}`},
		"glob":       {`{"policies": "team-admin"}`, `{"policies": "other"}`, `{"policies": "root"}`},
		"bare":       {`{"policies": "other"}`, `{"policies": "root"}`},
		"no-default": {`{"policies": "secret"}`, `{"policies": "default"}`, `{}`},
		"light":      {`{"entity_alias": "root"}`},
		"nosuch":     {`{}`},
	} {
		for _, body := range bodies {
			_, err := o.Send(maker, write, "auth/token/create/"+role, body)
			coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
		}
	}
	a := made("deploy", `{"ttl": "1h"}`)
	if a.TTL != 24*time.Hour || !a.Token.Orphan || a.Token.Path != "auth/token/create/deploy/ci" || a.Token.Role != "deploy" {
		t.Errorf("by role: %+v %v", a.Token.Token, a.TTL)
	}
	_, err := o.Send(coretest.CallerOf(a), read, "auth/token/lookup-self", "") // not from 10/8
	coretest.WantReason(t, err, conclavev1.Reason_REASON_UNAUTHENTICATED)
	if a := made("glob", `{"policies": "team-a", "ttl": "8h", "num_uses": 5}`); a.TTL != time.Hour || a.Renewable || a.Token.UsesLeft != 2 {
		t.Errorf("by role: %+v %v", a.Token.Token, a.TTL)
	}
	if a := made("light", `{"entity_alias": "app-7"}`); a.Token.Type() != "batch" || a.Token.EntityID == "" {
		t.Errorf("by role: %+v", a.Token.Token)
	}
	if got := coretest.Data(t, o.Must(o.Root, read, "auth/token/roles/deploy", "")); got["name"] != "deploy" || got["orphan"] != true ||
		got["token_period"] != float64(86400) ||
		got["period"] != float64(86400) || got["renewable"] != true || got["token_type"] != "default-service" {
		t.Errorf("the role reads %v", got)
	}
	if got := coretest.Data(t, o.Must(o.Root, engine.VerbList, "auth/token/roles", "")); len(got["keys"].([]any)) != 5 {
		t.Errorf("the roles are %v", got)
	}
	for _, body := range []string{`{"token_num_uses": -1}`, `{"token_type": "other"}`, `{"token_type": "batch", "token_period": "1h"}`,
		`{"allowed_policies_glob": "["}`, `{"token_bound_cidrs": "here"}`, `{"path_suffix": "../x"}`,
		`{"token_period": "2h", "token_explicit_max_ttl": "1h"}`} {
		_, err := o.Send(o.Root, write, "auth/token/roles/bad", body)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	}
	o.Must(o.Root, engine.VerbDelete, "auth/token/roles/deploy", "")
	_, err = o.Send(o.Root, read, "auth/token/roles/deploy", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_NOT_FOUND)
}

// Templates resolve per token holder, and children have their parent's identity.
func TestTemplates(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/auth/door", `{"type": "door"}`)
	accessor := coretest.Data(t, o.Must(o.Root, read, "sys/auth/door", ""))["accessor"].(string)
	o.PutPolicy("own", strings.ReplaceAll(`path "secret/data/{{identity.entity.aliases.ACC.name}}/*" { capabilities = ["create", "update", "read"] }
path "secret/data/teams/{{identity.entity.aliases.ACC.metadata.team}}" { capabilities = ["read"] }
path "secret/data/by-id/{{identity.entity.id}}" { capabilities = ["read"] }
path "secret/data/common" { capabilities = ["read"] }
path "auth/token/create" { capabilities = ["update"] }
path "auth/token/create-orphan" { capabilities = ["update"] }`, "ACC", accessor))
	in := func(name, team string) (core.Caller, *core.Auth) {
		a := o.Must(core.Caller{}, write, "auth/door/login/"+name, fmt.Sprintf(`{"policies": ["own"], "team": %q}`, team)).Auth
		return coretest.CallerOf(a), a
	}
	may := func(c core.Caller, path string) bool {
		_, err := o.Send(c, read, path, "")
		var e *core.Error
		return err == nil || errors.As(err, &e) && e.Reason == conclavev1.Reason_REASON_NOT_FOUND
	}
	ann, annAuth := in("ann", "red")
	bob, bobAuth := in("bob", "blue")
	again, againAuth := in("ann", "red")
	if annAuth.Token.EntityID != againAuth.Token.EntityID || annAuth.Token.EntityID == bobAuth.Token.EntityID {
		t.Errorf("entities: %q %q %q", annAuth.Token.EntityID, againAuth.Token.EntityID, bobAuth.Token.EntityID)
	}
	child := coretest.CallerOf(o.Must(ann, write, "auth/token/create", `{"meta": {"team": "blue"}}`).Auth)
	orphan := coretest.CallerOf(o.Must(ann, write, "auth/token/create-orphan", `{}`).Auth)
	star, _ := in("*", "*")
	for _, c := range []struct {
		name   string
		caller core.Caller
		may    []string
		mayNot []string
	}{
		{"ann", ann, []string{"ann/x", "teams/red", "common", "by-id/" + annAuth.Token.EntityID},
			[]string{"bob/x", "teams/blue", "by-id/" + bobAuth.Token.EntityID}},
		{"bob", bob, []string{"bob/x", "teams/blue", "common"}, []string{"ann/x", "teams/red"}},
		{"ann again", again, []string{"ann/x"}, []string{"bob/x"}},
		{"ann's child", child, []string{"ann/x", "teams/red"}, []string{"teams/blue"}},
		{"ann's orphan", orphan, []string{"common"}, []string{"ann/x", "teams/red"}},
		{"who is called *", star, []string{"common"}, []string{"ann/x", "*/x", "teams/red", "teams/*"}},
	} {
		for _, path := range c.may {
			if !may(c.caller, "secret/data/"+path) {
				t.Errorf("%s may not read %s", c.name, path)
			}
		}
		for _, path := range c.mayNot {
			if may(c.caller, "secret/data/"+path) {
				t.Errorf("%s may read %s", c.name, path)
			}
		}
	}
}

// An explanation decides as a request would, and names the rule.
func TestExplain(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.PutPolicy("team", `path "secret/data/team/*" { capabilities = ["read"] }
path "secret/data/team/hidden" { capabilities = ["deny"] }
path "sys/auth/*" { capabilities = ["update"] }
path "secret/data/why" { capabilities = ["read"] required_reason = true }`)
	_, member := o.CreateToken(`{"policies": ["team"]}`)
	o.PutPolicy("own", `path "secret/data/free" { capabilities = ["read"] }
path "secret/data/{{identity.entity.aliases.x.metadata.team}}/*" { capabilities = ["read"] }`)
	for _, c := range []struct {
		body    string
		allowed bool
		why     string
	}{
		{`"policies": "team", "capability": "read", "path": "secret/data/team/a"`, true, "granted"},
		{`"accessor": "` + member.Token.Accessor + `", "capability": "read", "path": "/secret/data/team/a"`, true, "granted"},
		{`"token": "` + string(member.Text) + `", "capability": "read", "path": "secret/data/team/hidden"`, false, "denied"},
		{`"policies": "team", "capability": "update", "path": "secret/data/team/a"`, false, "capability-missing"},
		{`"policies": "team,nosuch", "capability": "read", "path": "elsewhere"`, false, "no-rule"},
		{`"policies": "team", "capability": "update", "path": "sys/auth/new"`, false, "capability-missing"}, // sudo
		{`"policies": "team", "capability": "read", "path": "secret/data/why"`, false, "reason-required"},
		{`"policies": "team", "capability": "read", "path": "secret/data/why", "reason": "x"`, true, "granted"},
		{`"capability": "read", "path": "anything"`, true, "granted"}, // root's own
		{`"policies": "own", "capability": "read", "path": "secret/data/free"`, true, "granted"},
		{`"policies": "own", "capability": "read", "path": "secret/data/team/a"`, false, "no-rule"},
	} {
		e := coretest.Data(t, o.Must(o.Root, write, "sys/policies/explain", "{"+c.body+"}"))
		d := e["decision"].(map[string]any)
		if d["allowed"] != c.allowed || d["why"] != c.why {
			t.Errorf("%s: %v", c.body, e)
		}
	}
	for _, body := range []string{`{}`, `{"capability": "read"}`, `{"capability": "own", "path": "a"}`,
		`{"token": "hvs.no", "capability": "read", "path": "a"}`,
		`{"token": "a", "policies": "b", "capability": "read", "path": "a"}`} {
		_, err := o.Send(o.Root, write, "sys/policies/explain", body)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	}
	_, err := o.Send(coretest.CallerOf(member), write, "sys/policies/explain", `{"capability": "read", "path": "a"}`)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_DENIED)
}

// After a rotation all old values decrypt, and new ones use the new key.
func TestRotation(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "secret/data/old", `{"data": {"k": "1"}}`)
	for term := 1; term < 4; term++ {
		if got := coretest.Data(t, o.Must(o.Root, read, "sys/key-status", "")); got["term"] != float64(term) {
			t.Errorf("before rotation %d: %v", term, got)
		}
		batch := coretest.CallerOf(o.Must(o.Root, write, "auth/token/create-orphan", `{"policies": ["default"], "type": "batch"}`).Auth)
		o.Must(o.Root, write, "sys/rotate", "")
		o.Must(batch, read, "auth/token/lookup-self", "")
		o.Must(o.Root, write, "secret/data/new", `{"data": {"k": "2"}}`)
		for _, path := range []string{"secret/data/old", "secret/data/new"} {
			o.Must(o.Root, read, path, "")
		}
	}
	_, err := o.Send(o.Root, write, "sys/rotate/config", `{"enabled": true}`)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
}

// Exactly the data of a removed mount is deleted.
func TestDisabledMountsAreEmptied(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/mounts/a", `{"type": "kv", "options": {"version": "2"}}`)
	o.Must(o.Root, write, "sys/mounts/b", `{"type": "kv"}`)
	empty := o.Rows()
	for i := range 300 {
		o.Must(o.Root, write, fmt.Sprintf("a/data/%d", i), `{"data": {"k": "v"}}`)
	}
	o.Must(o.Root, write, "b/x", `{"k": "v"}`)
	if o.Rows() != empty+301 {
		t.Fatalf("%d rows after %d", o.Rows(), empty)
	}
	o.Must(o.Root, engine.VerbDelete, "sys/mounts/a", "")
	for range 5 {
		o.State().Advance(time.Second)
	}
	if o.Rows() != empty+1 {
		t.Errorf("%d rows are left, want %d", o.Rows(), empty+1)
	}
	o.Must(o.Root, read, "b/x", "")
}

// A write that changes nothing is as consistent as a read.
func TestWritesThatChangeNothingAreCurrent(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/auth/door", `{"type": "door"}`)
	old, err := o.State().View()
	if err != nil {
		t.Fatal(err)
	}
	o.Must(o.Root, engine.VerbDelete, "sys/auth/door", "")
	o.State().Stale(old)
	if r, err := o.Send(core.Caller{}, write, "auth/door/login/ann", `{"type": "batch"}`); err == nil {
		t.Errorf("a login at a mount that is gone gives %v", r.Auth.Token.Policies)
	}
}

// A malformed login is a bad request for every caller.
func TestBadLoginsAreBadRequests(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/auth/door", `{"type": "door"}`)
	_, err := o.Send(core.Caller{}, write, "auth/door/login/ann", `{"uses": "many"}`)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
}

// Typed requests for secrets work on every kv version 2 mount, and on no other.
func TestTypedSecretsOfMounts(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/mounts/team/a", `{"type": "kv", "options": {"version": "2"}}`)
	o.Must(o.Root, write, "sys/mounts/old", `{"type": "kv"}`)
	put := func(mount string) error {
		_, err := core.Send[*conclavev1.PutSecretResponse](t.Context(), o.Pipeline, o.Root, &conclavev1.PutSecretRequest{Path: "x", Mount: mount,
			Data: map[string]*conclavev1.Field{"k": {Kind: &conclavev1.Field_Text{Text: mount}}}})
		return err
	}
	for _, mount := range []string{"secret/", "team/a/"} {
		if err := put(mount); err != nil {
			t.Errorf("%s: %v", mount, err)
		}
		if got := coretest.Data(t, o.Must(o.Root, read, mount+"data/x", ""))["data"].(map[string]any); got["k"] != mount {
			t.Errorf("%s holds %v", mount, got)
		}
	}
	for _, mount := range []string{"old/", "cubbyhole/", "sys/", "auth/token/"} {
		coretest.WantReason(t, put(mount), conclavev1.Reason_REASON_INVALID)
	}
	for _, mount := range []string{"nosuch/", "team/", "team/a/b/", "secret/data/"} {
		coretest.WantReason(t, put(mount), conclavev1.Reason_REASON_NOT_FOUND)
	}
}

// Transports tell an invalid token from a missing one, and from one that lacks permission, by fault.ErrInvalidToken.
func TestOnlyInvalidTokensAreMarked(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	valid, _ := o.CreateToken(`{"policies": ["default"]}`)
	revoked, _ := o.CreateToken(`{"policies": ["default"]}`)
	usedUp, _ := o.CreateToken(`{"policies": ["default"], "num_uses": 1}`)
	expired, _ := o.CreateToken(`{"policies": ["default"], "ttl": "1m"}`)
	batch, _ := o.CreateToken(`{"policies": ["default"], "ttl": "1m", "type": "batch"}`)
	o.Must(revoked, write, "auth/token/revoke-self", "")
	o.Must(usedUp, read, "auth/token/lookup-self", "")
	o.State().Advance(time.Minute)
	for name, c := range map[string]core.Caller{"missing": {}, "valid": valid, "revoked": revoked, "used up": usedUp, "expired": expired,
		"expired batch": batch, "unknown": {Token: redact.New([]byte("hvs.000000000000000000000000"))}, "malformed": {Token: redact.New([]byte("hvb.!"))}} {
		_, err := o.Send(c, read, "secret/data/x", "")
		if want := name != "missing" && name != "valid"; err == nil || errors.Is(err, fault.ErrInvalidToken) != want {
			t.Errorf("a token that is %s: got %v, want it marked as invalid: %t", name, err, want)
		}
	}
}
