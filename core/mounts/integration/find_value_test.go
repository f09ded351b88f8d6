package integration_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// A value is found in every current version, at any depth, but only where the caller may read.
func TestFindValue(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	for path, data := range map[string]string{
		"app/db": `{"password": "hunter2", "user": "app"}`, "app/file": `{"pem": "hunter2\r\n"}`, "app/deep": `{"o": {"list": ["x", "hunter2"]}}`,
		"app/number": `{"pin": 4711}`, "app/longer": `{"password": "hunter22"}`, "team/db": `{"password": "hunter2"}`,
		"app/old": `{"password": "hunter2"}`, "app/gone": `{"password": "hunter2"}`, "top": `{"a": "hunter2", "b": "hunter2"}`,
	} {
		o.Must(o.Root, write, "secret/data/"+path, `{"data": `+data+`}`)
	}
	o.Must(o.Root, write, "secret/data/app/old", `{"data": {"password": "new"}}`)
	o.Must(o.Root, engine.VerbDelete, "secret/data/app/gone", "")
	const all = `path "secret/find*" { capabilities = ["update"] } `
	for _, c := range []struct{ rules, path, body, want string }{
		{all + `path "secret/data/*" { capabilities = ["read"] }`, "", `{"value": "hunter2"}`,
			"app/db#password app/deep#o app/file#pem team/db#password top#a top#b"},
		{all + `path "secret/data/*" { capabilities = ["read"] }`, "", `{"value": "hunter2\n", "after": "app/file"}`, "team/db#password top#a top#b"},
		{all + `path "secret/data/*" { capabilities = ["read"] }`, "/app", `{"value": "4711"}`, "app/number#pin"},
		{all + `path "secret/data/team/*" { capabilities = ["read"] }`, "", `{"value": "hunter2"}`, "team/db#password"},
		{all + `path "secret/data/*" { capabilities = ["list", "update"] }`, "", `{"value": "hunter2"}`, ""},
		{`path "secret/data/*" { capabilities = ["read"] }`, "", `{"value": "hunter2"}`, "refused"},
		{all, "", `{"value": "\n"}`, "refused"},
		{all, "", `{}`, "refused"},
	} {
		got := []string{"refused"}
		if r, err := o.Send(o.CallerWith("p", c.rules), write, "secret/find"+c.path, c.body); err == nil {
			got = nil
			for _, m := range coretest.Data(t, r)["matches"].([]any) {
				m := m.(map[string]any)
				got = append(got, fmt.Sprintf("%s#%s", m["path"], m["field"]))
			}
		} else if strings.Contains(err.Error(), "hunter2") {
			t.Errorf("the error has the value: %v", err)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s %s %s: %q, want %q", c.rules, c.path, c.body, got, c.want)
		}
	}
}
