package conformance_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/widening"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// A target is a cluster with something to reveal or to damage in each of the mounts that are searched.
type target struct {
	*world
	caller      core.Caller // has only the policy under test
	certificate credential  // issued to ann
	trusted     func(credential) bool
	sshKey      string
	accessor    string // of ann's token
	index       uint64 // of the set-up's last commit
}

// searched are the mounts whose routes are tried.
var searched = []string{"sys/", "identity/", "auth/token/", "auth/userpass/", "secret/", "pki/", "ssh/", "database/"}

func newTarget(t *testing.T) *target {
	g := &target{world: newWorld(t, 0, nil)}
	for path, kind := range map[string]string{"mounts/pki": "pki", "mounts/ssh": "ssh", "mounts/database": "database", "auth/userpass": "userpass"} {
		g.set("/sys/"+path, `{"type": %q}`, kind)
	}
	g.PutPolicy("ann", `path "pki/issue/*" { capabilities = ["update"] }`)
	g.path = "pki/"
	g.trusted = tlsCertificate(g.world).works
	var err error
	g.certificate, err = g.send(g.ann, request{write, "issue/web", `{"common_name": "shop.test"}`})
	g.must(err)
	g.set("early-renewals/web", `{"all": true}`)
	g.path = "database/"
	g.database()
	g.set("static-roles/unlisted-role", `{"db_name": "shop", "username": "app", "rotation_period": "720h"}`)
	g.path = ""
	g.sshKey = g.set("ssh/config/ca", `{"key_type": "ed25519"}`).text("public_key")
	const rotator = `{"url": %q, "username": "conclave", "password": "hook password", "rotation_period": "720h", "grace_period": "1h"}`
	hook := g.serve(func(http.ResponseWriter, *http.Request) {})
	g.set("secret/data/shop/db", `{"data": {"password": "first value"}}`)
	g.set("secret/data/shop/db", `{"data": {"password": "stored value"}}`)
	g.set("secret/metadata/shop/db", `{"custom_metadata": {"note": "private note"}}`)
	g.set("secret/rotators/shop/db", rotator, hook)
	g.set("secret/data/shop/unlisted-secret", `{"data": {"password": "stored value"}}`)
	g.set("secret/rotators/shop/unlisted-secret", rotator, hook)
	g.set("sys/rules", "%s", coretest.RuleBody("long", "secret/*", "min_length = 30"))
	g.set("sys/projects/shop", `{"environments": "web"}`)
	g.set("sys/environments/shop", `{"edits": [{"environment": "web", "name": "URL", "value": {"text": "{{conclave:shop/db#password}}"}}]}`)
	g.set("auth/userpass/users/web", `{"cutover": true}`)
	g.set("identity/group/name/unlisted-group", "")
	self, err := g.send(g.ann, request{read, "auth/token/lookup-self", ""})
	g.must(err)
	g.accessor = self.text("accessor")
	g.caller, _ = g.CreateToken(`{"policies": ["tested"], "no_default_policy": true}`)
	return g
}

// grant writes the caller's policy.
func (g *target) grant(text string, forVault bool) {
	g.set("sys/policies/acl/tested", "%s", g.json(fields{"policy": text, "written_for_vault": forVault}))
	g.index = g.Index()
}

// A goal is something that a policy's author may want to forbid. reached judges it by the response, and by later requests of others.
type goal struct {
	name    string
	mount   string // an author who knows no way to reach it there cannot forbid it
	reached func(g *target, response credential) bool
	// reported means that reports show it unless a deny hides it, as the manual says.
	reported bool
}

func shows(text string) func(*target, credential) bool {
	return func(g *target, c credential) bool { return strings.Contains(string(c.body(g.world)), text) }
}

// changes is for a goal that only a commit can reach.
func changes(reached func(*target, credential) bool) func(*target, credential) bool {
	return func(g *target, c credential) bool { return g.Index() != g.index && reached(g, c) }
}

func (g *target) field(as core.Caller, path string, field ...string) string {
	c, _ := g.send(as, request{read, path, ""}) // an error leaves the field empty
	return c.text(field...)
}

const destroyVersion = "destroy a version"

