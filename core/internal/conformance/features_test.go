package conformance_test

import (
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/sys"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanifest"
)

// part is sys/ with the manifest of one feature.
type part struct {
	sys.Backend
	manifest manifest.Manifest
}

func (p part) Manifest(map[string]string) manifest.Manifest { return p.manifest }

var systemRoutes = sync.OnceValue(func() []engine.Route {
	all, _ := sys.Backend{}.Routes(nil) // it never fails
	return all
})

func TestEachFeatureHasAManifestAndAFixture(t *testing.T) {
	t.Parallel()
	if err := testmanifest.Check(sys.Backend{}, nil); err != nil {
		t.Error(err)
	}
	fixtures := featureFixtures(t)
	for _, m := range (sys.Backend{}).Manifest(nil).Parts {
		f, has := fixtures[m.Name]
		if !has {
			t.Errorf("%s has no fixture: add fixture.yaml to its folder, with \"feature: %[1]s\"; featurefixture_test.go describes it", m.Name)
			continue
		}
		m = manifest.Of(part{manifest: m}, nil, systemRoutes())
		for _, r := range systemRoutes() {
			for _, p := range r.Parameters() {
				plants := regexp.MustCompile(`"` + p.Name + `": ("[^"]*|[\[{].*)\$\{SECRET:`)
				if p.Secret && m.ClassOf(&r) != 0 && !plants.MatchString(fmt.Sprint(f.Setup)) && f.Skip[p.Name] == "" {
					t.Errorf("%s: %s accepts the secret %s: send ${SECRET:LABEL} there in the fixture's setup, or give a reason under skip", m.Name, r.Path, p.Name)
				}
			}
		}
	}
}

// readEverything returns what ann gets from each read and list of sys/, with all options on, for all names of the fixture.
func (w *featureWorld) readEverything() (responses string) {
	names := slices.AppendSeq([]string{"item", "development", "production"}, maps.Values(w.variables))
	variable := regexp.MustCompile(`\{.*?\}`)
	var try func(verb engine.Verb, path, body string)
	try = func(verb engine.Verb, path, body string) {
		if first := variable.FindString(path); first != "" {
			for _, name := range names {
				try(verb, strings.Replace(path, first, name, 1), body)
			}
			return
		}
		response, err := w.perform(step(fmt.Sprintf("ann %v sys/%s %s", verb, path, body)))
		responses += fmt.Sprint(response, err)
	}
	for _, r := range systemRoutes() {
		options := map[string]bool{}
		for _, p := range r.Parameters() {
			if p.Type.Kind() == reflect.Bool {
				options[p.Name] = true
			}
		}
		if (r.Verb == read || r.Verb == engine.VerbList) && r.Form != engine.Bare { // the others describe the API
			try(r.Verb, r.Path, w.json(options))
		}
	}
	return responses + w.run(w.Show...)
}

// respondToLeak runs an incident for ann, and returns what it tells a person to replace.
func (w *featureWorld) respondToLeak() []issued.Item {
	return w.respondTo(incident.Wish{Identity: "staff/ann", Now: true})
}

func (w *featureWorld) respondTo(leak incident.Wish) []issued.Item {
	w.Elapse(time.Second)
	r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
	id := r.Open(leak).ID
	r.Run(id)
	return r.Load(id).StillValid.Left
}

// A scan knows each marked value. If a response shows one, an incident for its reader names it. No manifest is asked.
func TestFeatureSecrets(t *testing.T) {
	forFeatures(t, "secrets", func(w *featureWorld) {
		w.create()
		if len(w.marks) == 0 {
			w.skip("the feature stores no secret")
		}
		scanner := w.NewScanner("")
		for label, value := range w.marks {
			if w.Skip[label] == "" && scanner.Find(value) == "" {
				w.T.Errorf("scans do not know %s: declare it in the manifest's Credentials, with Values", label)
			}
		}
		shown := w.readEverything()
		named := w.respondToLeak()
		for label, value := range w.marks {
			if strings.Contains(shown, value) && !slices.ContainsFunc(named, func(i issued.Item) bool { return slices.Contains(strings.Split(i.ID, ", "), label) }) {
				w.T.Errorf("ann has read %s, and her incident names only %s: "+
					"call revoke.NoteDisclosure before a response shows it, and label the value with a name that it is given", label, named)
			}
		}
	})
}

func TestFeatureIncident(t *testing.T) {
	forFeatures(t, "incident", func(w *featureWorld) {
		w.create()
		if !w.issued && w.Credential == "" {
			w.skip("the feature's fixture issues no credential")
		}
		w.run(w.Credential)
		if named := w.respondToLeak(); w.succeeds(w.Credential) && !strings.Contains(fmt.Sprint(named), "item") {
			w.T.Errorf("the credential still works, and the incident names %s", named)
		}
	})
}

