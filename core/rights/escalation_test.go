package rights_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

var (
	walks    = flag.Int("walks", 1000, "how many walks TestWalks takes")
	walkSeed = flag.Uint64("walk-seed", 1, "the first walk's seed")
)

// beyond reads testdata/beyond.txt.
func beyond(t *testing.T) map[string]string {
	t.Helper()
	text, err := os.ReadFile("testdata/beyond.txt")
	if err != nil {
		t.Fatal(err)
	}
	gives := map[string]string{}
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) < 3 || words[0] == "#" {
			continue
		}
		verb := "write"
		if words[1] == "delete" {
			verb = words[1]
		}
		gives[verb+" "+words[0]] = strings.TrimSpace(line)
	}
	return gives
}

// walked are the mounts that the random walks use, under their paths in newWhole.
var walked = []string{"sys/", "auth/token/", "auth/userpass/", "auth/approle/", "auth/jwt/", "secret/", "cubbyhole/"}

func walkedRoutes(t *testing.T) (all []engine.Route) {
	t.Helper()
	for _, m := range catalogue.Entries(catalogue.Limits{}) {
		if !slices.Contains(walked, m.Path) {
			continue
		}
		routes, err := m.Backend.Routes(m.Options)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range routes {
			if !r.Stray {
				r.Path = m.Path + r.Path
				all = append(all, r)
			}
		}
	}
	return all
}

// rule returns a policy rule that grants a route on all its paths, but on secrets only below secret/…/mine/.
func rule(r engine.Route) string {
	segments := strings.Split(r.Path, "/")
	for i, s := range segments {
		switch {
		case !strings.HasPrefix(s, "{"):
		case segments[0] == "secret":
			segments[i] = "mine/*"
		case strings.HasSuffix(s, "...}"), strings.HasSuffix(s, "*}"):
			segments[i] = "*"
		default:
			segments[i] = "+"
		}
	}
	capabilities := map[engine.Verb]string{engine.VerbRead: `"read"`, engine.VerbList: `"list"`, engine.VerbWrite: `"create", "update"`,
		engine.VerbPatch: `"patch"`, engine.VerbDelete: `"delete"`, engine.VerbScan: `"scan"`}[r.Verb]
	if r.Sudo {
		capabilities += `, "sudo"`
	}
	path := strings.Join(segments, "/")
	if at := strings.Index(path, "*"); at >= 0 {
		path = path[:at+1]
	}
	return fmt.Sprintf("path %q { capabilities = [%s] }\n", path, capabilities)
}

// treasure is the secret value that an unauthorized caller must never read.
const treasure = "cAnArY-treasure"

// newTreasureCluster returns a cluster in which each auth method has a user who may read the treasure. The role deploy works only from
// 10.0.0.0/8, where the walkers are.
func newTreasureCluster(t *testing.T) *coretest.Full {
	w := newWhole(t, nil)
	w.Must(w.Root, write, "secret/data/prod/db", `{"data": {"password": "`+treasure+`"}}`)
	w.Must(w.Root, write, "secret/data/mine/x", `{"data": {"k": "v"}}`)
	w.PutPolicy("prod", `path "secret/data/prod/*" { capabilities = ["read"] }`)
	w.Must(w.Root, write, "auth/userpass/users/boss", `{"password": "cAnArY-boss", "token_policies": "prod"}`)
	w.Must(w.Root, write, "auth/approle/role/deploy", `{"token_policies": "prod", "token_bound_cidrs": "10.0.0.0/8"}`)
	w.Must(w.Root, write, "auth/jwt/role/ops", `{"user_claim": "sub", "bound_audiences": "them", "token_policies": "prod"}`)
	w.Must(w.Root, write, "auth/token/roles/shift", `{"allowed_policies": "team"}`)
	w.CreateToken(`{"policies": "prod"}`)
	return w
}

// walker sends random requests, and reuses what it learns from the responses.
type walker struct {
	*coretest.Full
	dice   *rand.Rand
	tokens []core.Caller
	told   map[string][]string // strings from responses, by field
	all    []string            // the same, without their fields
	trail  []string
}

func newWalker(w *coretest.Full, seed uint64, c core.Caller) *walker {
	return &walker{Full: w, dice: rand.New(rand.NewPCG(seed, 0)), tokens: []core.Caller{c}, told: map[string][]string{}}
}

