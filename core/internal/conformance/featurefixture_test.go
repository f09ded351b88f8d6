package conformance_test

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// A featureFixture is the file fixture.yaml of a feature of sys/. It creates one thing that is named "item", and refers to the kv
// mount origin/ where it can.
type featureFixture struct {
	// Minutes is the time after which the item expires by itself, if that is within an hour.
	Minutes float64
	Feature string // the name in its manifest
	// Given creates what the item needs, and Setup the item.
	Given, Setup []step
	// Exists succeeds while the item exists, and Remove deletes or revokes it.
	Exists, Remove step
	// Restore is what users expect of a restore: "content", "access", "external" or "access and external", as in
	// manifest.Class. A "token" is like "access", but stays revoked.
	Restore string
	// Credential uses what ann has issued in Setup. It is required if that returns a token.
	Credential step
	// Show are requests of ann that may return a secret. The suite tries all reads itself.
	Show []step
	// Skip has the reason for each scenario that does not apply, and for each secret field or marked value that is exempt.
	Skip map[string]string
}

// A step is "WHO VERB PATH [BODY] [~ PATTERN]". WHO is root, ann, bob, nobody or a token. The verb wrap is a write whose response is
// wrapped. The response must match the pattern, whose group (?P<name>…) sets $name. $URL is that of a counterpart, and
// ${SECRET:LABEL} is a marked value, which an incident must name by that label.
type step string

// featureFixtures returns the fixtures by the name of their feature.
func featureFixtures(t *testing.T) map[string]featureFixture {
	all := map[string]featureFixture{}
	for _, pattern := range []string{"../feature/*/fixture.yaml", "../../sys/feature_*.yaml"} {
		files, _ := filepath.Glob(pattern) // the patterns are valid
		for _, file := range files {
			var f featureFixture
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatalf("%s: %v", file, err)
			}
			if err := yaml.UnmarshalStrict(text, &f); err != nil {
				t.Fatalf("%s: %v", file, err)
			}
			all[f.Feature] = f
		}
	}
	return all
}

// A featureWorld has the users ann and bob, who may do everything, and the secret origin/app. ann is in the group leads.
type featureWorld struct {
	*world
	featureFixture
	callers   map[string]core.Caller
	variables map[string]string
	marks     map[string]string // by label
	issued    bool              // a response has had a token
}

const allowsAll = `path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }`

// forFeatures runs a scenario for each feature of sys/, in a world in which its fixture is not set up yet.
func forFeatures(t *testing.T, scenario string, test func(*featureWorld)) {
	t.Parallel()
	for name, f := range featureFixtures(t) {
		t.Run(name, func(t *testing.T) {
			if reason := f.Skip[scenario]; reason != "" {
				testenv.Optional(t, reason)
			}
			if scenario != "secrets" {
				skipOutsideSample(t)
			}
			t.Parallel()
			inWorld(t, true, 0, nil, func(w *world) { test(newFeatureWorld(w, f)) })
		})
	}
}

func newFeatureWorld(base *world, f featureFixture) *featureWorld {
	w := &featureWorld{world: base, featureFixture: f, marks: map[string]string{},
		callers:   map[string]core.Caller{"root": base.Root, "ann": base.ann, "bob": base.logInStaff("bob"), "nobody": coretest.CallerAt("127.0.0.1")},
		variables: map[string]string{"URL": base.serve(func(http.ResponseWriter, *http.Request) {}), "DIR": base.T.TempDir()}}
	w.PutPolicy("ann", allowsAll)
	w.run(`root write sys/mounts/origin {"type": "kv", "options": {"version": "2"}}`,
		`root write origin/data/app {"data": {"host": "db"}}`,
		`root write identity/group/name/leads {"add_entities": "staff/ann"}`)
	w.run(f.Given...)
	return w
}

func (w *featureWorld) expand(name string) string {
	if label, marked := strings.CutPrefix(name, "SECRET:"); marked {
		w.marks[label] = fmt.Sprintf("cAnArY%.12x", sha256.Sum256([]byte(label)))
		return w.marks[label]
	}
	return w.variables[name]
}

// perform returns the response to a step as text.
func (w *featureWorld) perform(s step) (string, error) {
	w.T.Helper()
	text, pattern, _ := strings.Cut(os.Expand(string(s), w.expand), " ~ ")
	words := append(strings.SplitN(text, " ", 4), "{}")
	verbs := map[string]engine.Verb{"read": read, "list": engine.VerbList, "write": write, "wrap": write, "delete": remove}
	if len(words) < 4 {
		w.T.Fatalf("the fixture lacks a step, or %q is not WHO VERB PATH", s)
	}
	caller, known := w.callers[words[0]]
	if !known {
		caller.Token = redact.New([]byte(words[0]))
	}
	caller.Holding = txn.HeldWrapped
	q := core.Request{Verb: verbs[words[1]], Path: words[2], Raw: []byte(words[3])}
	if words[1] == "wrap" {
		q.WrapTTL = coretest.Day
	}
	w.must(json.Unmarshal(q.Raw, &q.Input.Body))
	reply, err := w.Pipeline.Serve(w.ctx, caller, q)
	if err != nil {
		return "", err
	}
	if reply.Missing {
		return "", errors.New("it is missing")
	}
	response, expected := w.textOf(reply), regexp.MustCompile(pattern)
	match := expected.FindStringSubmatch(response)
	if match == nil {
		return "", fmt.Errorf("the response does not match: %s", response)
	}
	for i, name := range expected.SubexpNames()[1:] {
		w.variables[name] = match[i+1]
	}
	return response, nil
}

func (w *featureWorld) textOf(r *core.Reply) string {
	switch {
	case r.Raw() != nil:
		return string(r.Raw().Body)
	case r.Auth != nil:
		w.issued = true
		return fmt.Sprintf("token=%s", r.Auth.Text)
	case r.Wrap != nil:
		w.issued = w.issued || !r.Waits
		return fmt.Sprintf("token=%s accessor=%s", r.Wrap.Token.Expose(), r.Wrap.Accessor)
	}
	return coretest.DataJSON(w.T, r) + strings.Join(r.Warnings, "\n")
}

// run returns the responses to steps that must succeed.
func (w *featureWorld) run(steps ...step) (responses string) {
	w.T.Helper()
	for _, s := range steps {
		response, err := w.perform(s)
		if err != nil {
			w.T.Fatalf("%s: %v", s, err)
		}
		responses += response
	}
	return responses
}

func (w *featureWorld) succeeds(s step) bool {
	_, err := w.perform(s)
	return err == nil
}

// create sets the fixture up, and returns the response of Exists.
func (w *featureWorld) create() string {
	w.T.Helper()
	w.run(w.Setup...)
	w.work(time.Second)
	return w.run(w.Exists)
}
