package integration_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/format/pathname"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// After a suspension reports success, nothing that the identity held or issued reads a secret, unless the result names it. That
// still holds after a restore and after the suspension is lifted, and nobody else loses access.
func TestRevocationModel(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Seeds(t, 200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newRevocationModel(t, uint64(seed))
			for range 10 + m.rand.IntN(30) {
				m.step()
			}
			m.suspendAndCheck()
		})
	}
}

// modelLogin is a name at an auth method.
type modelLogin struct{ method, name, role, email string }

var modelLogins = [...]modelLogin{
	{"jwt", "00uDana", "people", "dana@example.test"}, {"jwt", "spiffe://example.test/web", "machines", ""},
	{"approle", "deploy", "", ""}, {"cert", "build.example.test", "hosts", ""}, {"kubernetes", "uid-of-cart", "pods", ""}, {"userpass", "erin", "", ""},
}

// modelState is what a restore rolls back.
type modelState struct {
	paths    [len(modelLogins)]string // the mount's id
	entities [len(modelLogins)]string // the name of the stored entity
}

// modelCredential is something that gives access.
type modelCredential struct {
	what    string
	login   int      // that caused it
	handles []string // the handles by which a result can name it: its own, and those of its sources
	works   func() bool
	token   *core.Caller // if it is a token
	// source is the service credential that it comes from. Once that is gone, a result names its batch tokens only as a class.
	source *modelCredential
}

type revocationModel struct {
	*revocationCluster
	modelState
	rand      *rand.Rand
	logins    int // how many of modelLogins take part
	all       []*modelCredential
	snapshots []func()
	steps     int
}

func newRevocationModel(t *testing.T, seed uint64) *revocationModel {
	m := &revocationModel{revocationCluster: newRevocationCluster(t), rand: rand.New(rand.NewPCG(seed, 50)), logins: len(modelLogins) - 1}
	if seed%16 == 0 { // hashing passwords costs more than all other steps
		m.logins++
		m.addUser("erin")
	}
	for n, l := range modelLogins {
		m.paths[n] = l.method
	}
	for n := range m.logins { // these tokens are in every snapshot, so each spelling is known
		m.logIn(n)
	}
	return m
}

func (m *revocationModel) attemptLogin(n int) (*core.Reply, error) {
	l, at := modelLogins[n], "auth/"+m.paths[n]+"/login"
	switch l.method {
	case "jwt":
		return m.Send(core.Caller{}, write, at, m.jwt(l.role, l.name, l.email))
	case "kubernetes":
		return m.Send(core.Caller{}, write, at, m.jwt(l.role, "system:serviceaccount:shop:cart", ""))
	case "approle":
		return m.Send(core.Caller{}, write, at, `{"role_id": "id-deploy", "secret_id": "the-secret-id-of-deploy"}`)
	case "cert":
		return m.Send(core.Caller{Certificates: revocationCertificates().leaf.Chain}, write, at, "{}")
	}
	return m.Send(core.Caller{}, write, at+"/erin", `{"password": "first-password"}`)
}

func (m *revocationModel) logIn(n int) {
	r, err := m.attemptLogin(n)
	if err != nil {
		m.T.Fatalf("login of %s: %v", modelLogins[n].name, err)
	}
	m.addToken("login", &modelCredential{login: n}, r.Auth)
}

func (m *revocationModel) add(what string, from *modelCredential, handle string, works func() bool) *modelCredential {
	c := &modelCredential{what: from.what + " > " + what, login: from.login, handles: append(slices.Clone(from.handles), handle),
		works: works, source: from.source}
	m.all = append(m.all, c)
	return c
}

func (m *revocationModel) addToken(what string, from *modelCredential, a *core.Auth) *modelCredential {
	caller := coretest.CallerOf(a)
	c := m.add(what+" ("+a.Token.Type()+")", from, a.Token.Accessor, func() bool { return m.reads(caller) })
	c.token = &caller
	return c
}

func (m *revocationModel) step() {
	m.steps++
	n := m.rand.IntN(m.logins)
	switch m.rand.IntN(16) {
	case 0, 1:
		m.admin("sys/auth/"+m.paths[n]+"/tune", `{"token_type": %q}`, []string{"batch", "service"}[m.rand.IntN(2)])
		m.logIn(n)
	case 2:
		m.join(n)
	case 3:
		if old, name := m.entities[n], fmt.Sprint("renamed", m.steps); old != "" {
			m.admin("identity/entity/id/"+m.entityID(old), `{"name": %q}`, name)
			replaceAll(m.entities[:], old, name)
		}
	case 4:
		to := fmt.Sprintf("moved%d/here", m.steps)
		m.admin("sys/remount", `{"from": "auth/%s", "to": "auth/%s"}`, m.paths[n], to)
		replaceAll(m.paths[:], m.paths[n], to)
	case 5:
		if len(m.snapshots) > 0 && m.rand.IntN(2) == 0 {
			m.restore()
			return
		}
		image, state := m.Snapshot(), m.modelState
		m.snapshots = append(m.snapshots, func() { m.Restore(image); m.modelState = state })
	case 6:
		m.Pipeline = m.NewNode() // another node takes over, with empty caches
	default:
		if from := m.all[m.rand.IntN(len(m.all))]; from.token != nil && from.works() {
			m.issue(from)
		}
	}
}

func replaceAll(all []string, old, next string) {
	for i := range all {
		if all[i] == old {
			all[i] = next
		}
	}
}