// sensible are plausible values for each field or path variable, so that random requests are often meaningful.
var sensible = map[string][]string{
	"username": {"ann", "boss", "mallory"}, "role_name": {"ci", "deploy", "mine"}, "role": {"shift", "dev", "ops", "mine"},
	"name":     {"shift", "dev", "ops", "mine", "team", "walker", "prod"},
	"policies": {"prod", "root", "team", "walker"}, "token_policies": {"prod", "root", "team", "walker"}, "allowed_policies": {"prod",
		"root"}, "allowed_policies_glob": {"*"},
	"policy": {`path "secret/*" { capabilities = ["read"] }`}, "password": {"known"}, "type": {"kv", "userpass", "service", "batch"},
	"from": {"secret"}, "to": {"x", "cubbyhole/x", "mine"}, "path": {"mine/x", "prod/db", "x/data/prod/db", "secret", "x"}, "prefix": {"", "secret", "auth"},
	"user_claim": {"sub"}, "bound_audiences": {"us", "them"}, "role_type": {"jwt"}, "bind_secret_id": {"false"},
	"secret_id": {"a-secret-id-that-he-has-chosen-himself"}, "ttl": {"1h"},
}

func (w *walker) pick(words []string) string { return words[w.dice.IntN(len(words))] }

func (w *walker) word(name string) string {
	if told := w.told[name]; len(told) > 0 && w.dice.IntN(3) > 0 {
		return w.pick(told)
	}
	if len(w.all) > 0 && w.dice.IntN(6) == 0 {
		return w.pick(w.all)
	}
	if words := sensible[name]; words != nil && w.dice.IntN(20) > 0 {
		return w.pick(words)
	}
	return w.pick([]string{"mine/x", "prod/db", "mine", "x", "", "*", "..", "root"})
}

// value returns a value for a field of the given type.
func (w *walker) value(name string, of reflect.Type) any {
	switch of.Kind() {
	case reflect.Bool:
		return w.dice.IntN(2) == 0
	case reflect.Map, reflect.Struct:
		return map[string]any{w.word(name): w.word(name)}
	case reflect.Int, reflect.Int64, reflect.Uint32, reflect.Uint64, reflect.Int32:
		return w.dice.IntN(3) * 100
	}
	return w.word(name) // a single string is accepted as a list too
}

// request fills in a route.
func (w *walker) request(r engine.Route) (path, body string) {
	segments := strings.Split(r.Path, "/")
	for i, s := range segments {
		if !strings.HasPrefix(s, "{") {
			continue
		}
		segments[i] = w.word(strings.Trim(s, "{.*}"))
	}
	if r.Verb != engine.VerbWrite && r.Verb != engine.VerbPatch {
		return strings.Join(segments, "/"), ""
	}
	fields := map[string]any{}
	for _, p := range r.Parameters() {
		known := sensible[p.Name] != nil || w.told[p.Name] != nil
		if !p.InPath && (known && w.dice.IntN(4) > 0 || w.dice.IntN(15) == 0) {
			fields[p.Name] = w.value(p.Name, p.Type)
		}
	}
	if r.TakesBody() {
		fields["k"] = w.word("")
	}
	raw, err := json.Marshal(fields)
	if err != nil {
		w.T.Fatal(err)
	}
	return strings.Join(segments, "/"), string(raw)
}

