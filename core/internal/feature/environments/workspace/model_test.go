package workspace_test

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

var (
	modelSeeds        = flag.Int("seeds", 0, "how many seeds the model test runs, instead of its default")
	modelFirstSeed    = flag.Uint64("first-seed", 0, "the first of them")
	modelSteps        = flag.Int("steps", 60, "how many changes each seed makes")
	modelEnvironments = []string{"development", "staging", "production", "shared"}
	// Each environment begins with A in its main secret, D in the secret db, and B in the service api.
	modelSecrets   = []string{"variables", "db", "api/variables"}
	modelServices  = []string{"", "/shared", "/api"}
	modelVariables = []string{"A", "B", "C", "D"}
	modelReference = regexp.MustCompile(`\{\{conclave:(?:([a-z/]+)#)?(\w)}}`)
)

// A model knows what was saved as a reference, and resolves an environment with nothing but a user's direct reads.
type model struct {
	*world
	rand       *rand.Rand
	users      []core.Caller
	parents    map[string]string
	references map[string]bool              // by the fresh value with which their text begins
	deleted    map[string]bool              // secrets
	overrides  []map[[2]string]string       // by user, and by environment and name
	reads      map[string]map[string]string // of direct, by index, token and secret
	values     int
}

func pick[T any](m *model, all []T) T { return all[m.rand.IntN(len(all))] }

