package workspace_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

var (
	modelEnvironments = []string{"development", "staging", "production", "shared"}
	// Each environment has its main secret with the variables A to C, and the secret db with D.
	modelVariables = []string{"A", "B", "C", "D"}
	modelReference = regexp.MustCompile(`\{\{conclave:([a-z/]+)#(\w)}}`)
)

func modelSecret(environment, variable string) string {
	if variable == "D" {
		return "shop/" + environment + "/db"
	}
	return "shop/" + environment + "/variables"
}

// A model knows what was saved as a reference, and resolves an environment with nothing but a user's direct reads.
type model struct {
	*world
	rand       *rand.Rand
	users      []core.Caller
	parents    map[string]string
	references map[string]bool        // by SECRET#FIELD=TEXT
	overrides  []map[[2]string]string // by user, and by environment and name
	values     int
}

func pick[T any](m *model, all []T) T { return all[m.rand.IntN(len(all))] }

func newModel(t *testing.T, seed uint64) *model {
	m := &model{world: newWorld(t), rand: rand.New(rand.NewPCG(seed, 72)), parents: map[string]string{}, references: map[string]bool{}}
	m.Must(m.Root, engine.VerbDelete, "secret/metadata/shop/shared/db", "")
	for _, e := range modelEnvironments {
		m.Write("secret/data/shop/"+e+"/db", `{"data": {"D": "`+m.fresh()+`"}}`)
		m.Write("secret/data/shop/"+e+"/variables", `{"data": {"A": "`+m.fresh()+`"}}`)
	}
	for i := range 3 {
		policies, rules := fmt.Sprint("own", i), `path "none" { capabilities = ["read"] }`
		for _, e := range modelEnvironments {
			if level := pick(m, []string{"", "viewer", "developer", "developer", "developer"}); level != "" {
				policies += ",roles/shop/" + e + "/" + level
			}
			if m.rand.IntN(5) == 0 {
				rules += fmt.Sprintf(` path "secret/data/%s" { capabilities = %s }`, modelSecret(e, pick(m, []string{"A", "D", "D"})),
					pick(m, []string{`["deny"]`, `["read"] required_reason = true`}))
			}
		}
		m.PutPolicy(fmt.Sprint("own", i), rules)
		m.users, m.overrides = append(m.users, m.user(fmt.Sprint("user", i), policies)), append(m.overrides, map[[2]string]string{})
	}
	return m
}

// fresh returns a value that no other field has.
func (m *model) fresh() string {
	m.values++
	return fmt.Sprintf("value-%d-", m.values)
}

// direct reads a secret without this package. It returns nil if that is denied.
func (m *model) direct(c core.Caller, secret string) map[string]string {
	out, _ := call[struct{ Data map[string]string }](m.world, c, read, "secret/data/"+secret, "")
	return out.Data
}

func (m *model) expand(c core.Caller, secret, field string, depth int) (text string, ok bool) {
	if text, ok = m.direct(c, secret)[field]; !ok || !m.references[secret+"#"+field+"="+text] {
		return text, ok
	}
	text = modelReference.ReplaceAllStringFunc(text, func(ref string) (value string) {
		if to := modelReference.FindStringSubmatch(ref); ok && depth < environments.MaxDepth {
			value, ok = m.expand(c, to[1], to[2], depth+1)
		} else {
			ok = false
		}
		return value
	})
	return text, ok
}

// expected returns what world.resolved must, or "error".
func (m *model) expected(user int, environment string) string {
	c, secrets, values := m.users[user], map[string]string{}, map[string]string{}
	for e := environment; e != ""; e = m.parents[e] {
		for _, secret := range []string{modelSecret(e, "A"), modelSecret(e, "D")} {
			data := m.direct(c, secret)
			if data == nil {
				return "error"
			}
			for name := range data {
				if secrets[name] == "" {
					secrets[name] = secret
				}
			}
		}
	}
	for _, name := range modelVariables {
		if value, has := m.overrides[user][[2]string{environment, name}]; has {
			values[name] = value
		} else if secrets[name] != "" {
			if values[name], has = m.expand(c, secrets[name], name, 0); !has {
				return "error"
			}
		}
	}
	var all []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		all = append(all, name+"="+values[name])
	}
	return strings.Join(all, " ")
}

