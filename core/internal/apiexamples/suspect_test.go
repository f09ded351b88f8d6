package apiexamples_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// The scripts have a valid request for each route of the catalogue. In this file, a suspect sends them instead of root.

var (
	suspectSeeds = flag.Int("seeds", 40, "how many sequences TestSuspectUsesAnyRoute runs")
	firstSeed    = flag.Int("first-seed", 0, "the seed of the first one")
)

const (
	suspectName = "suspects/mallory"
	canaryPath  = "secret/data/canary"
)

// A breach is a node at which a suspect sends the requests of a script.
type breach struct {
	*node
	dice   *rand.Rand
	writes []suspectWrite
	before map[string]string // by path, the response to a read before the suspect's first write
	tokens []string          // that the suspect has obtained
	logins []step            // that have succeeded at an auth method to which the suspect has written
}

type suspectWrite struct{ path, endpoint string }

func newBreach(t *testing.T, seed int) *breach {
	b := &breach{node: newNode(t), dice: rand.New(rand.NewPCG(uint64(seed), 0)), before: map[string]string{}}
	b.RecordToFile()
	b.Write(canaryPath, `{"data": {"password": "never read by the suspect"}}`)
	standard := coretest.Data(t, b.Must(b.Root, engine.VerbRead, "sys/policies/acl/default", ""))["policy"]
	b.PutPolicy("default", fmt.Sprintf("%s\npath %q { capabilities = [\"read\"] }", standard, canaryPath)) // so each token obtains a secret
	b.PutPolicy("suspect", `path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "scan", "sudo"] }`)
	b.Write("sys/auth/suspects", `{"type": "userpass"}`)
	b.Write("auth/suspects/users/mallory", `{"password": "a leaked passphrase", "token_policies": "suspect"}`)
	login := step{method: "POST", path: "auth/suspects/login/mallory", body: `{"password": "a leaked passphrase"}`,
		captures: map[string]string{"SUSPECT": "auth.client_token"}}
	b.perform(login)
	b.tokens, b.logins = []string{b.variables["SUSPECT"]}, []step{login}
	return b
}

// state returns what a read of a path shows.
func (b *breach) state(path string) string {
	if _, route := b.endpoint(step{method: "GET", path: path}); route.Path == "" || route.Writes {
		return "unknown"
	}
	response := b.send(step{method: "GET", path: path}, "")
	return fmt.Sprint(response.Code, " ", string(b.field(response.Body.Bytes(), "data")))
}

// take sends a step as the suspect, unless it has a caller of its own or needs root.
func (b *breach) take(s step) {
	endpoint, route := b.endpoint(s)
	path, _, _ := strings.Cut(b.expand(s.path), "?")
	if _, known := b.before[path]; !known && route.Writes {
		b.before[path] = b.state(path)
	}
	if b.token(s) != "ROOT_TOKEN" || s.options["as"] != "" || s.options["status"] != "" {
		b.noteLogin(s, path, b.perform(s).Body.Bytes())
		return
	}
	own := s
	own.options = map[string]string{"as": "SUSPECT", "wrap": s.options["wrap"]}
	response := b.send(own, b.body(s))
	if response.Code >= http.StatusMultipleChoices {
		if route.Writes || len(s.captures) > 0 {
			b.perform(s)
		}
		return
	}
	b.capture(s, response)
	b.noteToken(response.Body.Bytes())
	if route.Writes {
		b.writes = append(b.writes, suspectWrite{path, endpoint})
	}
}

func (b *breach) noteToken(response []byte) (found bool) {
	if len(response) == 0 || response[0] != '{' {
		return false
	}
	token, err := strconv.Unquote(string(b.field(response, "auth.client_token")))
	if err == nil && token != "" {
		b.tokens = append(b.tokens, token)
	}
	return err == nil && token != ""
}

func (b *breach) noteLogin(s step, path string, response []byte) {
	mount := strings.Join(strings.SplitN(path+"//", "/", 3)[:2], "/")
	if slices.ContainsFunc(b.writes, func(w suspectWrite) bool { return w.path == "sys/"+mount }) && b.noteToken(response) {
		b.logins = append(b.logins, s)
	}
}

func (b *breach) obtainsSecret(token string) bool {
	b.variables["HELD"] = token
	return b.send(step{method: "GET", path: canaryPath, options: map[string]string{"as": "HELD"}}, "").Code == http.StatusOK
}

// respond runs an incident as an operator who approves every step, and leaves each review as it is.
func (b *breach) respond() *incident.Incident {
	r := &coretest.Responder{Usage: b.Usage, Caller: b.Root}
	b.Elapse(time.Second)
	if b.dice.IntN(2) == 0 {
		b.ArchiveAudit()
	}
	open := r.Open
	if b.dice.IntN(4) == 0 {
		open = r.OpenWithoutNode
	}
	id := open(incident.Wish{Identity: suspectName}).ID
	for range 5 {
		r.Run(id)
		r.ApproveAll(id)
		r.ConfirmAll(id, incident.Review, incident.RevokeLogin)
		b.Elapse(time.Minute)
	}
	return r.Load(id)
}

