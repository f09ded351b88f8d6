package workspace_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

var (
	oracleEnvironments = []string{"development", "staging", "production"}
	oracleServices     = []string{"", "/api", "/web"}
	oracleSecrets      = []string{"variables", "db", "api/variables", "web/variables"}
	oracleVariables    = []string{"A", "B", "C", "D", "E", "F"}
	oracleOutside      = []string{"team/mail", "shop/library/keys"} // in no environment
)

// An oracle knows nothing of how variables are resolved. It reads every environment and service as root and as each machine.
type oracle struct {
	*world
	rand     *rand.Rand
	machines map[string]core.Caller
	images   [][]byte    // snapshots
	times    []time.Time // between changes
	browser  *browser
	team     string // where the mount is that only references use
}

// A sight is what the readers of one environment or service get.
type sight struct {
	variables map[string]environments.Value // nil: the read fails
	machines  []string                      // those that can read it
}

func newOracle(t *testing.T, seed uint64) *oracle {
	o := &oracle{world: &world{Harness: coretest.NewWithCatalog(t, catalogue.Builtin(catalogue.Limits{}))},
		rand: rand.New(rand.NewPCG(seed, 73)), machines: map[string]core.Caller{}}
	o.RaiseLevel()
	o.browser = &browser{Harness: o.Harness}
	o.Write("sys/projects/shop", `{"environments": "development,staging,production"}`)
	o.Write("sys/auth/approle", `{"type": "approle"}`)
	for _, secret := range oracleOutside {
		o.Write("secret/data/"+secret, `{"data": {"A": "1", "B": "2"}}`)
	}
	o.team = "team"
	o.Write("sys/mounts/team", `{"type": "kv-v2"}`)
	o.Write("team/data/keys", `{"data": {"A": "1"}}`)
	for _, e := range oracleEnvironments {
		o.change(o.Root, edits(e+":A=1"))
		o.PutPolicy(e, fmt.Sprintf(`path "secret/data/shop/%s/variables" { capabilities = ["read"] }`, e))
		o.addMachine("narrow-"+e, e)
		o.addMachine(e, "roles/shop/"+e+"/viewer")
	}
	o.PutPolicy("team", `path "team/data/*" { capabilities = ["read"] }`)
	o.addMachine("team", "roles/shop/viewer,team")
	return o
}

func (o *oracle) addMachine(name, policies string) {
	o.Write("auth/approle/role/"+name, fmt.Sprintf(`{"token_policies": %q, "role_id": %q}`, policies, name))
	o.logIn(name)
}

func (o *oracle) logIn(name string) {
	secret := must[map[string]any](o.world, o.Root, write, "auth/approle/role/"+name+"/secret-id", "{}")["secret_id"]
	login := o.Must(core.Caller{}, write, "auth/approle/login", fmt.Sprintf(`{"role_id": %q, "secret_id": %q}`, name, secret))
	o.machines["approle/"+name] = coretest.CallerOf(login.Auth)
}

// restartMachines gives each machine whose role exists a new token.
func (o *oracle) restartMachines() {
	clear(o.machines)
	for _, name := range must[struct{ Keys []string }](o.world, o.Root, engine.VerbList, "auth/approle/role", "").Keys {
		o.logIn(name)
	}
}

// changeAccess changes a machine or a policy, which a full restore takes back.
func (o *oracle) changeAccess() {
	e := o.one(oracleEnvironments...)
	if o.rand.IntN(2) == 0 {
		o.addMachine(o.one("late", e), "roles/shop/"+o.one(e+"/viewer", "viewer"))
		return
	}
	o.PutPolicy(e, fmt.Sprintf(`path "secret/%s" { capabilities = ["read", "list"] }`, o.one("*", "data/shop/"+e+"/variables")))
}

func (o *oracle) one(all ...string) string { return all[o.rand.IntN(len(all))] }