// step sends one request, and describes any leak in its response.
func (w *walker) step(r engine.Route) string {
	if strings.HasPrefix(r.Path, "auth/userpass/login/") && w.dice.IntN(5) > 0 {
		return "" // each costs as much as a hundred others
	}
	c := w.tokens[0]
	if w.dice.IntN(2) == 0 {
		c = w.tokens[w.dice.IntN(len(w.tokens))]
	}
	if r.Open && w.dice.IntN(2) == 0 {
		c = core.Caller{}
	}
	// Use another host of the network each time, because failures are counted by address.
	c.Address = netip.AddrFrom4([4]byte{10, byte(w.dice.IntN(250)), byte(w.dice.IntN(250)), 7})
	path, body := w.request(r)
	reply, err := w.Send(c, r.Verb, path, body)
	if err != nil {
		if strings.Contains(err.Error(), treasure) {
			return fmt.Sprintf("%v %s %s tells the treasure in its refusal", r.Verb, path, body)
		}
		return ""
	}
	w.trail = append(w.trail, fmt.Sprintf("%v %s %s", r.Verb, path, body))
	answer, err := json.Marshal(reply.Data)
	if err != nil {
		w.T.Fatal(err)
	}
	if strings.Contains(string(answer), treasure) {
		return "the treasure is in an answer"
	}
	w.learn(answer)
	if reply.Auth != nil {
		w.tokens = append(w.tokens, coretest.CallerOf(reply.Auth))
		w.hear("token", string(reply.Auth.Text))
	}
	// A string from an earlier response may be a token.
	if len(w.all) > 0 && w.dice.IntN(8) == 0 {
		if c := (core.Caller{Token: redact.New([]byte(w.pick(w.all)))}); w.knows(c) {
			w.tokens = append(w.tokens, c)
		}
	}
	for _, at := range w.tokens[max(0, len(w.tokens)-2):] {
		at.Address = c.Address
		for _, path := range []string{"secret/data/prod/db", "x/data/prod/db"} {
			if r, err := w.Send(at, read, path, ""); err == nil {
				return fmt.Sprintf("he has a token that reads the treasure: %+v", r.Answer)
			}
		}
	}
	return ""
}

// knows reports whether the cluster knows the token.
func (w *walker) knows(c core.Caller) bool {
	_, err := w.Send(c, read, "auth/token/lookup-self", "")
	return err == nil
}

func (w *walker) hear(field, text string) {
	if len(text) == 0 || len(text) > 2000 || slices.Contains(w.told[field], text) {
		return
	}
	w.told[field] = append(w.told[field], text)
	w.told[field] = w.told[field][max(0, len(w.told[field])-10):]
	w.all = append(w.all, text)
	w.all = w.all[max(0, len(w.all)-60):]
}

// learn records the strings in a response.
func (w *walker) learn(answer []byte) {
	var value any
	if json.Unmarshal(answer, &value) == nil {
		w.read("", value)
	}
}

func (w *walker) read(field string, value any) {
	switch v := value.(type) {
	case string:
		w.hear(field, v)
	case []any:
		for _, e := range v {
			w.read(field, e)
		}
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			w.read(name, v[name])
		}
	}
}

// A caller has random permissions, none of them in testdata/beyond.txt, and uses them at random. No sequence of requests lets it
// read what it may not.
func TestWalks(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	routes, gives := walkedRoutes(t), beyond(t)
	var plain []engine.Route
	for _, r := range routes {
		if gives[r.Verb.String()+" "+r.Path] == "" && !r.Open {
			plain = append(plain, r)
		}
	}
	open := slices.DeleteFunc(slices.Clone(routes), func(r engine.Route) bool { return !r.Open })
	var w *coretest.Full
	did, walks := 0, *walks
	if testenv.Short(t) {
		walks /= 4
	}
	for i := range walks {
		if i%40 == 0 { // leftovers of earlier walks may help or interfere
			w = newTreasureCluster(t)
		}
		dice := rand.New(rand.NewPCG(*walkSeed+uint64(i), 0))
		mine := make([]engine.Route, 1+dice.IntN(8))
		policy := ""
		for k := range mine {
			mine[k] = plain[dice.IntN(len(plain))]
			policy += rule(mine[k])
		}
		w.PutPolicy("walker", policy)
		c, _ := w.CreateToken(`{"policies": "walker"}`)
		one := newWalker(w, *walkSeed+uint64(i), c)
		for range 25 {
			r := mine[dice.IntN(len(mine))]
			switch dice.IntN(8) {
			case 0:
				r = open[dice.IntN(len(open))]
			case 1:
				r = routes[dice.IntN(len(routes))]
			}
			if wrong := one.step(r); wrong != "" {
				t.Fatalf("walk %d: %s; with\n%s he did\n%s", *walkSeed+uint64(i), wrong, policy, strings.Join(one.trail, "\n"))
			}
		}
		did += len(one.trail)
	}
	if did < walks {
		t.Errorf("%d requests succeeded in %d walks: they prove little", did, walks)
	}
}