func (m *revocationModel) restore() {
	if len(m.snapshots) > 0 {
		m.snapshots[m.rand.IntN(len(m.snapshots))]()
	}
}

// join gives a login an entity: another login's if it can take one more alias, or else a new one.
func (m *revocationModel) join(n int) {
	if m.entities[n] != "" {
		return
	}
	entity := m.entities[m.rand.IntN(m.logins)]
	if entity == "" || n < 2 && m.entities[1-n] == entity {
		entity = fmt.Sprint("person", m.steps)
		m.admin("identity/entity/name/"+entity, "{}")
	}
	alias := strings.Replace(modelLogins[n].name, "deploy", "id-deploy", 1)
	m.admin("identity/entity-alias", `{"canonical_id": %q, "mount_accessor": %q, "name": %q}`, entity, m.paths[n], alias)
	m.entities[n] = entity
}

func (m *revocationModel) issue(from *modelCredential) {
	caller := *from.token
	switch choice := m.rand.IntN(7); {
	case choice == 0:
		link := m.share(caller)
		m.add("link", from, link.Accessor, func() bool { return m.linkOpens(link) })
	case choice == 1:
		id := m.must(caller, write, "acct/creds/pg", fmt.Sprintf(`{"name": "user%d"}`, m.steps)).LeaseID
		m.add("lease", from, id, func() bool { return m.leaseActive(id) })
	case choice == 2:
		id, accessor := m.secretID(caller, m.paths[2])
		secret := m.add("secret id", from, accessor, func() bool { return m.serviceLogin(m.paths[2], id) != nil })
		m.addToken("login", secret, m.serviceLogin(m.paths[2], id)).source = secret
	case !strings.HasSuffix(from.what, "(batch)"):
		route := []string{"create", "create-orphan", "create-orphan", "create/services"}[choice-3]
		kind := []string{"batch", "service", "service"}[m.rand.IntN(3)]
		c := m.addToken(route, from, m.must(caller, write, "auth/token/"+route, `{"type": "`+kind+`"}`).Auth)
		if route == "create/services" && kind == "service" {
			c.source = c
		}
	}
}

// spelling picks a name for a login, and returns the logins that it covers.
func (m *revocationModel) spelling(n int) (text string, covers func(int) bool) {
	l, path := modelLogins[n], m.paths[n]
	if l.role != "" && m.rand.IntN(4) == 0 {
		return []string{"", path + "/", "auth/" + path + "/role/"}[m.rand.IntN(3)] + l.role, func(other int) bool { return other == n }
	}
	self := responseOf[struct {
		ID          string `json:"entity_id"`
		DisplayName string `json:"display_name"`
	}](m.T, m.must(*m.all[n].token, engine.VerbRead, "auth/token/lookup-self", ""))
	all := []string{l.name, strings.ToUpper(l.name), path + "/" + l.name, "auth/" + path + "/" + l.name, strings.ReplaceAll(path, "/", "-") + "-" + l.name,
		self.ID, "entity_" + self.ID[:8], l.email, m.entities[n]}
	if l.method != "approle" { // whose tokens all have the name of the mount
		all = append(all, self.DisplayName)
	}
	all = slices.DeleteFunc(all, func(text string) bool { return text == "" })
	entities := m.entities
	return all[m.rand.IntN(len(all))], func(other int) bool { return other == n || entities[n] != "" && entities[other] == entities[n] }
}

func (m *revocationModel) suspendAndCheck() {
	text, covers := m.spelling(m.rand.IntN(m.logins))
	services := m.rand.IntN(2) == 0
	working := slices.DeleteFunc(slices.Clone(m.all), func(c *modelCredential) bool { return !c.works() })
	result := m.suspend(text, fmt.Sprintf(`{"service_credentials": %v}`, services))
	if len(result.Identities) == 0 || len(result.Unknown) > 0 || services && len(result.Left) > 0 {
		m.T.Errorf("suspending %s: %+v", text, result)
	}
	var revoked []*modelCredential
	for _, c := range working {
		named := slices.ContainsFunc(result.Left, func(i issued.Item) bool {
			return i.ID != "" && slices.Contains(c.handles, i.ID) || slices.Contains(c.handles, i.Path)
		})
		unlisted := result.Unlisted != "" && strings.HasSuffix(c.what, "(batch)") && c.source != nil && !slices.Contains(working, c.source)
		switch {
		case !covers(c.login):
			if !c.works() {
				m.T.Errorf("suspending %s has revoked %s%s", text, modelLogins[c.login].name, c.what)
			}
		case !named && !unlisted:
			revoked = append(revoked, c)
		}
	}
	check := func(when string, suspended bool) {
		for _, c := range revoked {
			if c.works() {
				m.T.Errorf("%s of %s: %s%s works", when, text, modelLogins[c.login].name, c.what)
			}
		}
		for n := range m.logins {
			if !suspended || !covers(n) {
				continue
			}
			if _, err := m.attemptLogin(n); err == nil {
				m.T.Errorf("%s of %s: %s logs in", when, text, modelLogins[n].name)
			}
		}
	}
	check("after the suspension", true)
	m.restore()
	check("after a restore during the suspension", true)
	for _, name := range responseOf[struct{ Keys []string }](m.T, m.must(m.Root, engine.VerbList, "sys/identity/off", "")).Keys {
		m.must(m.Root, engine.VerbDelete, "sys/identity/off/"+pathname.Escape(name), "")
	}
	check("after the end of the suspension", false)
	for n := range m.logins {
		m.logIn(n)
	}
}