// restoreOutcome is what a restore does with an item that was removed after the snapshot, and with one that was created after it.
type restoreOutcome struct{ removedReturns, newerStays bool }

func forFeatureRestores(t *testing.T, test func(w *featureWorld, keepAccess bool, want restoreOutcome)) {
	t.Parallel()
	for name, keepAccess := range map[string]bool{"full": false, "keep-access": true} {
		t.Run(name, func(t *testing.T) {
			forFeatures(t, "restore", func(w *featureWorld) {
				want, known := map[string]restoreOutcome{
					"content":             {true, false},
					"access":              {!keepAccess, keepAccess},
					"token":               {false, keepAccess},
					"external":            {false, true},
					"access and external": {!keepAccess, true},
				}[w.featureFixture.Restore]
				if !known {
					w.T.Fatal("the fixture needs a valid value for restore")
				}
				test(w, keepAccess, want)
			})
		})
	}
}

func TestFeatureRestoreOfARemovedItem(t *testing.T) {
	forFeatureRestores(t, func(w *featureWorld, keepAccess bool, want restoreOutcome) {
		w.create()
		image := w.Snapshot()
		w.run(w.Remove)
		w.settle()
		w.restore(image, keepAccess)
		if got := w.succeeds(w.Exists); got != want.removedReturns {
			w.T.Errorf("the removed item returns: %v; check its class in the manifest's Data", got)
		}
	})
}

func TestFeatureRestoreWithANewerItem(t *testing.T) {
	forFeatureRestores(t, func(w *featureWorld, keepAccess bool, want restoreOutcome) {
		image := w.Snapshot()
		w.create()
		said := w.restore(image, keepAccess)
		if got := w.succeeds(w.Exists); got != want.newerStays {
			w.T.Errorf("the newer item stays: %v; check its class in the manifest's Data", got)
		} else if !got && w.Restore != "token" && said == (report{}) {
			w.T.Error("the restore does not report that the item is lost: see feature.CountedSpace")
		}
	})
}

// An item that refers to a mount follows it, or the response names the item.
func TestFeatureMoveAndDisable(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]step{"move": `root write sys/remount {"from": "origin", "to": "moved"}`, "disable": "root delete sys/mounts/origin"} {
		t.Run(name, func(t *testing.T) {
			forFeatures(t, name, func(w *featureWorld) {
				before := w.create()
				said := w.run(change)
				after, err := w.perform(w.Exists)
				broken := err != nil || strings.Contains(before, "origin") && !strings.Contains(after, "moved")
				if broken && !strings.Contains(said, "item") {
					w.T.Errorf("the item is now %s (%v), and the response is %s: declare it in the manifest's Paths", after, err, said)
				}
			})
		})
	}
}

func TestFeatureDeny(t *testing.T) {
	forFeatures(t, "deny", func(w *featureWorld) {
		w.create()
		_, request, _ := strings.Cut(string(w.Exists), " ")
		w.run(step("ann " + request))
		w.PutPolicy("ann", allowsAll+fmt.Sprintf("\npath %q { capabilities = [\"deny\"] }", os.Expand(strings.Fields(request)[1], w.expand)))
		if _, err := w.perform(step("ann " + request)); !coretest.IsDenied(err) {
			w.T.Errorf("got %v, want a denial", err)
		}
	})
}

func TestFeatureOnARestoredCopy(t *testing.T) {
	forFeatures(t, "copy", func(w *featureWorld) {
		w.create()
		w.BecomeCopy()
		w.hook.Actions()
		w.run(w.Exists)
		for _, s := range append([]step{w.Remove}, w.Setup...) {
			w.succeeds(s) // it may be rejected
		}
		if sent := w.hook.Actions(); sent != nil {
			w.T.Errorf("the copy has sent %q", sent)
		}
	})
}

// The leader dies at each commit of a removal. A removal that reports success has happened.
func TestFeatureRemovalUnderFaults(t *testing.T) {
	forFeatures(t, "faults", func(w *featureWorld) {
		w.create()
		for commit := int32(1); ; commit++ {
			var interrupted atomic.Bool
			w.killLeaderAt(commit, false, func(string) { interrupted.Store(true) })
			_, err := w.perform(w.Remove)
			w.rejectBatches(nil)
			w.newLeader()
			w.settle() // a sync shows as being removed until the leader has visited each of its secrets
			if !w.succeeds(w.Exists) {
				return
			} else if err == nil || !interrupted.Load() {
				w.T.Fatalf("with a fault at commit %d, the removal returns %v, and the item exists", commit, err)
			}
		}
	})
}