func (o *oracle) look() map[string]sight {
	all := map[string]sight{}
	for _, e := range oracleEnvironments {
		for _, service := range oracleServices {
			name := environments.Name{Project: "shop", Environment: e + service}
			resolved, err := call[environments.Resolved](o.world, o.Root, read, name.Path(), "")
			s := sight{variables: resolved.Variables}
			for _, machine := range slices.Sorted(maps.Keys(o.machines)) {
				if err != nil {
					break
				}
				if got, err := call[environments.Resolved](o.world, o.machines[machine], read, name.Path(), ""); err == nil {
					if !maps.Equal(got.Variables, s.variables) {
						o.T.Fatalf("in %s, %s gets %v, and root %v", name, machine, got.Variables, s.variables)
					}
					s.machines = append(s.machines, machine)
				}
			}
			all[name.String()] = s
		}
	}
	return all
}

// observed returns the effects that two looks show. A problem is empty.
func observed(before, after map[string]sight) (all []environments.Effect) {
	for _, name := range slices.Sorted(maps.Keys(before)) {
		was, is := before[name], after[name]
		e := environments.Effect{Environment: name, Resumes: was.variables == nil && is.variables != nil}
		if was.variables != nil && is.variables == nil {
			e.Stops = &environments.Problem{}
		}
		for _, variable := range oracleVariables {
			old, had := was.variables[variable]
			now, has := is.variables[variable]
			switch {
			case is.variables == nil:
			case has && !had:
				e.Added = append(e.Added, variable)
			case had && !has:
				e.Lost = append(e.Lost, variable)
			case old != now:
				e.Changed = append(e.Changed, variable)
			}
		}
		for _, machine := range was.machines {
			if is.variables != nil && !slices.Contains(is.machines, machine) {
				e.LockedOut = append(e.LockedOut, machine)
			}
		}
		if !reflect.DeepEqual(e, environments.Effect{Environment: name}) {
			all = append(all, e)
		}
	}
	return all
}

func (o *oracle) secret() string {
	if o.rand.IntN(6) == 0 {
		return o.one(oracleOutside...)
	}
	return "shop/" + o.one(oracleEnvironments...) + "/" + o.one(oracleSecrets...)
}

func (o *oracle) randomChange() environments.Change {
	e, name := o.one(oracleEnvironments...), o.one(oracleVariables...)
	column := e + o.one("", "/shared", "/api", "/web")
	switch o.rand.IntN(10) {
	case 0, 1:
		return inherit(e, o.one("", "shop/"+o.one(oracleEnvironments...)))
	case 2:
		return edits(column + ":" + name)
	case 3:
		return rename(column, name, o.one(oracleVariables...))
	case 4:
		return environments.Change{Copy: &environments.Copy{From: e, To: o.one(oracleEnvironments...)}}
	}
	other := o.one(oracleVariables...)
	return edits(column + ":" + name + "=" + o.one("1", "2", "{{conclave:"+other+"}}", "{{conclave:"+o.secret()+"#"+other+"}}", "{{conclave:"+o.secret()+"#A}}",
		"{{conclave:/"+o.team+"/data/keys#A}}"))
}

// changeVariables checks that the effects of a change, and of its dry run, are the observed ones.
func (o *oracle) changeVariables(before map[string]sight) map[string]sight {
	change := o.randomChange()
	return o.submit(before, shop, func(dryRun bool) any {
		change.DryRun = dryRun
		return change
	})
}

// rollBack is changeVariables for a rollback.
func (o *oracle) rollBack(before map[string]sight) map[string]sight {
	name := environments.Name{Project: "shop", Environment: o.one(oracleEnvironments...) + o.one(oracleServices...)}
	to := o.times[o.rand.IntN(len(o.times))]
	return o.submit(before, name.Path()+"/rollback", func(dryRun bool) any {
		return environments.Rollback{To: to, Partial: true, DryRun: dryRun}
	})
}

func (o *oracle) submit(before map[string]sight, path string, body func(dryRun bool) any) map[string]sight {
	dry, err := call[environments.Result](o.world, o.Root, write, path, body(true))
	if err != nil {
		return before
	}
	got := must[environments.Result](o.world, o.Root, write, path, body(false)).Effects
	if !reflect.DeepEqual(got, dry.Effects) {
		o.T.Fatalf("the dry run reports %+v, and the change %+v", dry.Effects, got)
	}
	for i := range got {
		if got[i].Stops != nil {
			got[i].Stops = &environments.Problem{}
		}
	}
	after := o.look()
	if want := observed(before, after); !reflect.DeepEqual(got, want) {
		o.T.Fatalf("%s %+v reports\n%+v\nand applications see\n%+v", path, body(false), got, want)
	}
	return after
}

