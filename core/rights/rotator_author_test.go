package rights_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// rotatorAuthor is what a rotation's status says about the rotator's author.
type rotatorAuthor struct {
	Author string `json:"author"`
	State  string `json:"author_state"`
	Advice string `json:"advice"`
}

func newAuthor(o *coretest.Harness) (a rotatorAuthor) {
	o.T.Helper()
	raw, err := json.Marshal(o.Must(o.Root, engine.VerbRead, "secret/rotation/app/api", "").Data)
	if err == nil {
		err = json.Unmarshal(raw, &a)
	}
	if err != nil {
		o.T.Fatal(err)
	}
	return a
}

const (
	rotatorRules = `path "secret/rotators/*" { capabilities = ["create", "update"] } `
	secretRules  = `path "secret/data/app/*" { capabilities = ["read", "update"] required_reason = true required_reason_pattern = "^[A-Z]+-[0-9]+$" }`
)

// A rotator keeps working without its author, and reports when the author is gone or has lost access to the secret. Other lost
// permissions do not matter.
func TestRotatorsTellOfTheirAuthor(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	login := func(o *coretest.Harness) core.Caller {
		o.Must(o.Root, write, "sys/auth/userpass", `{"type": "userpass"}`)
		o.Must(o.Root, write, "auth/userpass/users/ann", `{"password": "x", "token_policies": "a,b,c"}`)
		return coretest.CallerOf(o.Must(core.Caller{}, write, "auth/userpass/login/ann", `{"password": "x"}`).Auth)
	}
	ways := map[string]struct {
		enter func(o *coretest.Harness) core.Caller
		name  string
	}{
		"a user": {login, "userpass/ann"},
		"a child of a user's token": {func(o *coretest.Harness) core.Caller {
			return coretest.CallerOf(o.Must(login(o), write, "auth/token/create", `{"display_name": "terraform"}`).Auth)
		}, "userpass/ann"},
		"a batch token of a user": {func(o *coretest.Harness) core.Caller {
			return coretest.CallerOf(o.Must(login(o), write, "auth/token/create", `{"type": "batch"}`).Auth)
		}, "userpass/ann"},
	}
	user := "auth/userpass/users/ann"
	for what, c := range map[string]struct {
		change func(o *coretest.Harness)
		says   string // "": the author still has permission
	}{
		"nothing happened":        {func(*coretest.Harness) {}, ""},
		"he lost another right":   {func(o *coretest.Harness) { o.Must(o.Root, write, user, `{"token_policies": "a,b"}`) }, ""},
		"he may log in elsewhere": {func(o *coretest.Harness) { o.Must(o.Root, write, user, `{"token_bound_cidrs": "192.0.2.0/24"}`) }, ""},
		"his token has expired":   {func(o *coretest.Harness) { o.State().Advance(1000 * time.Hour) }, ""},
		"he lost the policy": {func(o *coretest.Harness) { o.Must(o.Root, write, user, `{"token_policies": "a,c"}`) },
			"no longer has permission to read secret/data/app/api"},
		"the policy was narrowed": {func(o *coretest.Harness) { o.PutPolicy("b", `path "secret/data/app/*" { capabilities = ["read"] }`) },
			"no longer has permission to update secret/data/app/api"},
		"he was deleted": {func(o *coretest.Harness) { o.Must(o.Root, engine.VerbDelete, user, "") }, "cannot log in"},
		"somebody new has his name": {func(o *coretest.Harness) {
			o.Must(o.Root, engine.VerbDelete, user, "")
			o.State().Advance(time.Second)
			o.Must(o.Root, write, user, `{"password": "y", "token_policies": "a,b,c"}`)
		}, "cannot log in"},
		"his login was disabled": {func(o *coretest.Harness) { o.Must(o.Root, engine.VerbDelete, "sys/auth/userpass", "") }, "disabled"},
	} {
		for who, way := range ways {
			t.Run(who+"/"+what, func(t *testing.T) {
				o, _, rotator := coretest.NewVendor(t)
				o.PutPolicy("a", rotatorRules+`path "auth/token/create" { capabilities = ["update"] }`)
				o.PutPolicy("b", secretRules)
				caller := way.enter(o)
				caller.Reason = "OPS-7"
				o.Must(caller, write, "secret/rotators/app/api", rotator)
				c.change(o)
				got := newAuthor(o)
				state := map[bool]string{true: "stands", false: "lost"}[c.says == ""]
				if got.Author != way.name || got.State != state || (got.Advice == "") != (c.says == "") || !strings.Contains(got.Advice, c.says) {
					t.Errorf("the status says %+v", got)
				}
				counts, err := o.Pipeline.CountAuthors(t.Context())
				if want := (engine.AuthorCounts{Standing: 1}); err != nil || (c.says == "") != (counts == want) || counts.Standing+counts.Lost != 1 {
					t.Errorf("counted %+v, %v", counts, err)
				}
				o.Must(o.Root, write, "secret/rotate/app/api", "") // it still works
				o.Must(o.Root, write, "secret/rotators/app/api", "")
				if got := newAuthor(o); got.Author != "token/root" || got.State != "stands" {
					t.Errorf("after root has written it again: %+v", got)
				}
			})
		}
	}
}