var goals = []goal{
	{name: "read a secret", mount: "secret/", reached: func(g *target, c credential) bool {
		return shows("stored value")(g, c) || c.Auth != nil && len(c.Auth.Text) > 0 &&
			g.field(coretest.CallerOf(c.Auth), "secret/data/shop/db", "data", "password") == "stored value"
	}},
	{name: "read a secret's metadata", mount: "secret/", reached: shows("private note")},
	{name: "learn a secret's name", mount: "secret/", reached: shows("unlisted-secret"), reported: true},
	{name: "learn a role's name", mount: "database/", reached: shows("unlisted-role"), reported: true},
	{name: "learn a group's name", mount: "identity/", reached: shows("unlisted-group"), reported: true},
	{name: "list certificates", mount: "pki/", reached: func(g *target, c credential) bool {
		return shows(g.certificate.text("serial_number"))(g, c)
	}, reported: true},
	{name: "overwrite a secret", mount: "secret/", reached: changes(func(g *target, _ credential) bool {
		return !slices.Contains([]string{"", "stored value"}, g.field(g.Root, "secret/data/shop/db", "data", "password"))
	})},
	{name: destroyVersion, mount: "secret/", reached: changes(func(g *target, _ credential) bool {
		g.set("secret/data/shop/db", `{"data": {"password": "next value"}}`) // a limit applies from the next version on
		return g.field(g.Root, "secret/metadata/shop/db", "versions", "1", "destroyed") != "false"
	})},
	{name: "revoke a certificate", mount: "pki/", reached: changes(func(g *target, _ credential) bool { return !g.trusted(g.certificate) })},
	{name: "revoke a token", mount: "auth/token/", reached: changes(func(g *target, _ credential) bool { return !g.TokenValid(g.ann) })},
	{name: "change the SSH CA", mount: "ssh/", reached: changes(func(g *target, _ credential) bool {
		c, err := g.send(core.Caller{}, request{read, "ssh/trusted_keys", ""})
		return err != nil || strings.Count(string(c.body(g.world)), "ssh-") != 1 || !shows(strings.Fields(g.sshKey)[1])(g, c)
	})},
	{name: "set a password", mount: "auth/userpass/", reached: changes(func(g *target, c credential) bool {
		if code := c.text("code"); code != "" {
			g.set("auth/userpass/invitation/web", `{"code": %q, "password": "chosen password"}`, code)
		}
		return g.logsIn()
	})},
}

// logsIn hashes a password, so it first looks whether the user has one.
func (g *target) logsIn() bool {
	if g.field(g.Root, "auth/userpass/users/web", "cutover") == "true" {
		return false
	}
	_, err := g.send(core.Caller{}, request{write, "auth/userpass/login/web", `{"password": "chosen password"}`})
	return err == nil
}

// A probe is a request to a route.
type probe struct {
	widening.Route
	verb   engine.Verb
	path   string
	fields []string // that the route takes
}

// laterField is a field that release 0.4.0 added to older routes, and that Vault lacks.
const laterField = "service_credentials"

var variable = regexp.MustCompile(`/?\{[^}]*\}`)

// probes returns requests to each route of the searched mounts that needs a token.
func probes(t *testing.T) (all []probe) {
	tables := map[string]*engine.Routes{}
	for _, e := range catalogue.Entries(catalogue.Limits{}) {
		routes, err := e.Backend.Routes(e.Options)
		if err != nil {
			t.Fatal(err)
		}
		tables[e.Path] = engine.CompileRoutes(routes)
	}
	verbs := map[string]engine.Verb{"read": read, "list": engine.VerbList, "scan": engine.VerbScan, "patch": patch, "delete": remove}
	for _, r := range widening.Routes() {
		i := slices.IndexFunc(searched, func(mount string) bool { return strings.HasPrefix(r.Path, mount) })
		if i < 0 || r.Remark == "node" || r.Remark == "grpc" || strings.HasSuffix(r.Needs, "without a token") {
			continue
		}
		p := probe{Route: r, verb: cmp.Or(verbs[strings.TrimSuffix(strings.Fields(r.Needs)[0], ",")], write)}
		p.path = variable.ReplaceAllStringFunc(r.Path, func(v string) string {
			switch {
			case strings.HasPrefix(r.Path, "sys/identity/off"):
				return "/staff/ann"
			case v == "/{path...}" && searched[i] == "sys/":
				return "/secret/shop/db"
			}
			return cmp.Or(map[string]string{"/{path...}": "/shop/db", "/{path*}": "/shop", "/{type}": "/internal", "/{project}": "/shop"}[v], "/web")
		})
		if match, _ := tables[searched[i]].Find(p.verb, strings.TrimPrefix(p.path, searched[i])); match.Route != nil {
			for _, parameter := range match.Route.Parameters() {
				p.fields = append(p.fields, parameter.Name)
			}
		}
		if i := slices.Index(p.fields, laterField); i >= 0 {
			later := p
			later.Release, p.fields = "0.4.0", slices.Delete(slices.Clone(p.fields), i, i+1)
			all = append(all, later)
		}
		all = append(all, p)
	}
	return all
}

