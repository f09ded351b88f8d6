package workspace_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

func copyOf(from, to string, names ...string) environments.Change {
	return environments.Change{Copy: &environments.Copy{From: from, To: to, Names: names}}
}

// actions returns differences as SERVICE/NAME:ACTION.
func actions(all []environments.Difference) string {
	var words []string
	for _, d := range all {
		_, service, _ := strings.Cut(d.Environment, "/")
		words = append(words, strings.TrimPrefix(service+"/"+d.Name+":"+string(d.Action), "/"))
	}
	return strings.Join(words, " ")
}

// withParent returns a world in which production inherits from staging.
func withParent(t *testing.T, variables string) *world {
	t.Parallel()
	w := newWorld(t)
	w.set(strings.Fields(variables)...)
	w.change(w.ann, inherit("production", "shop/staging"))
	return w
}

func TestCopyGoesByWhatApplicationsGet(t *testing.T) {
	const ports = " production/api:PORT=1 production/web:PORT=2"
	whole, named := copyOf("development", "production"), copyOf("development", "production", "HOST")
	for name, c := range map[string]struct {
		variables string
		change    environments.Change
		actions   string
		api, web  string // what they get afterwards
		note      string
	}{
		"a service gets it from shared": {"development/api:HOST=dev development/api:NEW=1 production:HOST=prod" + ports,
			whole, "api/NEW:added", "HOST=prod NEW=1 PORT=1", "HOST=prod PORT=2", "!not copied"},
		"a selected service gets it from shared": {"development/api:HOST=dev production:HOST=prod" + ports,
			copyOf("development/api", "production/api"), "", "HOST=prod PORT=1", "HOST=prod PORT=2", "!not copied"},
		"a service gets it from the parent's shared": {"development/api:HOST=dev staging:HOST=prod" + ports,
			whole, "", "HOST=prod PORT=1", "HOST=prod PORT=2", "!not copied"},
		"a service gets it through a reference": {"development/api:HOST=dev production:H=prod production:HOST={{conclave:H}}" + ports,
			whole, "", "H=prod HOST=prod PORT=1", "H=prod HOST=prod PORT=2", "!not copied"},
		"a new service": {"development/web:NEW=4 development/web:HOST=dev production/api:PORT=1 production:HOST=prod",
			whole, "web/NEW:added", "HOST=prod PORT=1", "HOST=prod NEW=4", "!not copied"},
		"a new service would stop the readers of all folders": {"development/api:PORT=3 development/web:PORT=4 production/api:PORT=1 production/web:A=1",
			whole, "", "PORT=1", "A=1", "PORT is not copied"},
		"all services have a shared one": {"development:HOST=dev production/api:HOST=a production/web:HOST=w",
			whole, "", "HOST=a", "HOST=w", "To replace one, name its variable"},
		"one service lacks a shared one": {"development:HOST=dev production/api:HOST=prod" + ports,
			whole, "HOST:added", "HOST=prod PORT=1", "HOST=dev PORT=2", "!not copied"},
		"a shared one would shadow the parent's service": {"development:HOST=dev staging/api:HOST=prod" + ports,
			whole, "", "HOST=prod PORT=1", "PORT=2", "HOST is not copied"},
		"a shared one would stop the readers of all folders": {"development:HOST=dev production/api:HOST=prod production/web:A=1",
			whole, "", "HOST=prod", "A=1", "HOST is not copied"},
		"a name replaces a shared value": {"development/api:HOST=dev production:HOST=prod" + ports,
			named, "api/HOST:changed", "HOST=dev PORT=1", "HOST=prod PORT=2", "!keeps"},
		"a name replaces an inherited value": {"development:HOST=dev staging/api:HOST=prod" + ports,
			named, "HOST:changed", "HOST=dev PORT=1", "HOST=dev PORT=2", "!keeps"},
		"a name stores the same value": {"development:HOST=same staging:HOST=same" + ports,
			named, "HOST:added", "HOST=same PORT=1", "HOST=same PORT=2", "!keeps"},
		"a name does not reach a service": {"development:HOST=dev production/api:HOST=prod" + ports,
			named, "HOST:added", "HOST=prod PORT=1", "HOST=dev PORT=2", "shop/production/api keeps its own HOST"},
	} {
		t.Run(name, func(t *testing.T) {
			w := withParent(t, c.variables)
			for _, c.change.DryRun = range []bool{true, false} {
				got := w.change(w.ann, c.change)
				equal(t, actions(got.Differences), c.actions)
				coretest.WantText(t, fmt.Sprint(got.Notes), c.note)
			}
			w.want(w.ann, "production/api", c.api)
			w.want(w.ann, "production/web", c.web)
		})
	}
}