// changedBy has, by the first two segments of a write's path, where it changes something under another name.
var changedBy = map[string]string{
	"identity/role":     "identity/",
	"identity/entity":   "identity/entity/id/",
	"identity/group":    "identity/group/id/",
	"sys/environments":  "secret/",
	"sys/revert-fields": "secret/",
	"secret/delete":     "secret/",
	"secret/destroy":    "secret/",
}

// accountsFor reports whether a step is about the path of a write, or about something that contains it.
func accountsFor(i *incident.Incident, w suspectWrite) bool {
	return slices.ContainsFunc(i.Steps, func(s incident.Step) bool {
		if s.OnSecret() {
			return s.Kind == incident.Rotate && strings.HasSuffix(w.path, strings.TrimPrefix(s.Target, "secret"))
		}
		return s.Changes != nil && slices.ContainsFunc(*s.Changes, func(c incident.Change) bool {
			within := strings.Replace(strings.TrimPrefix(c.Path, "sys/mounts/"), "sys/auth/", "auth/", 1)
			if prefix, indirect := changedBy[strings.Join(strings.SplitN(w.path+"/", "/", 3)[:2], "/")]; indirect && strings.HasPrefix(c.Path, prefix) {
				return true
			}
			return c.Path == w.path || strings.HasPrefix(w.path, within+"/") || strings.Contains(c.What, w.path) ||
				strings.HasPrefix(w.path, "secret/") && strings.HasSuffix(w.path, strings.TrimPrefix(c.Path, "secret"))
		})
	})
}

// isUndone reports whether a read shows the same as before the suspect's writes. Without a route for that, it asks about the parent.
func (b *breach) isUndone(at string) bool {
	for ; at != "."; at = path.Dir(at) {
		if before, written := b.before[at]; written && before != "unknown" {
			return b.state(at) == before
		}
	}
	return false
}

func (b *breach) check(i *incident.Incident, harmless []string) {
	for n, s := range i.Steps {
		needsPerson := strings.Contains(s.Stamp.Note, "the rotator is stopped") || s.Target == "pki/config/issuers" // its earlier issuer is deleted
		if s.State == incident.Failed && !needsPerson {
			b.T.Errorf("step %d has failed: %s: %s", n+1, s.Words(), s.Stamp.Note)
		}
	}
	for _, w := range b.writes {
		gone := strings.HasPrefix(w.endpoint, "POST") && strings.HasPrefix(b.state(w.path), "40")
		if !gone && !b.isUndone(w.path) && !accountsFor(i, w) && !slices.Contains(harmless, w.endpoint) {
			b.T.Errorf("no step accounts for %s at %s: it was %.200s, and is %.200s", w.endpoint, w.path, b.before[w.path], b.state(w.path))
		}
	}
	for _, s := range b.logins {
		b.noteToken(b.send(s, b.body(s)).Body.Bytes())
	}
	for n, token := range b.tokens {
		if b.obtainsSecret(token) {
			b.T.Errorf("token %d of %d still reads a secret", n+1, len(b.tokens))
		}
	}
	if b.T.Failed() {
		i.Sheet().Text(b.T.Output())
	}
}

// After an incident, each write of its suspect is undone, has a step, or is listed as harmless. No token that the suspect has obtained,
// and no login that it has set up, reads a secret.
func TestSuspectUsesAnyRoute(t *testing.T) {
	if testenv.Race && testing.Short() {
		testenv.Optional(t, "the scripts send one request at a time")
	}
	t.Parallel()
	files, _ := filepath.Glob("testdata/*.http")                                                                  // the pattern is valid
	files = slices.DeleteFunc(files, func(file string) bool { return strings.Contains(file, "pki-external-ca") }) // it needs real time
	harmless := readLines(t, "testdata/harmless.txt")
	for seed := *firstSeed; seed < *firstSeed+*suspectSeeds; seed++ {
		file := files[seed%len(files)]
		t.Run(fmt.Sprint(seed, "-", filepath.Base(file)), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				t.Cleanup(func() { time.Sleep(time.Minute) })
				time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)))
				b := newBreach(t, seed)
				lines := readLines(t, file)
				if seed >= len(files) { // the first sequence of each script has all its requests
					lines = lines[:1+b.dice.IntN(len(lines))]
				}
				b.runLines(lines, func(_ *node, s step) { b.take(s) })
				b.check(b.respond(), harmless)
			})
		})
	}
}
