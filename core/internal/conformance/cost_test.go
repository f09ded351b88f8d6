package conformance_test

import (
	"math"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testprovider"
)

// A costedWrite is one kind of write. Each § in it stands for the number of a round. A write may need those before it.
type costedWrite struct {
	name       string
	verb       engine.Verb
	path, body string
	// grows says with what its cost grows, as docs/reference/limits.md does; "": with nothing.
	grows string
}

var costedWrites = []costedWrite{
	{"secret", write, "secret/data/app/s§", `{"data": {"key": "KEY"}}`, ""},
	{"policy", write, "sys/policies/acl/p§", `{"policy": "path \"secret/data/app/s§\" { capabilities = [\"read\"] }"}`, ""},
	{"password policy", write, "sys/policies/password/p§", `{"policy": "length = 20\nrule \"charset\" { charset = \"abcdef\" }"}`, ""},
	{"user", write, "auth/people/users/u§", `{"password": "a long password §"}`, ""},
	{"user's policies", write, "auth/people/users/u§/policies", `{"token_policies": "p§"}`, ""},
	{"AppRole", write, "auth/apps/role/r§", `{"bind_secret_id": true}`, ""},
	{"role id", write, "auth/apps/role/r§/role-id", `{"role_id": "id§"}`, ""},
	{"secret id", write, "auth/apps/role/r§/custom-secret-id", `{"secret_id": "a-long-secret-§"}`, ""},
	{"login", write, "auth/apps/login", `{"role_id": "id§", "secret_id": "a-long-secret-§"}`, ""},
	{"token role", write, "auth/token/roles/r§", `{}`, ""},
	{"token", write, "auth/token/create", `{"policies": "p§"}`, ""},
	{"entity", write, "identity/entity", `{"name": "e§"}`, ""},
	{"change of an entity", write, "identity/entity/name/e§", `{"policies": "p§"}`, ""},
	{"alias", write, "identity/entity-alias", `{"name": "a§", "mount_accessor": "people", "canonical_id": "e§"}`, ""},
	{"group", write, "identity/group/name/g§", `{"policies": "p§"}`, ""},
	{"member by name", write, "identity/group/name/g§", `{"add_entities": "e§"}`, ""},
	{"member by login", write, "identity/group/name/g§", `{"add_entities": "people/u§"}`, ""},
	{"removal of a member", write, "identity/group/name/g§", `{"remove_entities": "people/a§"}`, ""},
	{"external group", write, "identity/group/name/x§", `{"type": "external"}`, ""},
	{"group alias", write, "identity/group-alias", `{"name": "x§", "mount_accessor": "people", "canonical_id": "x§"}`, ""},
	{"nested group", write, "identity/group/name/n§", `{"member_group_ids": "x§"}`, ""},
	{"deletion of a group", remove, "identity/group/name/n§", "", "policies"},
	{"second entity", write, "identity/entity", `{"name": "m§"}`, ""},
	{"merge", write, "identity/entity/merge", `{"from_entity_ids": "m§", "to_entity_id": "e§"}`, ""},
	{"third entity", write, "identity/entity", `{"name": "d§"}`, ""},
	{"deletion of an entity", remove, "identity/entity/name/d§", "", ""},
	{"project", write, "sys/projects/p§", `{"environments": "prod"}`, ""},
	{"role of a user", write, "identity/role/p§/viewer", `{"users": "people/u§"}`, ""},
	{"role of a group", write, "identity/role/p§/viewer", `{"groups": "g§"}`, ""},
	{"connection", write, "sys/connections/c§", "PROVIDER", ""},
	{"sync", write, "sys/syncs/s§", `{"source": "secret/app/s§", "connection": "c§"}`, "mounts"},
	{"rotator", write, "secret/rotators/app/s§", `{"connection": "c§", "rotation_period": "720h"}`, "stored credentials"},
	{"owner", write, "sys/insight/owners/secret/app/s§", `{"owner": "me"}`, "owners and mounts"},
	{"transit key", write, "transit/keys/k§", `{}`, ""},
	{"PKI role", write, "pki/roles/r§", `{"allow_any_name": true}`, ""},
	{"second policy", write, "sys/policies/acl/d§", `{"policy": "path \"a\" { capabilities = [\"read\"] }"}`, ""},
	{"deletion of a policy", remove, "sys/policies/acl/d§", "", ""},
	{"second user", write, "auth/staff/users/d§", `{"policies": "default"}`, ""},
	{"deletion of a user", remove, "auth/staff/users/d§", "", "syncs"},
	{"quota", write, "sys/quotas/rate-limit/q§", `{"rate": 1000, "path": "secret/data/app/s§"}`, ""},
	{"login after a quota", write, "auth/apps/login", `{"role_id": "id§", "secret_id": "a-long-secret-§"}`, "quotas"},
	{"mount", write, "sys/mounts/m§", `{"type": "kv"}`, "mounts"},
}