// The oracle reads each service of the target and of its heir, before and after a copy.
func TestModelCopyReportsEveryReplacedValue(t *testing.T) {
	t.Parallel()
	services := []string{"api", "web", "shared"}
	for seed := range testenv.Seeds(t, 60) {
		dice := rand.New(rand.NewPCG(uint64(seed), 2))
		w := newWorld(t)
		w.set("production/api:PORT=1", "production/web:PORT=2", "development/"+services[dice.IntN(3)]+":HOST=dev")
		for _, environment := range []string{"production", "staging", "shared"} {
			for _, service := range services {
				if dice.IntN(5) == 0 {
					w.set(fmt.Sprintf("%s/%s:HOST=%[1]s-%[2]s", environment, service))
				}
			}
		}
		w.change(w.ann, inherit("production", "shop/staging"))
		w.change(w.ann, inherit("shared", "shop/production"))
		hosts := func() (all []string) {
			for _, environment := range []string{"production", "shared"} {
				for _, service := range services {
					path := environments.Name{Project: "shop", Environment: environment}.For(service).Path()
					all = append(all, must[environments.Resolved](w, w.ann, read, path, "").Variables["HOST"].Text)
				}
			}
			return all
		}
		for _, names := range [][]string{nil, {"HOST"}} {
			before := hosts()
			reported := actions(w.change(w.ann, copyOf("development", "production", names...)).Differences)
			after, replaced := hosts(), false
			for n := range before {
				replaced = replaced || before[n] != "" && before[n] != after[n]
			}
			if replaced && names == nil || replaced != strings.Contains(reported, "changed") {
				t.Fatalf("seed %d, names %q: %q became %q, and the copy reported %q", seed, names, before, after, reported)
			}
		}
	}
}

func TestCopyWithoutNamesMustReadWhatTheTargetGets(t *testing.T) {
	w := withParent(t, "development/api:HOST=dev development/web:NEW=1 staging:HOST=prod production/web:A=1")
	outsider := w.user("nat", "roles/shop/development/developer,roles/shop/production/developer")
	w.PutPolicy("no", `path "secret/+/shop/staging/variables" { capabilities = ["deny"] }`)
	denied := w.user("dan", "no,roles/shop/developer")
	for _, service := range []string{"", "/api", "/web"} {
		w.rejects(outsider, shop, copyOf("development"+service, "production"+service), "permission denied", "name the variables")
		w.rejects(denied, shop, copyOf("development"+service, "production"+service), "permission denied", "name the variables")
	}
	named := copyOf("development", "production", "HOST")
	named.Options = environments.Options{DryRun: true, Values: true}
	got := w.change(outsider, named)
	equal(t, actions(got.Differences), "api/HOST:added")
	equal(t, got.Differences[0].Before, nil)
	coretest.WantText(t, fmt.Sprint(got.Notes), "may replace a value")

	w.PutPolicy("no", `path "secret/+/shop/production/web/*" { capabilities = ["deny"] }`)
	equal(t, actions(w.change(denied, copyOf("development/api", "production/api")).Differences), "")
}

func TestChangeRequestForACopyShowsWhatItReplaces(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.set("development/api:HOST=dev", "development/api:NEW=dev", "production:HOST=prod")
	lead := w.user("lee", "roles/shop/viewer")
	w.Write("identity/group/name/leads", `{"add_entities": "userpass/lee"}`)
	w.Write("sys/projects/shop/protection/production", `{"approvers": "leads"}`)
	review := func(id string) environments.Request {
		return must[environments.Request](w, lead, read, environments.RequestsPath+id, `{"values": true}`)
	}

	named := w.change(w.ann, copyOf("development", "production", "HOST")).Request
	var shown environments.Request
	coretest.WantText(t, w.audited(func() { shown = review(named) }), "read shop/production/variables ok userpass/lee")
	equal(t, actions(shown.Differences), "api/HOST:changed")
	equal(t, shown.Differences[0].Before.Text, "prod")

	lacking := w.change(w.ann, copyOf("development", "production")).Request
	equal(t, actions(review(lacking).Differences), "api/NEW:added")
	w.Must(w.Root, engine.VerbDelete, "sys/projects/shop/protection/production", "")
	w.set("production:NEW=prod")
	equal(t, review(lacking).Outdated, true)
	w.rejects(w.ann, environments.RequestsPath+lacking+"/apply", "", "NEW in shop/production", "has changed since")
	equal(t, review(named).Outdated, false)
}