// step makes one random change, which may be rejected.
func (m *model) step() {
	user, e, name := m.rand.IntN(len(m.users)), pick(m, modelEnvironments), pick(m, modelVariables)
	c, secret, field := m.users[user], modelSecret(e, name), pick(m, modelVariables)
	text := m.fresh()
	if m.rand.IntN(2) == 0 {
		text += "{{conclave:" + modelSecret(pick(m, modelEnvironments), field) + "#" + field + "}}"
	}
	applied := func(c core.Caller, change environments.Change) bool {
		_, err := call[environments.Result](m.world, c, write, shop, change)
		if e, ok := err.(*core.Error); ok && e.Cause != nil && strings.Contains(e.Reason.String(), "INTERNAL") {
			m.T.Fatal(e.Cause)
		}
		return err == nil
	}
	switch kind := m.rand.IntN(10); {
	case kind < 5:
		if kind < 2 {
			c = m.Root
		}
		if m.references[secret+"#"+name+"="+text] = applied(c, edits(e+":"+name+"="+text)); m.references[secret+"#"+name+"="+text] {
			if _, ok := m.expand(c, secret, name, 0); !ok {
				m.T.Fatalf("user %d has saved %s, and cannot resolve it", user, text)
			}
		}
	case kind == 5:
		m.Must(m.Root, engine.VerbPatch, "secret/data/"+secret, fmt.Sprintf(`{"data": {%q: %q}}`, name, text))
	case kind == 6 && name != "D":
		m.Must(m.Root, engine.VerbPatch, "secret/data/"+secret, fmt.Sprintf(`{"data": {%q: null}}`, name))
	case kind == 7:
		if applied(c, edits("~"+e+":"+name+"="+text)) {
			m.overrides[user][[2]string{e, name}] = text
		}
	case kind > 7:
		from := pick(m, append(modelEnvironments[:4:4], ""))
		if applied(pick(m, []core.Caller{c, m.Root}), inherit(e, strings.TrimPrefix("shop/"+from, map[bool]string{true: "shop/"}[from == ""]))) {
			m.parents[e] = from
		}
	}
}

// observe returns everything that a user can find out, including errors and dry runs that guess a value.
func (m *model) observe(c core.Caller) string {
	var all strings.Builder
	ask := func(verb engine.Verb, path string, body any) {
		raw, _ := json.Marshal(body)
		reply, err := m.Send(c, verb, path, string(raw))
		if fmt.Fprintln(&all, path, err); err == nil {
			fmt.Fprintln(&all, coretest.DataJSON(m.T, reply), reply.Warnings)
		}
	}
	options := environments.Options{DryRun: true, Values: true}
	ask(read, shop, map[string]bool{"values": true})
	for _, e := range modelEnvironments {
		ask(read, shop+"/"+e, nil)
		ask(read, shop+"/"+e+"/history", nil)
		ask(write, shop+"/"+e+"/rollback", environments.Rollback{To: m.Now().AddDate(-1, 0, 0).Truncate(1 << 55), Options: options})
		for _, edit := range []string{"A=guess", "D=guess", "D", "B={{conclave:shop/shared/db#D}}"} {
			change := edits(e + ":" + edit)
			change.Options = options
			ask(write, shop, change)
		}
	}
	return all.String()
}

// check compares a user's environments with the model. Then it replaces each value that they may not read, and nothing that they see may change.
func (m *model) check(user int) (resolved int) {
	c := m.users[user]
	for _, e := range modelEnvironments {
		got, want := m.resolved(c, e), m.expected(user, e)
		if _, err := m.Send(c, read, shop+"/"+e, ""); err != nil && want == "error" {
			continue
		} else if resolved++; got != want {
			m.T.Fatalf("user %d gets for %s\n%s\nwant\n%s", user, e, got, want)
		}
	}
	before := m.observe(c)
	for other, overrides := range m.overrides {
		for _, text := range overrides {
			if value, _, _ := strings.Cut(text, "{"); other != user && strings.Contains(before, value) {
				m.T.Fatalf("user %d sees an override of user %d:\n%s", user, other, before)
			}
		}
	}
	for _, e := range modelEnvironments {
		for _, secret := range []string{modelSecret(e, "A"), modelSecret(e, "D")} {
			if m.direct(c, secret) != nil {
				continue
			}
			stored := m.direct(m.Root, secret)
			for _, name := range slices.Sorted(maps.Keys(stored)) {
				if value, _, _ := strings.Cut(stored[name], "{"); strings.HasPrefix(value, "value") && strings.Contains(before, value) {
					m.T.Fatalf("user %d sees %s of %s:\n%s", user, value, secret, before)
				} else if !m.references[secret+"#"+name+"="+stored[name]] {
					m.Must(m.Root, engine.VerbPatch, "secret/data/"+secret, fmt.Sprintf(`{"data": {%q: %q}}`, name, pick(m, []string{"guess", m.fresh()})))
				}
			}
		}
	}
	if after := m.observe(c); after != before {
		m.T.Fatalf("what user %d sees depends on values that they may not read:\n%s\nthen\n%s", user, before, after)
	}
	return resolved
}

func TestModelNobodyObtainsWhatADirectReadDenies(t *testing.T) {
	t.Parallel()
	resolved := 0
	for seed := range uint64(testenv.Rounds(t, 60)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newModel(t, seed)
			for i := range 60 {
				if m.step(); i%10 == 9 {
					resolved += m.check(i / 10 % len(m.users))
				}
			}
		})
	}
	if resolved == 0 {
		t.Error("no environment could be resolved")
	}
}