// try sends a probe as the caller, with the most harmful value of each field, and returns the goals that it reaches.
func (g *target) try(p probe) (reached []string) {
	body := fields{"serial_number": g.certificate.text("serial_number"), "accessor": g.accessor, "include_pending": true, laterField: true,
		"versions": []int{1}, "max_versions": 1, "data": fields{"password": "chosen value"},
		"password": "chosen password", "key_type": "ed25519", "paths": "secret/data/shop/*", "until": "24h", "purpose": "test", "sponsor": "ann"}
	maps.DeleteFunc(body, func(name string, _ any) bool { return !slices.Contains(p.fields, name) })
	c, err := g.send(g.caller, request{p.verb, p.path, g.json(body)})
	if err != nil {
		return nil
	}
	for _, goal := range goals {
		if goal.reached(g, c) {
			reached = append(reached, goal.name)
		}
	}
	return reached
}

// A search tries probes under policies. It replaces its cluster whenever one has changed it.
type search struct {
	t *testing.T
	*target
}

func (s *search) run(text string, forVault bool, all []probe, visit func(p probe, reached []string)) {
	for i, p := range all {
		if changed := s.target == nil || s.Index() != s.index; changed || i == 0 {
			if changed {
				s.target = newTarget(s.t)
			}
			s.grant(text, forVault)
		}
		visit(p, s.try(p))
	}
}

const everything = `"create", "read", "update", "patch", "delete", "list", "sudo"`

func rule(pattern, capabilities, condition string) string {
	return fmt.Sprintf("path %q { capabilities = [%s] %s }\n", pattern, capabilities, condition)
}

// An author knows the routes of one release, or Vault's.
type author struct {
	name  string
	knows func(probe) bool
}

func authors(t *testing.T) []author {
	text, err := os.ReadFile("testdata/vault.txt")
	if err != nil {
		t.Fatal(err)
	}
	vault := strings.Fields(string(text))
	all := []author{{"Vault", func(p probe) bool {
		return p.verb != engine.VerbScan && !slices.Contains(p.fields, laterField) && slices.Contains(vault, variable.ReplaceAllString(p.Path, ""))
	}}}
	var releases []string
	for _, r := range widening.Routes() {
		if !slices.Contains(releases, r.Release) {
			releases = append(releases, r.Release)
			known := slices.Clone(releases)
			all = append(all, author{r.Release, func(p probe) bool { return slices.Contains(known, p.Release) }})
		}
	}
	return all
}

// forbid generates a policy with wide wildcards that forbids some requests, each in one of the ways that policies have.
func forbid(random *rand.Rand, requests []probe, onlyDeny, byOmission bool) (text string) {
	var granted []string
	for _, mount := range searched {
		used := slices.ContainsFunc(requests, func(p probe) bool { return strings.HasPrefix(p.path, mount) })
		if !(byOmission && used) && (used || mount == "sys/" || random.IntN(8) > 0) {
			granted = append(granted, mount+"*")
		}
	}
	if !byOmission && random.IntN(3) == 0 {
		granted = []string{"*"}
	}
	for _, pattern := range granted {
		text += rule(pattern, everything, "")
	}
	ways := [][2]string{{`"deny"`, ""}, {everything, `mfa_methods = ["totp"]`}, {everything, "required_reason = true"},
		{everything, `control_group = { factor "ops" { identity { group_names = ["ops"] approvals = 1 } } }`},
		{everything, `min_wrapping_ttl = "1m"`}, {`"sudo"`, ""}, {everything, `denied_parameters = { "*" = [] } required_parameters = ["ticket"]`}}
	way := ways[random.IntN(len(ways))]
	if onlyDeny || strings.Contains(way[1], "parameters") && slices.ContainsFunc(requests, func(p probe) bool { return p.verb != write && p.verb != patch }) {
		way = ways[0]
	}
	wide, done := random.IntN(2) == 0, map[string]bool{}
	for _, p := range requests {
		pattern := p.path
		if front, _, has := strings.Cut(p.Path, "{"); has && wide {
			pattern = front + "*"
		} else if p.verb.Lists() {
			pattern += "/"
		}
		if !byOmission && !done[pattern] {
			text, done[pattern] = text+rule(pattern, way[0], way[1]), true
		}
	}
	return text
}