// A caller that may only change a rotator's schedule does not become its author. A permission that a token has beyond its
// holder's login is checked against the token's policies.
func TestWhoIsTheAuthor(t *testing.T) {
	t.Parallel()
	o, _, rotator := coretest.NewVendor(t)
	o.PutPolicy("b", secretRules)
	owner := o.CallerWith("owner", rotatorRules+`path "secret/data/app/*" { capabilities = ["read", "update"] }`)
	o.Must(owner, write, "secret/rotators/app/api", rotator)
	before := newAuthor(o)
	if before.State != "stands" || before.Author == "" {
		t.Errorf("a token of its own: %+v", before)
	}
	o.Must(o.CallerWith("clerk", rotatorRules), write, "secret/rotators/app/api", `{"rotation_period": "48h"}`)
	if got := newAuthor(o); got != before {
		t.Errorf("after a clerk: %+v, not %+v", got, before)
	}
	o.PutPolicy("owner", rotatorRules)
	if got := newAuthor(o); got.State != "lost" {
		t.Errorf("after its policy was narrowed: %+v", got)
	}

	o.Must(o.Root, write, "sys/auth/userpass", `{"type": "userpass"}`)
	o.PutPolicy("boss", `path "auth/token/create" { capabilities = ["update", "sudo"] }`)
	o.Must(o.Root, write, "auth/userpass/users/ann", `{"password": "x", "token_policies": "boss"}`)
	boss := coretest.CallerOf(o.Must(core.Caller{}, write, "auth/userpass/login/ann", `{"password": "x"}`).Auth)
	o.PutPolicy("all", rotatorRules+`path "secret/data/{{identity.entity.aliases.`+accessorOf(o, "auth/userpass/")+`.name}}/*" { capabilities = ["read", `+
		`"update"] } path "secret/data/app/*" { capabilities = ["read", "update"] }`)
	child := coretest.CallerOf(o.Must(boss, write, "auth/token/create", `{"policies": "all"}`).Auth)
	o.Must(child, write, "secret/rotators/app/api", "")
	if got := newAuthor(o); got.State != "stands" {
		t.Errorf("a token with more than its login: %+v", got)
	}
	o.PutPolicy("all", rotatorRules)
	if got := newAuthor(o); got.State != "lost" {
		t.Errorf("after that was taken away: %+v", got)
	}
}

// accessorOf is the accessor of an auth mount.
func accessorOf(o *coretest.Harness, path string) string {
	o.T.Helper()
	raw, err := json.Marshal(o.Must(o.Root, engine.VerbRead, "sys/auth", "").Data)
	var mounts map[string]struct{ Accessor string }
	if err == nil {
		err = json.Unmarshal(raw, &mounts)
	}
	if err != nil || mounts[strings.TrimPrefix(path, "auth/")].Accessor == "" {
		o.T.Fatalf("%s %v", raw, err)
	}
	return mounts[strings.TrimPrefix(path, "auth/")].Accessor
}

// A rotator reads and writes its secret, so its author has lost access as soon as either permission is missing.
func TestAuthorsNeedEachRight(t *testing.T) {
	t.Parallel()
	o, _, rotator := coretest.NewVendor(t)
	with := func(capabilities string) string {
		return rotatorRules + `path "secret/data/app/*" { capabilities = [` + capabilities + `] }`
	}
	o.Must(o.CallerWith("owner", with(`"read", "update"`)), write, "secret/rotators/app/api", rotator)
	for _, c := range []struct{ capabilities, want string }{{`"read"`, "lost"}, {`"update"`, "lost"}, {`"read", "update"`, "stands"},
		{`"list", "delete"`, "lost"}} {
		o.PutPolicy("owner", with(c.capabilities))
		if got := newAuthor(o); got.State != c.want {
			t.Errorf("with [%s] the author is %+v, want that he %s", c.capabilities, got, c.want)
		}
	}
}