// A cost is the work of a write. Allocations show what the others miss: listing keys, and decoding one large record.
type cost struct{ reads, bytesWritten, allocations uint64 }

func (c cost) least(d cost) cost {
	return cost{min(c.reads, d.reads), min(c.bytesWritten, d.bytesWritten), min(c.allocations, d.allocations)}
}

// A meter measures writes.
type meter struct {
	*coretest.Harness
	reads, bytesWritten atomic.Uint64
	provider            *testprovider.Service
	rounds              int
}

func newMeter(t *testing.T) *meter {
	m := &meter{Harness: coretest.NewWithCatalog(t, catalogue.Builtin(catalogue.Limits{}))}
	m.RaiseLevel()
	m.provider = testprovider.New(t, m.Now)
	for path, kind := range map[string]string{"auth/people": "userpass", "auth/staff": "ldap", "auth/apps": "approle", "mounts/transit": "transit", "mounts/pki": "pki"} {
		m.Must(m.Root, write, "sys/"+path, `{"type": "`+kind+`"}`)
	}
	m.State().Interrupt(func() error { m.reads.Add(1); return nil })
	m.State().Hold = func(b *fsm.Batch) error { m.bytesWritten.Add(uint64(len(fsm.EncodeBatch(b)))); return nil }
	return m
}

func (m *meter) total() cost {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	return cost{m.reads.Load(), m.bytesWritten.Load(), memory.Mallocs}
}

// among makes each write until there are n records of each kind. It returns the least cost of each in the last rounds, because the
// store also allocates in the background.
func (m *meter) among(n int) []cost {
	const measured = 5
	costs := make([]cost, len(costedWrites))
	for i := range costs {
		costs[i] = cost{math.MaxUint64, math.MaxUint64, math.MaxUint64}
	}
	for ; m.rounds < n && !m.T.Failed(); m.rounds++ {
		numbered := strings.NewReplacer("§", strconv.Itoa(1000+m.rounds), "PROVIDER", m.provider.Connection("webhook"), "KEY", m.provider.NewKey().Secret)
		for i, w := range costedWrites {
			send := func() {
				if _, err := m.Send(m.Root, w.verb, numbered.Replace(w.path), numbered.Replace(w.body)); err != nil {
					m.T.Errorf("%s: %v", w.name, err)
				}
			}
			if m.rounds < n-measured {
				send()
				continue
			}
			before := m.total()
			send()
			m.Must(m.Root, read, "auth/token/lookup-self", "") // the next request fills the caches that a write has outdated
			after := m.total()
			costs[i] = costs[i].least(cost{after.reads - before.reads, after.bytesWritten - before.bytesWritten, after.allocations - before.allocations})
		}
	}
	return costs
}

// The cost of a write does not grow with unrelated records. The test is not parallel, because it counts the allocations of the process.
func TestCostOfWrites(t *testing.T) {
	testenv.Extended(t)
	const few, many = 16, 56
	// Work for each record would add at least many-few to a count. The race detector makes sync.Pool drop items at random, which
	// alone changes the allocations of a write by as much.
	var tolerated uint64 = many - few
	if testenv.Race {
		tolerated *= 5
	}
	m := newMeter(t)
	before := m.among(few)
	for i, after := range m.among(many) {
		w, first := costedWrites[i], before[i]
		t.Logf("%-22s %+v among %d, %+v among %d", w.name, first, few, after, many)
		grows := after.reads > first.reads+4 || after.bytesWritten > first.bytesWritten+(many-few) || after.allocations >= first.allocations+tolerated
		if grows && w.grows == "" {
			t.Errorf("%s: the cost grows from %+v among %d records of each kind to %+v among %d", w.name, first, few, after, many)
		} else if !grows && w.grows != "" {
			t.Errorf("%s: the cost no longer grows with %s: remove the exception, here and in limits.md", w.name, w.grows)
		}
	}
}
