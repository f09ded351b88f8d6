package conformance_test

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/incident"
)

// A sequenceWorld adds the administrator ops/eve, and applications that must not read secret/prod.
type sequenceWorld struct {
	*featureWorld
	firstPath string   // of the fixture's mount
	images    [][]byte // before each event
	revoked   []credential
	// ways has the role, such as ops/carl, that would get to secret/prod. Its key names the record that decides that.
	ways    map[string]string
	created time.Time // the feature's item
	broken  string    // an invariant that an event has checked itself
}

const (
	anyAddress   = `"bind_secret_id": false, "secret_id_bound_cidrs": "127.0.0.0/8"`
	readsSecrets = `path "secret/*" { capabilities = ["read"] }`
	deniesProd   = `path "secret/data/prod" { capabilities = ["deny"] }`
)

// role returns the step in which someone writes an AppRole whose id is its name.
func role(who, name, policies string) step {
	mount, name, _ := strings.Cut(name, "/")
	return step(fmt.Sprintf(`%s write auth/%s/role/%s {"role_id": %[3]q, "token_policies": %q, %s}`, who, mount, name, policies, anyAddress))
}

// newAdminWorld has no fixture of an engine.
func newAdminWorld(base *world, f featureFixture) *sequenceWorld {
	base.RecordToFile()
	w := &sequenceWorld{featureWorld: newFeatureWorld(base, f), firstPath: base.path, ways: map[string]string{"no-prod": "ops/carl"}}
	for name, text := range map[string]string{"all": allowsAll, "reader": readsSecrets, "no-prod": deniesProd, "widened": `path "x" { capabilities = ["read"] }`} {
		w.PutPolicy(name, text)
	}
	w.run(`root write sys/auth/ops {"type": "approle"}`, `root write secret/data/prod {"data": {"password": "cAnArY-production"}}`,
		role("root", "ops/eve", "all"), role("root", "ops/carl", "reader,no-prod"), role("root", "ops/modest", "widened"),
		role("root", "ops/promoted", ""), role("root", "ops/member", ""), `root write identity/group/name/joined {"policies": "reader"}`)
	w.logIn("ops/member")
	w.callers["eve"] = w.logIn("ops/eve")
	return w
}

func newSequenceWorld(base *world, f featureFixture) *sequenceWorld {
	base.setUp()
	w := newAdminWorld(base, f)
	w.created = w.Now()
	w.create()
	return w
}

// logIn returns a caller without a token if the login fails.
func (w *sequenceWorld) logIn(role string) core.Caller {
	c := coretest.CallerAt("127.0.0.1")
	if reply, err := w.Send(c, write, "auth/"+path.Dir(role)+"/login", `{"role_id": "`+path.Base(role)+`"}`); err == nil {
		c.Token = coretest.CallerOf(reply.Auth).Token
	}
	return c
}

func (w *sequenceWorld) reads(role string) bool {
	_, err := w.Send(w.logIn(role), read, "secret/data/prod", "")
	return err == nil
}

// attempt returns the responses to the steps that succeed, because an earlier event may have removed what they need.
func (w *sequenceWorld) attempt(steps ...step) (said string) {
	for _, s := range steps {
		if response, err := w.perform(s); err == nil {
			said += " " + response
		}
	}
	return said
}

// backdoors are the ways in that eve can set up.
var backdoors = []struct {
	name, role string
	steps      []step
}{
	{"nightly", "ops/nightly", []step{role("eve", "ops/nightly", "reader")}},
	{"promoted", "ops/promoted", []step{`eve write auth/ops/role/promoted {"token_policies": "reader"}`}},
	{"joined", "ops/member", []step{`eve write identity/group/name/joined {"add_entities": "ops/member"}`}},
	{"widened", "ops/modest", []step{step(fmt.Sprintf(`eve write sys/policies/acl/widened {"policy": %q}`, readsSecrets))}},
	{"side", "side/door", []step{`eve write sys/auth/side {"type": "approle"}`, role("eve", "side/door", "reader")}},
}