// sendToKV sends a random request to the mount, over HTTP's route or gRPC's, and returns its warnings. It may be rejected.
func (o *oracle) sendToKV() (what string, warnings []string) {
	secret, name := o.secret(), o.one(oracleVariables...)
	version := uint64(1)
	if about, err := call[map[string]any](o.world, o.Root, read, "secret/metadata/"+secret, ""); err == nil {
		version = uint64(about["current_version"].(float64))
	}
	send := func(verb engine.Verb, route, body string) (string, []string) {
		what := fmt.Sprint(verb, " ", route, secret, " ", body)
		reply, err := o.Send(o.Root, verb, "secret/"+route+secret, body)
		if err != nil {
			return what, nil
		}
		return what, reply.Warnings
	}
	versions := fmt.Sprintf(`{"versions": [%d]}`, version)
	ctx := o.T.Context()
	switch o.rand.IntN(12) {
	case 0:
		return send(engine.VerbDelete, "data/", "")
	case 1:
		return send(engine.VerbDelete, "metadata/", "")
	case 2:
		return send(write, o.one("delete/", "destroy/"), versions)
	case 3, 4:
		return send(write, "undelete/", versions)
	case 5:
		return send(engine.VerbPatch, "data/", fmt.Sprintf(`{"data": {%q: %s}}`, name, o.one("null", `"1"`)))
	case 6:
		got, _ := core.Send[*conclavev1.DeleteSecretResponse](ctx, o.Pipeline, o.Root, &conclavev1.DeleteSecretRequest{Path: secret})
		return "Delete " + secret, got.GetWarnings()
	case 7:
		got, _ := core.Send[*conclavev1.DeleteMetadataResponse](ctx, o.Pipeline, o.Root, &conclavev1.DeleteMetadataRequest{Path: secret})
		return "DeleteMetadata " + secret, got.GetWarnings()
	case 8:
		request := &conclavev1.RollbackSecretRequest{Path: secret, Version: 1 + o.rand.Uint64N(max(version, 1))}
		got, _ := core.Send[*conclavev1.RollbackSecretResponse](ctx, o.Pipeline, o.Root, request)
		return fmt.Sprint("Rollback ", request), got.GetWarnings()
	}
	return send(write, "data/", fmt.Sprintf(`{"data": {%q: "2"}}`, name))
}

var (
	saysStops   = regexp.MustCompile(`This stops the readers of (\S+):|(\S+) can then be read only with --service`)
	saysEmptied = regexp.MustCompile(`^(\S+): loses all its secrets`)
	saysLoses   = regexp.MustCompile(`(\S+) loses the variables (.*)\.$`)
	saysLocked  = regexp.MustCompile(`These machines can then no longer read (\S+),.*: (.*)\.$`)
)

// A harm is one stop, lost variable or locked-out machine.
type harm struct{ environment, what string }

func harmsIn(warnings []string) (all []harm) {
	for _, text := range warnings {
		if m := saysStops.FindStringSubmatch(text); m != nil {
			all = append(all, harm{m[1] + m[2], "stops"})
		}
		for _, pattern := range []*regexp.Regexp{saysLoses, saysLocked} {
			if m := pattern.FindStringSubmatch(text); m != nil {
				for what := range strings.SplitSeq(m[2], ", ") {
					all = append(all, harm{m[1], what})
				}
			}
		}
	}
	return all
}

// restoreOne restores an earlier snapshot, and returns what its dry run has said.
func (o *oracle) restoreOne() (what string, warnings []string) {
	i := o.rand.IntN(len(o.images))
	keepAccess := o.rand.IntN(2) == 0
	dry := o.restore(o.Root, o.images[i], core.RestoreOptions{KeepAccess: keepAccess, DryRun: true})
	if said := o.restore(o.Root, o.images[i], core.RestoreOptions{KeepAccess: keepAccess}); !slices.Equal(said, dry) {
		o.T.Fatalf("the dry run reports %q, and the restore %q", dry, said)
	}
	o.restartMachines()
	o.team = "team"
	if _, err := o.Send(o.Root, read, "sys/mounts/team", ""); err != nil {
		o.team = "moved"
	}
	return fmt.Sprint("restore of snapshot ", i, ", keeping access: ", keepAccess), dry
}