func newModel(t *testing.T, seed uint64) *model {
	m := &model{world: &world{Harness: coretest.NewWithCatalog(t, catalogue.Builtin(catalogue.Limits{}))},
		reads: map[string]map[string]string{}, rand: rand.New(rand.NewPCG(seed, 72)), parents: map[string]string{}, references: map[string]bool{},
		deleted: map[string]bool{}}
	m.RaiseLevel()
	m.Write("sys/projects/shop", `{"environments": "development,staging,production,shared"}`)
	idp := josetest.NewSigner("EdDSA", "staff") // hashing passwords would take a third of the time
	m.Write("sys/auth/jwt", `{"type": "jwt"}`)
	m.Write("auth/jwt/config", fmt.Sprintf(`{"jwt_validation_pubkeys": %q}`, josetest.PEM(idp.Key.Public())))
	for _, e := range modelEnvironments {
		m.Write("secret/data/shop/"+e+"/db", `{"data": {"D": "`+m.fresh()+`"}}`)
		m.Write("secret/data/shop/"+e+"/variables", `{"data": {"A": "`+m.fresh()+`"}}`)
		m.Write("secret/data/shop/"+e+"/api/variables", `{"data": {"B": "`+m.fresh()+`"}}`)
	}
	for i := range 3 {
		policies, rules := fmt.Sprint("own", i), `path "none" { capabilities = ["read"] }`
		for _, e := range modelEnvironments {
			if level := pick(m, []string{"", "viewer", "developer", "developer", "developer"}); level != "" {
				policies += ",roles/shop/" + e + "/" + level
			}
			if m.rand.IntN(5) == 0 {
				rules += fmt.Sprintf(` path "secret/data/%s" { capabilities = %s }`, "shop/"+e+"/"+pick(m, modelSecrets),
					pick(m, []string{`["deny"]`, `["read"] required_reason = true`}))
			}
		}
		m.PutPolicy(fmt.Sprint("own", i), rules)
		name := fmt.Sprint("user", i)
		m.Write("auth/jwt/role/"+name, fmt.Sprintf(`{"role_type": "jwt", "user_claim": "sub", "bound_subject": %q, "token_policies": %q}`, name, policies))
		token := idp.Token(t, map[string]any{"sub": name, "email": name + "@example.com", "email_verified": true, "iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix()})
		c := coretest.CallerOf(m.Must(core.Caller{}, write, "auth/jwt/login", fmt.Sprintf(`{"role": %q, "jwt": %q}`, name, token)).Auth)
		m.users, m.overrides = append(m.users, c), append(m.overrides, map[[2]string]string{})
	}
	return m
}

// fresh returns a value that no other field has.
func (m *model) fresh() string {
	m.values++
	return fmt.Sprintf("value-%d-", m.values)
}

// direct reads a secret without this package. It returns nil if that is denied or deleted.
func (m *model) direct(c core.Caller, secret string) map[string]string {
	key := fmt.Sprint(m.Index(), string(c.Token.Expose()), secret)
	if _, known := m.reads[key]; !known {
		out, _ := call[struct{ Data map[string]string }](m.world, c, read, "secret/data/"+secret, "")
		m.reads[key] = out.Data
	}
	return m.reads[key]
}

// A modelView is what a user's direct reads make of an environment.
type modelView struct {
	*model
	c         core.Caller
	secrets   map[string]string // by variable; "" for a conflict
	overrides map[string]string
	read      []string
}

func (v modelView) variable(name string, depth int) (string, bool) {
	if value, has := v.overrides[name]; has || v.secrets[name] == "" {
		return value, has
	}
	return v.expand(v.secrets[name], name, depth)
}

func (v modelView) expand(secret, field string, depth int) (text string, ok bool) {
	text, ok = v.direct(v.c, secret)[field]
	own, _, _ := strings.Cut(text, "{")
	switch to := modelReference.FindStringSubmatch(text); {
	case to == nil || !v.references[own]:
		return text, ok
	case depth == environments.MaxDepth, to[1] == "" && !slices.Contains(v.read, secret):
		return "", false
	case to[1] == "":
		text, ok = v.variable(to[2], depth+1)
	default:
		text, ok = v.expand(to[1], to[2], depth+1)
	}
	return own + text, ok
}

// expected returns a user's variables, or nil for an error. The user -1 is root.
func (m *model) expected(user int, environment, service string) map[string]string {
	v := modelView{model: m, c: m.Root, secrets: map[string]string{}, overrides: map[string]string{}}
	for i := 0; user >= 0 && i < len(modelVariables); i++ {
		name, own := modelVariables[i], m.overrides[user]
		value := cmp.Or(own[[2]string{environment + service, name}], own[[2]string{environment, name}])
		v.c = m.users[user]
		if value != "" {
			v.overrides[name] = value
		}
	}
	layers := map[string][][]string{"": {modelSecrets}, "/shared": {modelSecrets[:2]}, "/api": {modelSecrets[2:], modelSecrets[:2]}}[service]
	for e := environment; e != ""; e = m.parents[e] {
		for _, layer := range layers {
			own := map[string]string{}
			for i, secret := range layer {
				secret = "shop/" + e + "/" + secret
				data := m.direct(v.c, secret)
				if stored := m.direct(m.Root, secret); data == nil && stored != nil && len(stored) == 0 && i > 0 && m.denies(v.c, secret) { // only a main secret is needed when it is empty
					data = stored
				}
				if data == nil || slices.Contains(v.read, secret) {
					return nil
				}
				v.read = append(v.read, secret)
				for name := range data {
					_, twice := own[name]
					own[name] = map[bool]string{false: secret}[twice]
				}
			}
			maps.Copy(own, v.secrets)
			v.secrets = own
		}
	}
	values := maps.Clone(v.overrides)
	for name := range v.secrets {
		value, ok := v.variable(name, 0)
		values[name] = value
		if !ok {
			return nil
		}
	}
	return values
}

// denies reports whether no policy lets a caller read a secret.
func (m *model) denies(c core.Caller, secret string) bool {
	path := "secret/data/" + secret
	held := must[map[string][]string](m.world, c, write, "sys/capabilities-self", fmt.Sprintf(`{"paths": [%q]}`, path))[path]
	return !slices.Contains(held, "read")
}

// readers returns what each service gets, without overrides.
func (m *model) readers() map[string]map[string]string {
	all := map[string]map[string]string{}
	for _, e := range modelEnvironments {
		all[e] = m.expected(-1, e, "/api")
	}
	return all
}

// step makes one random change, which may be rejected. If a reader loses a variable or stops, a response has said so.
func (m *model) step() {
	before := m.readers()
	said, renames := m.act()
	for e, after := range m.readers() {
		if before[e] == nil || strings.Contains(said, "inherits") && after != nil {
			continue
		}
		for name, value := range before[e] {
			if _, has := after[name]; !has && !strings.Contains(said, " "+name) && !strings.Contains(said, "readers of") && !strings.Contains(said, "cannot be read") {
				m.T.Fatalf("%s has lost %s: %v. The response: %s", e, name, after, said)
			} else if renames && !slices.Contains(slices.Collect(maps.Values(after)), value) {
				m.T.Fatalf("a rename has changed %s from %v to %v: %s", e, before[e], after, said)
			}
		}
		if after == nil && !strings.Contains(said, "readers of") && !strings.Contains(said, "cannot be read") {
			m.T.Fatalf("%s has stopped. The response: %s", e, said)
		}
	}
}

func (m *model) act() (said string, renames bool) {
	user, e, name := m.rand.IntN(len(m.users)), pick(m, modelEnvironments), pick(m, modelVariables)
	c, column, secret, main := pick(m, []core.Caller{m.users[user], m.Root}), e+pick(m, modelServices), "shop/"+e+"/"+pick(m, modelSecrets), "shop/"+e+"/variables"
	own, other := m.fresh(), pick(m, modelVariables)
	text := own + pick(m, []string{"", "{{conclave:" + other + "}}", "{{conclave:shop/" + pick(m, modelEnvironments) + "/" + pick(m, modelSecrets) + "#" + other + "}}"})
	applied := func(c core.Caller, change environments.Change) bool {
		out, err := call[environments.Result](m.world, c, write, shop, change)
		if e, ok := err.(*core.Error); ok && e.Cause != nil && strings.Contains(e.Reason.String(), "INTERNAL") {
			m.T.Fatal(e.Cause)
		}
		said = fmt.Sprint(out.Differences, out.Notes)
		return err == nil
	}
	switch kind := m.rand.IntN(20); {
	case m.deleted[main]:
		m.Write("secret/undelete/"+main, fmt.Sprintf(`{"versions": [%v]}`, must[map[string]any](m.world, m.Root, read, "secret/metadata/"+main, "")["current_version"]))
		delete(m.deleted, main)
	case kind < 7:
		m.references[own] = applied(c, edits(column+":"+name+"="+text)) && text != own
	case kind < 9:
		applied(c, edits(column+":"+name))
	case kind < 11:
		value := pick(m, []string{strconv.Quote(text), "null"})
		said = fmt.Sprint(m.Must(m.Root, engine.VerbPatch, "secret/data/"+secret, fmt.Sprintf(`{"data": {%q: %s}}`, name, value)).Warnings)
	case kind == 11:
		said, m.deleted[main] = must[environments.Dependents](m.world, m.Root, read, "sys/references/secret/"+main, "").Deletion, true
		m.Must(m.Root, engine.VerbDelete, "secret/data/"+main, "")
	case kind < 14:
		if applied(m.users[user], edits("~"+column+":"+name+"="+text)) {
			m.overrides[user][[2]string{strings.TrimSuffix(column, "/shared"), name}] = text
		}
	case kind < 17:
		renames = applied(c, rename(column, name, other))
	default:
		from := pick(m, append(modelEnvironments[:4:4], ""))
		if applied(c, inherit(e, strings.TrimPrefix("shop/"+from, map[bool]string{true: "shop/"}[from == ""]))) {
			m.parents[e] = from
		}
	}
	return said, renames
}

// ways returns the variables from the environment's route, the kv path and the table. Those of a read that fails are nil.
func (m *model) ways(c core.Caller, column string) []map[string]string {
	var resolved, cells map[string]string
	if out, err := call[environments.Resolved](m.world, c, read, environments.Name{Project: "shop", Environment: column}.Path(), ""); err == nil {
		resolved, cells = map[string]string{}, map[string]string{}
		for name, value := range out.Variables {
			resolved[name] = value.Text
		}
		for _, v := range must[environments.Table](m.world, c, read, shop, fmt.Sprintf(`{"environments": %q, "values": true}`, column)).Environments[0].Variables {
			cells[v.Name] = cmp.Or(v.Override, v.Value, &environments.Value{}).Text
		}
	}
	kv, _ := call[struct{ Data map[string]string }](m.world, c, read, "sys/variables/data/shop/"+column, "")
	return []map[string]string{resolved, kv.Data, cells}
}

// observe returns everything that a user can find out, including errors and dry runs that guess a value.
func (m *model) observe(c core.Caller) string {
	var all strings.Builder
	ask := func(verb engine.Verb, path string, body any) {
		raw, _ := json.Marshal(body)
		reply, err := m.Send(c, verb, path, string(raw))
		fmt.Fprintln(&all, path, err)
		if err == nil {
			fmt.Fprintln(&all, coretest.DataJSON(m.T, reply), reply.Warnings)
		}
	}
	options := environments.Options{DryRun: true, Values: true}
	ask(read, shop, map[string]bool{"values": true})
	for _, e := range modelEnvironments {
		ask(read, shop+"/"+e, nil)
		ask(read, "sys/variables/data/shop/"+e+"/api", nil)
		ask(write, shop, environments.Change{Copy: &environments.Copy{From: e, To: "staging"}, Options: options})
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
		for _, service := range modelServices {
			want := m.expected(user, e, service)
			for way, got := range m.ways(c, e+service) {
				resolved += len(got)
				if !reflect.DeepEqual(got, want) {
					m.T.Fatalf("user %d gets for %s in the way %d\n%v (%s)\nwant\n%v", user, e+service, way, got, m.resolved(c, e+service), want)
				}
			}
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
		for _, secret := range modelSecrets {
			if secret = "shop/" + e + "/" + secret; m.direct(c, secret) != nil {
				continue
			}
			stored := m.direct(m.Root, secret)
			for _, name := range slices.Sorted(maps.Keys(stored)) {
				if value, _, _ := strings.Cut(stored[name], "{"); strings.HasPrefix(value, "value") && strings.Contains(before, value) {
					m.T.Fatalf("user %d sees %s of %s:\n%s", user, value, secret, before)
				} else if !m.references[value] {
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
	for seed := range uint64(cmp.Or(*modelSeeds, testenv.Rounds(t, 60))) {
		seed += *modelFirstSeed
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newModel(t, seed)
			for i := range *modelSteps {
				m.step()
				if i%10 == 9 {
					resolved += m.check(i / 10 % len(m.users))
				}
			}
		})
	}
	if resolved == 0 {
		t.Error("no environment could be resolved")
	}
}