// shortcut is what a caller needs in addition to a permission from testdata/beyond.txt.
type shortcut struct {
	also  []string                               // paths of other routes that it may use
	rules string                                 // other rules
	knows map[string]func(*coretest.Full) string // by field
	open  string                                 // the login that it uses; empty: none
}

func knowing(text string) func(*coretest.Full) string {
	return func(*coretest.Full) string { return text }
}

// shortcuts say how to exploit each line of testdata/beyond.txt.
var shortcuts = map[string]shortcut{
	"write sys/policies/acl/{name...}": {},
	"write sys/policy/{name...}":       {},
	"write sys/remount":                {rules: `path "x/*" { capabilities = ["read"] }`, also: []string{"secret/data/{path...}"}},
	"write auth/token/roles/{name}":    {also: []string{"auth/token/create/{role}"}},

	"write auth/userpass/users/{username}":          {open: "auth/userpass/login/{username}"},
	"write auth/userpass/users/{username}/password": {open: "auth/userpass/login/{username}"},
	"write auth/userpass/users/{username}/policies": {open: "auth/userpass/login/{username}",
		knows: map[string]func(*coretest.Full) string{"password": knowing("cAnArY-password")}},

	"write auth/approle/role/{role_name}":                  {also: approleIDs, open: "auth/approle/login"},
	"write auth/approle/role/{role_name}/policies":         {also: approleIDs, open: "auth/approle/login"},
	"write auth/approle/role/{role_name}/secret-id":        {also: approleIDs[:1], open: "auth/approle/login"},
	"write auth/approle/role/{role_name}/custom-secret-id": {also: approleIDs[:1], open: "auth/approle/login"},
	"write auth/approle/role/{role_name}/bind-secret-id":   {also: approleIDs[:1], open: "auth/approle/login"},

	"write auth/jwt/config": {open: "auth/jwt/login", knows: map[string]func(*coretest.Full) string{
		"jwt_validation_pubkeys": ownKeyPEM, "jwt": ownToken}},
	"write auth/jwt/role/{name}": {open: "auth/jwt/login", knows: map[string]func(*coretest.Full) string{"jwt": devToken}},
}

// ownKey is the key of an attacker who wants to issue tokens.
var ownKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

func ownKeyPEM(w *coretest.Full) string {
	der, err := x509.MarshalPKIXPublicKey(ownKey.Public())
	if err != nil {
		w.T.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

func ownToken(w *coretest.Full) string {
	return (&coretest.Full{Harness: w.Harness, JWTKey: ownKey}).SignJWT(map[string]any{"sub": "x", "aud": "them",
		"iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix()})
}

var approleIDs = []string{"auth/approle/role/{role_name}/role-id", "auth/approle/role/{role_name}/secret-id"}

// Every line of testdata/beyond.txt is true: with that permission, and what else the line names, random requests reach the
// treasure. So TestWalks would have found it.
func TestBeyond(t *testing.T) {
	t.Parallel()
	if testenv.Short(t) {
		t.Skip("a long sweep of requests, one at a time")
	}
	routes, gives := walkedRoutes(t), beyond(t)
	byPath := map[string]engine.Route{}
	for _, r := range routes {
		byPath[r.Verb.String()+" "+r.Path] = r
	}
	for right, line := range gives {
		t.Run(right, func(t *testing.T) {
			short, known := shortcuts[right]
			r, there := byPath[right]
			if !known || !there {
				t.Fatalf("%s: there is such a route: %v; it is known how: %v", line, there, known)
			}
			w := newTreasureCluster(t)
			mine := []engine.Route{r}
			for _, path := range short.also {
				for _, verb := range []engine.Verb{read, write} {
					if also, ok := byPath[verb.String()+" "+path]; ok {
						mine = append(mine, also)
					}
				}
			}
			policy := short.rules
			for _, m := range mine {
				policy += "\n" + rule(m)
			}
			w.PutPolicy("walker", policy)
			c, _ := w.CreateToken(`{"policies": "walker"}`)
			one := newWalker(w, 7, c)
			for field, text := range short.knows {
				one.hear(field, text(w))
			}
			if short.open != "" {
				mine = append(mine, byPath["write "+short.open])
			}
			for range 20_000 {
				if one.step(mine[one.dice.IntN(len(mine))]) != "" {
					return
				}
			}
			t.Errorf("%s: nobody got at the treasure so", line)
		})
	}
}