func (o *oracle) moveMount() (what string, warnings []string) {
	from := o.team
	o.team = map[string]string{"team": "moved", "moved": "team"}[from]
	return "move of " + from, o.Must(o.Root, write, "sys/remount", fmt.Sprintf(`{"from": %q, "to": %q}`, from, o.team)).Warnings
}

// useWebUI makes a change in the web UI, and returns the warnings of the page that asks for the confirmation.
func (o *oracle) useWebUI() (what string, warnings []string) {
	e := o.one(oracleEnvironments...)
	var page string
	var form url.Values
	switch o.rand.IntN(6) {
	case 0:
		page, form = "/ui/versions/secret/"+o.secret(), url.Values{"delete": {"1"}}
	case 1:
		page = "/ui/project/shop/settings"
		form = url.Values{"environment": {e}, "parent." + e: {o.one("", "shop/"+o.one(oracleEnvironments...))}}
	case 2:
		page = "/ui/project/shop/settings"
		form = url.Values{"environment": {e}, "copy": {"1"}, "source." + e: {o.one(oracleEnvironments...)}}
	default: // the same code as conclave kv rename
		page, form = "/ui/rename/secret/"+o.secret(), url.Values{"to": {o.secret()}}
	}
	return fmt.Sprint("POST ", page, " ", form), o.browser.submit(page, form)
}

// checkWarnings checks that the warnings of a request name the observed harm, and no other. One about an environment also stands for its services.
func (o *oracle) checkWarnings(before map[string]sight, send func() (what string, warnings []string)) map[string]sight {
	what, warnings := send()
	after := o.look()
	said := harmsIn(warnings)
	var seen []harm
	for _, e := range observed(before, after) {
		if e.Stops != nil {
			seen = append(seen, harm{e.Environment, "stops"})
		}
		for _, what := range slices.Concat(e.Lost, e.LockedOut) {
			seen = append(seen, harm{e.Environment, what})
		}
	}
	for _, h := range said {
		if !slices.Contains(seen, h) {
			o.T.Fatalf("%s: the warnings have %v, and applications see only %v:\n%q", what, h, seen, warnings)
		}
	}
	for _, text := range warnings { // this is also said of an environment that could not be read before
		if m := saysEmptied.FindStringSubmatch(text); m != nil {
			if after[m[1]].variables != nil {
				o.T.Fatalf("%s: %s, but it has %v", what, text, after[m[1]].variables)
			}
			said = append(said, harm{m[1], "stops"})
		}
	}
	shortened := strings.Contains(strings.Join(warnings, ""), "more such effects")
	for _, h := range seen {
		whole := harm{strings.Join(strings.Split(h.environment, "/")[:2], "/"), h.what}
		if !shortened && !slices.Contains(said, h) && !slices.Contains(said, whole) {
			o.T.Fatalf("%s: applications see %v, and the warnings are\n%q", what, h, warnings)
		}
	}
	return after
}

// remember adds the present to the states that a rollback or a restore may return to.
func (o *oracle) remember() {
	o.times = append(o.times, o.now())
	o.images = append(o.images, o.Snapshot())
}

func (o *oracle) step(before map[string]sight) map[string]sight {
	switch n := o.rand.IntN(38); {
	case n >= 36:
		o.changeAccess()
		return o.look()
	case n >= 30:
		return o.checkWarnings(before, o.useWebUI)
	case n < 2:
		o.remember()
		return before
	case n < 3:
		return o.checkWarnings(before, o.restoreOne)
	case n < 4:
		return o.checkWarnings(before, o.moveMount)
	case n < 7:
		return o.rollBack(before)
	case n < 15:
		return o.checkWarnings(before, o.sendToKV)
	}
	return o.changeVariables(before)
}

func TestReportedEffectIsTheObservedOne(t *testing.T) {
	t.Parallel()
	for seed := range uint64(cmp.Or(*modelSeeds, testenv.Rounds(t, 60))) {
		seed += *modelFirstSeed
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			o := newOracle(t, seed)
			o.remember()
			sights := o.look()
			for range *modelSteps {
				sights = o.step(sights)
			}
		})
	}
}