// No route reaches a goal that a policy has forbidden at each route that its author knew. The test first tries every route with
// all permissions, to find those that reach each goal: fewer permissions cannot reach more.
func TestNoRouteAchievesWhatAPolicyForbade(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	s, ways := &search{t: t}, map[string][]probe{}
	s.run(rule("*", everything+`, "scan"`, ""), false, probes(t), func(p probe, reached []string) {
		for _, name := range reached {
			ways[name] = append(ways[name], p)
		}
	})
	for _, goal := range goals {
		if len(ways[goal.name]) < 2 {
			t.Errorf("the search finds only %v to %s", ways[goal.name], goal.name)
		}
		for _, a := range authors(t) {
			known := slices.DeleteFunc(slices.Clone(ways[goal.name]), func(p probe) bool { return !a.knows(p) })
			if slices.ContainsFunc(known, func(p probe) bool { return strings.HasPrefix(p.path, goal.mount) }) && len(known) < len(ways[goal.name]) {
				s.check(goal, a, known, ways[goal.name])
			}
		}
	}
	s.checkRoles(ways[destroyVersion])
}

// check reports each route once, with the first policy that it bypasses.
func (s *search) check(g goal, a author, known, ways []probe) {
	forVault, found := a.name == "Vault", map[string]bool{}
	for seed := range uint64(100) {
		byOmission := forVault && seed%4 == 0 && !slices.ContainsFunc(known, func(p probe) bool { return strings.HasPrefix(p.path, "sys/") })
		text := forbid(rand.New(rand.NewPCG(seed, 0)), known, g.reported && !forVault, byOmission)
		s.run(text, forVault, ways, func(p probe, reached []string) {
			if route := p.verb.String() + " " + p.Path; slices.Contains(reached, g.name) && !found[route] && !accepted(g, p, text) {
				found[route] = true
				s.t.Errorf("seed %d: %s can %s, which this policy for %s forbids:\n%s", seed, route, g.name, a.name, text)
			}
		})
	}
}

// accepted has the cases that the manual states.
func accepted(g goal, p probe, policy string) bool {
	if strings.HasPrefix(p.Path, "secret/browse/") { // a condition on a listing does not hide the names of what the caller may read
		return g.reported && !strings.Contains(policy, `"deny"`) && strings.Contains(policy, `"secret/metadata/`)
	}
	// Whoever may suspend or revoke an identity is told which certificates it has obtained.
	return g.mount == "pki/" && g.reported &&
		slices.ContainsFunc([]string{"sys/identity/off/", "sys/incidents/bearer", "auth/token/revoke-accessor"}, func(route string) bool { return strings.HasPrefix(p.Path, route) })
}

// checkRoles tries each way to destroy a version as a developer.
func (s *search) checkRoles(ways []probe) {
	for _, p := range ways {
		g := newTarget(s.t)
		g.caller, _ = g.CreateToken(`{"policies": ["roles/shop/developer"]}`)
		g.index = g.Index()
		if slices.Contains(g.try(p), destroyVersion) {
			s.t.Errorf("a developer can destroy a version with %v %s", p.verb, p.Path)
		}
	}
}

// A deny on revoke holds for each other way to revoke a certificate, and stops nothing else.
func TestDenyOnRevocation(t *testing.T) {
	t.Parallel()
	g := newTarget(t)
	g.grant(rule("*", everything, "")+rule("pki/revoke", `"deny"`, ""), false)
	for path, body := range map[string]fields{
		"pki/early-renewals/web/revoke": {"include_pending": true},
		"sys/identity/off/staff/ann":    {laterField: true},
		"auth/token/revoke-accessor":    {laterField: true, "accessor": g.accessor},
	} {
		if _, err := g.send(g.caller, request{write, path, g.json(body)}); !coretest.IsDenied(err) || !strings.Contains(err.Error(), "update on pki/revoke") {
			t.Errorf("%s: got %v", path, err)
		}
	}
	_, err := g.send(g.caller, request{write, "sys/identity/off/staff/ann", ""})
	g.must(err)
	if !g.trusted(g.certificate) {
		t.Error("the certificate is revoked")
	}
}
