package conformance_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/incident"
)

var breaches = flag.Int("breaches", 24, "how many sequences TestBreaches runs")

const attackersHost = "collector.attacker.example"

// A breach is a world in which the login staff/ann has leaked. An application reads its settings from one secret of origin/.
type breach struct {
	*sequenceWorld
	settings  string       // that secret's name, which changes
	passwords []string     // that the attacker knows
	leaked    []credential // of the fixture
	events    []string
}

func newBreach(base *world, f featureFixture) *breach {
	base.setUp()
	b := &breach{sequenceWorld: newAdminWorld(base, f), settings: "shop/settings"}
	b.callers["eve"] = b.ann
	b.writeSettings("root", fields{"host": "db.internal", "password": b.newPassword(), "webhook": "https://hooks.example/" + b.newPassword()})
	b.Elapse(time.Minute)
	return b
}

func (b *breach) newPassword() string { return fmt.Sprintf("cAnArY-%d-password", b.Index()) }

// readSettings returns nil if the secret is deleted.
func (b *breach) readSettings(who string) fields {
	response, err := b.perform(step(who + " read origin/data/" + b.settings))
	var secret struct{ Data fields }
	if err == nil {
		b.must(json.NewDecoder(strings.NewReader(response)).Decode(&secret))
	}
	return secret.Data
}

func (b *breach) writeSettings(who string, values fields) {
	b.run(step(who + " write origin/data/" + b.settings + " " + b.json(fields{"data": values})))
}

// change sets one field, unless the secret is deleted.
func (b *breach) change(who, field, value string) {
	if values := b.readSettings("root"); values != nil {
		values[field] = value
		b.writeSettings(who, values)
	}
}

func (b *breach) learnSettings() {
	if values := b.readSettings("eve"); values != nil {
		b.passwords = append(b.passwords, fmt.Sprint(values["password"]), fmt.Sprint(values["webhook"]))
	}
}

var breachEvents = map[string]func(b *breach, choice int){
	"the attacker obtains a credential": func(b *breach, _ int) {
		if c, err := b.try(); err == nil && b.works(c) {
			b.leaked = append(b.leaked, c)
		}
	},
	"the attacker reads a copy of a rotated credential": func(b *breach, _ int) {
		c, err := b.send(b.Root, b.get)
		if err != nil || b.content || b.retire == nil || c.LeaseID != "" || !b.works(c) {
			return
		}
		for _, value := range []string{c.text("password"), c.text("secret_key"), c.text("data", "key")} {
			if value != "" {
				b.run(step("root write origin/data/copy "+b.json(fields{"data": fields{"password": value}})), "eve read origin/data/copy")
				b.leaked = append(b.leaked, c)
			}
		}
	},
	"the attacker reads the settings": func(b *breach, _ int) { b.learnSettings() },
	"the attacker redirects the host": func(b *breach, _ int) {
		b.learnSettings()
		b.change("eve", "host", attackersHost)
	},
	"the attacker deletes the settings": func(b *breach, _ int) { b.attempt(step("eve delete origin/data/" + b.settings)) },
	"the attacker sets up a way in": func(b *breach, choice int) {
		door := backdoors[choice%len(backdoors)]
		b.ways[door.name] = door.role
		b.attempt(door.steps...)
		if choice%2 == 0 {
			b.reads(door.role)
		}
	},
	"a colleague changes the settings": func(b *breach, choice int) { b.change("bob", "pool", strconv.Itoa(choice)) },
	"a colleague renames the settings": func(b *breach, choice int) {
		values, old := b.readSettings("bob"), b.settings
		if values == nil {
			return
		}
		b.settings = fmt.Sprintf([]string{"shop-%d/settings", "shop/name-%d"}[choice%2], b.Index())
		b.writeSettings("bob", values)
		b.run(step("bob delete origin/metadata/" + old))
	},
	"the audit log is archived": func(b *breach, _ int) { b.ArchiveAudit() },
}