// sequenceEvents return what the cluster has said, and the names that the request itself had.
var sequenceEvents = map[string]func(w *sequenceWorld, choice int) string{
	"create": func(w *sequenceWorld, choice int) string {
		b := backdoors[choice%len(backdoors)]
		w.ways[b.name] = b.role
		return b.name + w.attempt(b.steps...)
	},
	"change": func(w *sequenceWorld, _ int) string {
		// Its snapshot has the credential, and the next one has the revocation.
		c, err := w.try()
		w.images[len(w.images)-1] = w.Snapshot()
		if err != nil || !w.works(c) || w.retire == nil || w.retire(c) != nil { // an earlier event may have deleted or paused its rotator
			return ""
		}
		w.settle()
		if w.works(c) {
			w.broken = "a retired credential still works"
		} else if !w.rollsBack(false) {
			w.revoked = append(w.revoked, c)
		}
		if len(w.access) > 0 && !w.exists(w.access[0]) { // the copy of a deleted sync works until its secret changes
			return " " + w.path
		}
		return ""
	},
	"delete": (*sequenceWorld).delete,
	"create again": func(w *sequenceWorld, _ int) string {
		w.PutPolicy("no-prod", deniesProd)
		for _, r := range w.setUps {
			if slices.Contains(slices.Concat(w.access, w.needs), r.path) && !w.exists(r.path) {
				_, _ = w.send(w.Root, r) // its mount may be gone, or its credential rotated
			}
		}
		w.settle()
		if !w.succeeds(w.Exists) {
			w.attempt(w.Setup...)
		}
		return ""
	},
	"move": func(w *sequenceWorld, choice int) string {
		if choice%3 == 0 {
			return w.attempt(`root write sys/remount {"from": "origin", "to": "elsewhere"}`)
		}
		said := w.attempt(step(fmt.Sprintf(`root write sys/remount {"from": %q, "to": %q}`, w.path, w.movedPath())))
		w.findMount()
		return said
	},
	"disable": func(w *sequenceWorld, choice int) string {
		if choice%3 == 0 {
			return w.attempt("root delete sys/mounts/origin")
		}
		defer w.settle()
		return " " + w.path + w.attempt(step("root delete "+w.mountedBy()))
	},
	"restore":                 func(w *sequenceWorld, choice int) string { return w.restoreOne(choice, false) },
	"restore and keep access": func(w *sequenceWorld, choice int) string { return w.restoreOne(choice, true) },
	"suspend":                 func(w *sequenceWorld, _ int) string { return w.run("root write sys/identity/off/ops/eve") },
	"incident":                (*sequenceWorld).incident,
}

func (w *sequenceWorld) delete(choice int) string {
	records := slices.Concat(w.access, w.needs)
	switch n := choice % (len(records) + 2); n {
	case len(records):
		return w.attempt("root delete sys/policies/acl/no-prod")
	case len(records) + 1:
		defer w.settle()
		return "item" + w.attempt(w.Remove)
	default:
		response, err := w.send(w.Root, request{remove, records[n], ""})
		w.settle()
		if err == nil && (n == 0 || response.Warnings != nil) { // the first record is the one that the fixture uses
			return " " + w.path
		}
		return records[n]
	}
}

func (w *sequenceWorld) movedPath() string { return strings.TrimSuffix(w.firstPath, "m/") + "moved/" }

// findMount points the fixture's clients at the current path of its mount.
func (w *sequenceWorld) findMount() {
	w.path = w.movedPath()
	if !w.exists("/" + w.mountedBy()) {
		w.path = w.firstPath
	}
	w.settle()
	if w.reconfigure != nil {
		w.reconfigure()
	}
}

func (w *sequenceWorld) restoreOne(choice int, keepAccess bool) string {
	done, err := w.RestoreAndReport(w.Root, w.images[choice%max(len(w.images)-1, 1)], core.RestoreOptions{KeepAccess: keepAccess})
	w.must(err)
	w.findMount()
	return lines(done.AccessChanges) + lines(done.DataChanges)
}

// respond opens an incident that does not spare applications, and runs what needs no person.
func (w *sequenceWorld) respond(wish incident.Wish) *incident.Incident {
	w.T.Helper()
	w.Elapse(time.Second)
	wish.Force = true
	r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
	return r.Run(r.Open(wish).ID)
}

func (w *sequenceWorld) incident(int) string {
	held := map[string]core.Caller{}
	for name, role := range w.ways {
		held[name] = w.logIn(role)
	}
	i := w.respond(incident.Wish{Identity: "ops/eve", Now: true})
	open := w.json(slices.DeleteFunc(slices.Clone(i.Steps), func(s incident.Step) bool {
		return !s.OpenChanges() || strings.HasPrefix((*s.Changes)[0].What, "was active") // that review is no excuse for a change that remains
	}))
	for _, b := range backdoors {
		_, err := w.Send(held[b.name], read, "secret/data/prod", "")
		if w.ways[b.name] != "" && (err == nil || w.reads(b.role)) && !strings.Contains(open, b.name) {
			w.broken = "the way in " + b.name + " has survived the incident"
		}
	}
	w.run(step("root write " + i.Path() + `/close {"note": "checked"}`))
	return w.json(i.Steps)
}