// operate does what a step asks of a person, and no more.
func (b *breach) operate(r *coretest.Responder, i *incident.Incident, n int) {
	s := i.Steps[n]
	confirm := step(fmt.Sprintf(`root write %s/steps/%d {"state": "done", "note": "confirmed: checked"}`, i.Path(), n+1))
	switch {
	case s.Kind == incident.Review && s.Target == "sys/audit/status": // the node returns
	case s.Kind == incident.Review && s.Target == "origin/"+b.settings:
		b.change("root", "host", "db.internal")
		b.run(confirm)
	case s.Kind == incident.Review, s.Kind == incident.RevokeLogin:
		b.run(confirm)
	case s.Kind != incident.Replace || i.WaitsFor(n) > 0:
	case s.Target == "origin/"+b.settings:
		b.change("root", "password", b.newPassword())
		b.change("root", "webhook", "https://hooks.example/"+b.newPassword())
		b.attempt(confirm) // the host and the pool are not secret
	case strings.HasPrefix(s.Target, "origin/") || s.Target == "secret/prod":
		mount, name, _ := strings.Cut(s.Target, "/")
		b.run(step(fmt.Sprintf(`root write %s/data/%s {"data": {"password": %q}}`, mount, name, b.newPassword())))
	case b.returns(s.Target) && b.content:
		b.must(b.retire(credential{}))
	default: // the other fields of a rotated secret, or an exported key, which stays listed
		if !b.succeeds(confirm) {
			b.must(r.Runner().Skip(b.ctx, i, n))
		}
	}
}

// finish works on an incident until no step is left.
func (b *breach) finish(withoutNode bool) *incident.Incident {
	r := &coretest.Responder{Usage: b.Usage, Caller: b.Root}
	b.Elapse(time.Second)
	open := r.Open
	if withoutNode {
		open = r.OpenWithoutNode
	}
	id := open(incident.Wish{Identity: "staff/ann"}).ID
	for range 12 {
		r.Run(id)
		i := r.ApproveAll(id)
		if i.Left() == 0 {
			return r.Load(id)
		}
		for n, s := range i.Steps {
			if strings.Contains(s.Stamp.Note, "token of ops/") && !s.Settled() { // that application has lost the access that the suspect gave it
				b.must(r.Runner().Skip(b.ctx, i, n))
			} else if s.NeedsPerson() && !s.Unapproved() {
				b.operate(r, i, n)
			}
		}
		b.settle()
		b.Elapse(time.Second)
	}
	b.T.Fatalf("after %q the incident does not end:\n%s", b.events, stepsOf(r.Load(id)))
	return nil
}

// remaining returns what the attacker can still do.
func (b *breach) remaining(i *incident.Incident) (all []string) {
	settings := b.json(b.readSettings("root"))
	for _, known := range append(b.passwords, attackersHost) {
		if strings.Contains(settings, known) {
			all = append(all, "the application's settings have "+known)
		}
	}
	if settings == "null" {
		all = append(all, "the application's settings are deleted")
	}
	for name, role := range b.ways {
		if name != "no-prod" && b.reads(role) {
			all = append(all, "the way in "+name+" is open")
		}
	}
	if _, err := b.try(); err == nil {
		all = append(all, "the leaked login gets credentials")
	}
	b.ann = b.Root
	for _, c := range b.leaked {
		if !b.grantsNothing && b.works(c) && !b.names(i.StillValid, c) {
			all = append(all, "the counterpart accepts a leaked credential")
		}
	}
	return all
}

// After an incident is done, nothing that its suspect knew or set up obtains a secret, and the counterpart rejects each leaked credential
// that the incident does not list as valid. That holds with renamed secrets, archived audit files, and a node that is down at first.
func TestBreaches(t *testing.T) {
	t.Parallel()
	entries := catalogue.Entries(catalogue.Limits{})
	feature := featureFixtures(t)["environments"]
	for seed := *firstSeed; seed < *firstSeed+*breaches; seed++ {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			t.Parallel()
			dice := rand.New(rand.NewPCG(uint64(seed), 1))
			entry := dice.IntN(len(entries))
			for needsSockets(entries[entry]) || entries[entry].IsLogin() {
				entry = dice.IntN(len(entries))
			}
			fixtures := allFixtures()[entries[entry].Path]
			inWorld(t, true, entry, fixtures[pick(dice, fixtures)], func(base *world) {
				b := newBreach(base, feature)
				for range 3 + dice.IntN(6) {
					b.events = append(b.events, pick(dice, breachEvents))
					breachEvents[b.events[len(b.events)-1]](b, dice.IntN(840))
					b.Elapse(time.Second)
				}
				i := b.finish(dice.IntN(4) == 0)
				if left := slices.Compact(b.remaining(i)); left != nil {
					b.T.Errorf("in %s, after %q: %q\n%s", b.entry.Path, b.events, left, stepsOf(i))
				}
			})
		})
	}
}
