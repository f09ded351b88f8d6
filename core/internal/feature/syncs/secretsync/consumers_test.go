package secretsync_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/aws"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	"github.com/conclave-secrets/conclave/internal/testkit/testiam"
	"github.com/conclave-secrets/conclave/internal/testkit/testprovider"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// These tests check that a rotation breaks no consumer that the cluster knows.

const day = 24 * time.Hour

func (w *world) warnings(c core.Caller, path, body string) string {
	w.T.Helper()
	return strings.Join(w.Must(c, engine.VerbWrite, path, body).Warnings, "\n")
}

func (w *world) storeInConnection(name, secret string) {
	w.Write("sys/connections/"+name, fmt.Sprintf(`{"type": "webhook", "url": "%s/hook", "username": "u", "password": %q}`, w.URL, secret))
}

func TestAKeyIsNotDeletedUnderItsHolders(t *testing.T) {
	eachProvider(t, func(w *world) {
		w.setUpRotator(`, "wait_for_readers": "2h"`)
		w.put("app/copy", "cAnArY-key-1")
		w.Write("secret/data/other/file", `{"data": {"config": "{\"aws\": {\"secret\": \"cAnArY-key-1\"}}"}}`)
		w.storeInConnection("second", "cAnArY-key-1")
		coretest.WantText(w.T, w.warnings(w.Root, rotator, "{}"), "(secret/app/copy, secret/other/file, sys/connections/second)")
		limited := w.CallerWith("limited", `path "secret/+/app/*" { capabilities = ["read", "update"] }`)
		coretest.WantText(w.T, w.warnings(limited, rotator, "{}")+w.text(limited, engine.VerbRead, rotation, ""),
			"(secret/app/copy, 2 that you may not see)", `"holders":["secret/app/copy"],"hidden_holders":2`, "!other/", "!second")

		w.Write(rotate, "{}")
		w.settle(time.Minute, time.Hour, 10*day)
		w.wantKeys("1", "2")
		coretest.WantText(w.T, w.alerts(), "a person to replace the old key in the other places", "!copy", "!second")
		coretest.WantText(w.T, w.read("secret/data/other/file"), "key-1")
		w.WantError(w.Root, engine.VerbDelete, rotator, "", "also stored in other places (secret/app/copy, ")

		w.put("app/copy", "a key of its own")
		w.Must(w.Root, engine.VerbDelete, "secret/metadata/other/file", "")
		w.settle(2 * time.Hour)
		w.wantKeys("1", "2")
		w.storeInConnection("second", "cAnArY-key-2")
		w.settle(5 * time.Minute)
		w.wantKeys("2")
		coretest.WantText(w.T, w.read(rotation), `"step":"idle"`, `"holders":["sys/connections/second"]`)
	})
}

func TestTheConsumersOfAHolderGetTheirTime(t *testing.T) {
	withWorld(t, "webhook", func(t *testing.T, w *world) {
		w.setUpRotator("")
		w.put("app/copy", "cAnArY-key-1")
		platform, web := testprovider.New(t, w.Now), w.newConsumer("web")
		w.ReadSecret(web, "app/copy")
		w.Elapse(time.Minute)
		w.Write(rotate, "{}")
		w.settle(30 * day / 2) // beyond the deadline for readers
		w.put("app/copy", "cAnArY-key-2")
		w.settle(2 * time.Hour)
		coretest.WantText(t, w.read(rotation), "the consumers of another secret")
		w.Write("sys/connections/platform", platform.Connection("webhook"))
		w.Write("sys/syncs/s", `{"source": "secret/app/copy", "connection": "platform"}`)
		w.ReadSecret(web, "app/copy")
		w.Elapse(time.Minute)
		w.settle(50 * time.Minute)
		w.wantKeys("1", "2")
		w.settle(15 * time.Minute)
		w.wantKeys("2")
	})
}

func TestALeakedKeyIsDeletedUnderItsHolders(t *testing.T) {
	t.Parallel()
	for _, demand := range []string{`{"now": true}`, `{"end_grace": true}`} {
		t.Run(demand, func(t *testing.T) {
			withWorld(t, "webhook", func(t *testing.T, w *world) {
				w.setUpRotator("")
				w.put("app/copy", "cAnArY-key-1")
				if strings.Contains(demand, "end_grace") {
					w.Write(rotate, "{}")
					w.respond(http.StatusBadGateway, nil) // the cluster finishes what the request has begun
					w.MustFail(w.Root, engine.VerbWrite, rotate, demand)
					w.respond(0, nil)
					w.settle(time.Minute)
					w.wantKeys("2")
					return
				}
				w.Write(rotate, "{}") // so the holder's key is deleted in the first of several steps
				coretest.WantText(t, w.warnings(w.Root, rotate, demand), "(secret/app/copy): replace it there now")
				w.wantKeys("3")
			})
		})
	}
}

func TestADisabledMountLeavesAKeyToItsHolders(t *testing.T) {
	withWorld(t, "webhook", func(t *testing.T, w *world) {
		w.setUpRotator("")
		w.storeInConnection("second", "cAnArY-key-1")
		w.Write(rotate, "{}")
		reply := w.Must(w.Root, engine.VerbDelete, "sys/mounts/secret", "")
		coretest.WantText(t, fmt.Sprint(reply.Warnings, coretest.DataJSON(t, reply)), "the previous one stays valid too")
		w.settle(2 * time.Hour)
		if got := w.KeyIDs(); len(got) != 2 {
			t.Errorf("the provider has the keys %v", got)
		}
	})
}

// newAWSMount returns a world with the static role aws/static-roles/app.
func newAWSMount(t *testing.T) (*world, *testiam.Server) {
	t.Parallel()
	cluster := coretest.Usage{Harness: coretest.NewWith(t, map[string]engine.Backend{"aws": aws.New()})}
	cluster.RaiseLevel()
	w := worldIn(t, cluster, "webhook")
	account := testiam.New(t, w.Now)
	account.AddUser("app")
	w.Write("sys/mounts/aws", `{"type": "aws"}`)
	w.Write("aws/config/root", account.Config())
	w.Write("aws/static-roles/app", `{"username": "app", "rotation_period": "24h"}`)
	return w, account
}

func TestFailingRotationsOfAMountRaiseAlerts(t *testing.T) {
	w, account := newAWSMount(t)
	account.Fail("ListAccessKeys", -1, testfault.Denied)
	w.MustFail(w.Root, engine.VerbWrite, "aws/config/rotate-root", "")
	w.settle(day)
	coretest.WantText(t, w.alerts(), "The rotation of aws/app fails", "The rotation of aws/config/root fails")
}

func TestTheAWSMountAndAKVSecretShareAKey(t *testing.T) {
	w, account := newAWSMount(t)
	wantKeys := func(user string, n int) {
		t.Helper()
		if got := account.KeyIDs(user); len(got) != n {
			t.Fatalf("%s has the keys %v, want %d", user, got, n)
		}
	}
	static := coretest.Data(t, w.Must(w.Root, engine.VerbRead, "aws/static-creds/app", ""))
	w.put("static", fmt.Sprint(static["secret_key"]))
	w.Write("secret/data/app/api", fmt.Sprintf(`{"data": {"access_key": %q, "secret_key": %q}}`, static["access_key"], static["secret_key"]))
	w.Write("secret/data/root", fmt.Sprintf(`{"data": {"access_key": %q, "secret_key": %q}}`, account.Admin.ID, account.Admin.Secret))
	account.AddUser("manager")
	manager := account.AddKey("manager")
	w.Write("sys/connections/aws", strings.NewReplacer(account.Admin.ID, manager.ID, account.Admin.Secret, manager.Secret).Replace(account.Connection()))
	for name, want := range map[string]string{"app/api": "(aws/static-creds/app, secret/static)", "root": "(aws/config/root)"} {
		coretest.WantText(t, w.warnings(w.Root, "secret/rotators/"+name, `{"connection": "aws", "rotation_period": "720h"}`), want)
		w.Must(w.Root, engine.VerbDelete, "secret/rotators/"+name, "")
	}

	w.WantError(w.Root, engine.VerbDelete, "aws/static-roles/app", "", "(secret/app/api, secret/static)")
	w.settle(day, time.Minute, 2*time.Hour)
	wantKeys("app", 2)
	coretest.WantText(t, w.read("aws/rotation/app"), `"holders":["secret/app/api","secret/static"]`, `"needs_person":true`)

	coretest.WantText(t, w.warnings(w.Root, "aws/config/rotate-root", ""), "a person to replace the old key")
	w.settle(time.Hour)
	wantKeys(testiam.AdminUser, 2)
	coretest.WantText(t, w.read("aws/config/root-rotation")+w.alerts(), `"holders":["secret/root"]`, "conclave api read aws/config/root-rotation")
	w.Write("aws/config/rotate-root", `{"now": true}`)
	wantKeys(testiam.AdminUser, 1)
}

func TestTheFirstRotationWaitsForEarlierReaders(t *testing.T) {
	w := newWorld(t, "webhook")
	w.store(w.NewKey())
	web, gone := w.newConsumer("web"), w.NewApp("gone", coretest.ReadAppPolicy)
	w.key(web)
	w.key(gone)
	w.Write("auth/token/revoke", fmt.Sprintf(`{"token": %q}`, gone.Token.Expose()))
	w.Elapse(time.Minute)
	coretest.WantText(t, w.warnings(w.Root, rotator, `{"connection": "to", "rotation_period": "720h"}`), "fetched the new credential: token/web.")
	w.Write(rotate, "{}")
	w.settle(time.Hour, 2*time.Hour)
	w.wantKeys("1", "2")
	coretest.WantText(t, w.read(rotation)+w.alerts(), `"late_readers":["token/web"]`, "previous credential (token/web)")
	w.key(web)
	w.settle()
	w.wantKeys("2")
}

func TestAWriteCannotDropTheKeyOrBringBackADeletedOne(t *testing.T) {
	withWorld(t, "webhook", func(t *testing.T, w *world) {
		w.setUpRotator("")
		w.Write(rotate, "{}")
		w.store(testprovider.Key{Secret: "cAnArY-key-1"}) // it is still valid
		w.store(testprovider.Key{Secret: "cAnArY-key-2"})
		w.settle(2 * time.Hour)
		w.wantKeys("2")
		const data = "secret/data/app/api"
		w.WantError(w.Root, engine.VerbWrite, data, `{"data": {"key": "cAnArY-key-1"}}`, "has revoked the key of version 1")
		w.WantError(w.Root, engine.VerbWrite, data, `{"data": {"key": "cAnArY-key-2"}, "later": [{"key": "cAnArY-key-1"}]}`, "has revoked")
		w.WantError(w.Root, engine.VerbPatch, data, `{"data": {"key": "cAnArY-key-1"}}`, "has revoked")
		w.WantError(w.Root, engine.VerbWrite, data, `{"data": {"note": "only"}}`, "lacks its field key")
		w.WantError(w.Root, engine.VerbPatch, data, `{"data": {"key": null}}`, "lacks its field key")
		w.Must(w.Root, engine.VerbPatch, data, `{"data": {"note": "changed"}}`)
		w.settle()
		coretest.WantText(t, w.read(rotation)+w.alerts(), `"failure":""`, "!rotation of")
		w.Must(w.Root, engine.VerbDelete, rotator, "")
		w.Write(data, `{"data": {"key": "cAnArY-key-1"}}`)
	})
}

func TestAWriteCannotBringBackARevokedPassword(t *testing.T) {
	t.Parallel()
	o, _, settings := coretest.NewVendor(t)
	o.RaiseLevel()
	o.Must(o.Root, engine.VerbWrite, rotator, settings)
	first := coretest.DataJSON(t, o.Must(o.Root, engine.VerbRead, "secret/data/app/api", ""))
	o.Must(o.Root, engine.VerbWrite, rotate, `{"now": true}`)
	_, err := o.Send(o.Root, engine.VerbWrite, "secret/data/app/api", first)
	coretest.WantText(t, fmt.Sprint(err), "has revoked")
}

func TestASecretWithoutAValidKeyIsReported(t *testing.T) {
	t.Parallel()
	const data = "secret/data/app/api"
	for name, change := range map[string]func(w *world){
		"the provider rejects": func(w *world) { w.store(testprovider.Key{Secret: "mistyped"}) },
		"the test of the one": func(w *world) {
			w.respond(http.StatusBadGateway, nil)
			w.store(testprovider.Key{Secret: "untested"})
		},
		"it is deleted, softly":            func(w *world) { w.Must(w.Root, engine.VerbDelete, data, "") },
		"it is deleted, with its metadata": func(w *world) { w.Must(w.Root, engine.VerbDelete, "secret/metadata/app/api", "") },
		"it is deleted, and destroyed":     func(w *world) { w.Write("secret/destroy/app/api", `{"versions": [1]}`) },
		"it is deleted, by its TTL": func(w *world) {
			w.Write("secret/metadata/app/api", `{"delete_version_after": "1h"}`)
			w.store(testprovider.Key{Secret: "cAnArY-key-1"})
			w.Advance(time.Hour)
		},
	} {
		t.Run(name, func(t *testing.T) {
			want, _, _ := strings.Cut(name, ",")
			withWorld(t, "webhook", func(t *testing.T, w *world) {
				w.setUpRotator("")
				change(w)
				w.settle()
				coretest.WantText(t, w.read(rotation), "the secret has no valid key", want)
				coretest.WantText(t, w.alerts(), "The rotation of secret/app/api fails: the secret has no valid key")
				w.store(testprovider.Key{Secret: "cAnArY-key-1"})
				w.settle()
				coretest.WantText(t, w.read(rotation), `"failure":""`)
			})
		})
	}
}

func TestAWrittenKeyIsTestedAgain(t *testing.T) {
	withWorld(t, "aws", func(t *testing.T, w *world) {
		w.setUpRotator("")
		w.Change(func() { w.Lag = 10 * time.Second })
		w.store(w.NewKey())
		w.settle()
		coretest.WantText(t, w.read(rotation), "the provider rejects")
		w.settle(15 * time.Second)
		coretest.WantText(t, w.read(rotation), `"failure":""`)
	})
}

func TestANewAccessKeyIsPublishedAfterItHasPropagated(t *testing.T) {
	withWorld(t, "aws", func(t *testing.T, w *world) {
		w.setUpRotator("")
		coretest.WantText(t, w.warnings(w.Root, rotate, "{}"), "waits for the new key to reach all of the provider's services")
		w.settle(29 * time.Second)
		coretest.WantText(t, w.key(w.Root), "key-1")
		w.settle(time.Second)
		coretest.WantText(t, w.key(w.Root), "key-2")

		w.Write(rotate, `{"now": true}`) // a leaked key does not stay valid for that time
		w.wantKeys("3")
		w.WantError(w.Root, engine.VerbWrite, rotator, `{"propagation_delay": "2h"}`, "from 0 to an hour")
		w.WantError(w.Root, engine.VerbWrite, rotator, `{"in_place": true}`, "no other provider")
		w.Write(rotator, `{"propagation_delay": 0}`)
		w.Write(rotate, "{}")
		if key := w.key(w.Root); key != "cAnArY-key-4" || w.Accepts(key) {
			t.Errorf("without a delay, the secret must have a key that S3 rejects, and has %s", key)
		}
	})
}

func TestAFailingRotationRaisesAnAlert(t *testing.T) {
	t.Parallel()
	for name, matches := range map[string]func(*http.Request) bool{"prepare": nil, "create": creates} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, "aws", func(t *testing.T, w *world) {
				w.setUpRotator("")
				w.respond(http.StatusForbidden, matches)
				w.settle(720*time.Hour, time.Minute, time.Minute, time.Minute)
				coretest.WantText(t, w.alerts(), "The rotation of secret/app/api fails", "conclave rotation status --mount secret app/api", `"count":1,`)
			})
		})
	}
}

func TestAFailingRotationOfADatabaseRaisesAnAlert(t *testing.T) {
	t.Parallel()
	o, database := coretest.NewWebhookStaticRole(t, "")
	o.RaiseLevel()
	w := worldIn(t, coretest.Usage{Harness: o}, "webhook")
	database.Mu.Lock()
	database.Users["root"] = "changed"
	database.Mu.Unlock()
	w.settle(day)
	coretest.WantText(t, w.alerts(), "The rotation of db/two fails")
}

func (w *world) expiry() string {
	return fmt.Sprintf("%+v", coretest.Insight[insight.Expiries](w.Usage, "expiry", "").Credentials.Rows)
}

func TestATokenIsRotatedBeforeItExpires(t *testing.T) {
	w := newWorld(t, "gitlab")
	w.store(w.NewKey())
	expires := w.Now().UTC().Truncate(day).Add(10 * day)
	w.Change(func() { w.Keys[0].Expires = expires })
	coretest.WantText(t, w.warnings(w.Root, rotator, `{"connection": "to", "account": "project:acme/shop", "rotation_period": "720h",
		"rotation_schedule": "0 3 1 * *", "rotation_window": "1h"}`), "new bot user", "--in-place", "expires at "+expires.Format(time.RFC3339))
	coretest.WantText(t, w.read(rotation), `"expires":"`+expires.Format(time.RFC3339))
	coretest.WantText(t, w.expiry(), "secret/app/api", "Expires:"+expires.String(), "Renewer:cluster", "State:valid")
	web := w.newConsumer("web")
	for range 4 * 25 {
		w.settle(6 * time.Hour)
		if !w.Accepts(w.key(web)) || !w.Now().Before(expires) && w.key(web) == "cAnArY-key-1" {
			t.Fatalf("at %v the secret has no valid token: %s", w.Now(), w.read(rotation))
		}
	}
	coretest.WantText(t, w.read(rotation)+w.read("secret/data/app/api"), `"rotations":5`, `!\u0001`)
	if w.Pushes(w.key(web)) {
		t.Error("a new bot user may push to the protected branch")
	}
	w.settle(2 * time.Hour) // the last grace period
	w.respond(http.StatusBadGateway, nil)
	w.settle(5 * day)
	coretest.WantText(t, w.expiry(), "State:"+string(insight.RenewalFailing))
}

func TestGitLabRotatesInPlace(t *testing.T) {
	withWorld(t, "gitlab", func(t *testing.T, w *world) {
		w.setUpRotator(`, "in_place": true`)
		wantToken := func(id string) {
			t.Helper()
			w.wantKeys(id)
			if w.key(w.Root) != "cAnArY-key-"+id || !w.Pushes(w.key(w.Root)) {
				t.Fatalf("the secret has %s, want the token %s of the first user", w.key(w.Root), id)
			}
		}
		w.Write(rotate, "{}")
		wantToken("2")

		lose := func(out http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
			if creates(r) {
				serve(httptest.NewRecorder(), r)
				panic(http.ErrAbortHandler)
			}
			serve(out, r)
		}
		w.Intercept.Store(&lose)
		w.MustFail(w.Root, engine.VerbWrite, rotate, "{}")
		w.respond(0, nil)
		w.settle(31 * time.Second)
		wantToken("4")

		w.put("app/copy", "cAnArY-key-4")
		w.Write(rotate, "{}")
		w.settle(day)
		wantToken("4")
		w.put("app/copy", "a key of its own")
		w.settle(5 * time.Minute)
		wantToken("5")

		// A token that somebody else has rotated and uses is theirs.
		w.Intercept.Store(&lose)
		w.MustFail(w.Root, engine.VerbWrite, rotate, "{}")
		w.respond(0, nil)
		w.Accepts("cAnArY-key-6")
		w.settle(31 * time.Second)
		w.wantKeys("6")
		coretest.WantText(t, w.read(rotation), "somebody else has rotated or revoked it")
	})
}

// atEachCommit runs a scenario several times, with a leader that dies in a wake-up, before or after its commit takes effect. One run
// kills it at each of the first commits, which create the key. A last run kills it at all later ones, and lets each second attempt succeed.
func atEachCommit(t *testing.T, kind string, first int, scenario func(w *world, wake func())) {
	t.Parallel()
	for n := range 2 * (first + 1) {
		at, committed := n/2, n%2 == 1
		t.Run(fmt.Sprint(at, " committed=", committed), func(t *testing.T) {
			withWorld(t, kind, func(t *testing.T, w *world) {
				commits := 0
				kill := func(b *fsm.Batch) (err error) {
					since := commits - at
					commits++
					if since < 0 || since > 0 && (at < first || !committed && since%2 == 1) {
						return nil
					} else if committed {
						_, err = w.State().Propose(t.Context(), b)
					}
					return fmt.Errorf("%w: %v", fsm.ErrUnknown, err)
				}
				scenario(w, func() {
					w.Ledger.Reject = kill
					w.wake()
					w.Ledger.Reject = nil
				})
				if commits <= at {
					t.Errorf("the leader was not killed in %d commits", commits)
				}
			})
		})
	}
}

func TestARotationInPlaceOutlastsItsLeader(t *testing.T) {
	atEachCommit(t, "gitlab", 3, func(w *world, wake func()) {
		w.setUpRotator(`, "in_place": true`)
		w.Advance(720 * time.Hour)
		for range 4 {
			wake()
			w.Advance(31 * time.Second)
		}
		key := w.key(w.Root)
		w.wantKeys(strings.TrimPrefix(key, "cAnArY-key-"))
		if key == "cAnArY-key-1" || !w.Pushes(key) {
			w.T.Errorf("the secret has %s: %s", key, w.read(rotation))
		}
	})
}

// An application calls the provider with the key that it has last read from a secret.
type application struct {
	caller core.Caller
	secret string
	every  time.Duration // how often it reads
	key    string
}

func (a *application) fetch(w *world) {
	a.key = fmt.Sprint(coretest.Data(w.T, w.Must(a.caller, engine.VerbRead, "secret/data/"+a.secret, ""))["data"].(map[string]any)["key"])
}

// Twenty applications were running before the rotator was set up, and one more reads a second secret with the same key. The fastest
// reads at each step, and the slowest long after the grace period. AWS needs 15 seconds to propagate a key. No call fails.
func TestARotationBreaksNoConsumer(t *testing.T) {
	const step, holderUpdated, end = 5 * time.Second, 4 * time.Minute, 7 * time.Minute
	const reportDelay = 15 * time.Minute // of AWS, after which the old key counts as quiet
	atEachCommit(t, "aws", 5, func(w *world, wake func()) {
		w.store(w.NewKey())
		w.put("app/copy", "cAnArY-key-1")
		all := []*application{{caller: w.newConsumer("copy"), secret: "app/copy", every: 3 * time.Minute}}
		for n := range 20 {
			all = append(all, &application{caller: w.newConsumer(fmt.Sprint("web", n)), secret: "app/api", every: time.Duration(1+4*n) * step})
		}
		for _, a := range all {
			a.fetch(w)
		}
		w.Elapse(time.Minute)
		w.Write(rotator, `{"connection": "to", "fields": "id,key", "rotation_period": "24h", "grace_period": "1m"}`)
		w.Advance(day)
		for at := step; at <= end || at < 2*end+reportDelay && len(w.KeyIDs()) > 1; at += step {
			wake()
			if at == holderUpdated {
				coretest.WantText(w.T, w.alerts(), "a person to replace the old key")
				w.put("app/copy", all[1].key)
			}
			for n, a := range all {
				if at%a.every == 0 {
					a.fetch(w)
				}
				if !w.Accepts(a.key) {
					w.T.Fatalf("after %v, a call of the application %d with %s failed: %s", at, n, a.key, w.read(rotation))
				}
			}
			w.Advance(step)
			if at%time.Minute == 0 {
				w.Elapse(0)
			}
		}
		w.wantKeys(strings.TrimPrefix(all[1].key, "cAnArY-key-"))
		if all[1].key == "cAnArY-key-1" {
			w.T.Error("the key was not rotated")
		}
	})
}

// A node of the previous release would store a key's expiry as a field of the secret, and would not rotate in place.
func TestRotationsAtFeatureLevel8(t *testing.T) {
	t.Parallel()
	cluster := coretest.Usage{Harness: coretest.New(t)}
	if _, err := cluster.Ledger.Propose(t.Context(), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: 8}}}); err != nil {
		t.Fatal(err)
	}
	w := worldIn(t, cluster, "gitlab")
	w.setUpRotator(`, "rotation_period": "8760h"`)
	coretest.WantText(t, w.read(rotation), `"next_rotation":"`+w.Now().AddDate(0, 0, 79).Format("2006-01"), "!expires")
	w.WantError(w.Root, engine.VerbWrite, rotator, `{"in_place": true}`, "feature level 9")
	w.WantError(w.Root, engine.VerbWrite, rotator, `{"propagation_delay": 1}`, "feature level 9")
	w.put("app/copy", "cAnArY-key-1")
	w.Write(rotate, "{}")
	w.Change(func() { w.Lag = time.Minute }) // so the state is stored once more
	w.Advance(time.Minute)
	w.Write(rotate, `{"end_grace": true}`)
	w.wantKeys("2")

	w.RaiseLevel()
	coretest.WantText(t, w.read("sys/controls/security"), `"key-expiry","state":"open"`, rotator)
	w.Write(rotator, "{}")
	coretest.WantText(t, w.read(rotation), `"expires"`)
	coretest.WantText(t, w.read("sys/controls/security"), `"key-expiry","state":"ok"`)
}

func TestARollbackCannotKeepALeakedKeyValid(t *testing.T) {
	t.Parallel()
	for demand, left := range map[string]string{`{"now": true}`: "3", `{"end_grace": true}`: "2"} {
		t.Run(demand, func(t *testing.T) {
			withWorld(t, "webhook", func(t *testing.T, w *world) {
				w.setUpRotator("")
				w.Write(rotate, "{}")
				const advice = "'conclave kv rollback --version 2'"
				coretest.WantText(t, w.warnings(w.Root, "secret/data/app/api", `{"data": {"key": "cAnArY-key-1", "note": "new"}}`), "has the previous key", advice)
				w.settle(2 * time.Hour)
				w.wantKeys("1", "2")
				coretest.WantText(t, w.read(rotation), advice)
				coretest.WantText(t, w.warnings(w.Root, rotate, demand), "had the previous key again", "!waits")
				w.wantKeys(left)
				coretest.WantText(t, w.read("secret/data/app/api"), "cAnArY-key-"+left, `"note":"new"`)
			})
		})
	}
}

func TestTheFirstRotationWaitsForTheUsageRecords(t *testing.T) {
	w := newWorld(t, "webhook")
	w.store(w.NewKey())
	web := w.newConsumer("web")
	w.key(web)
	w.Advance(time.Second)
	w.Write(rotator, `{"connection": "to", "rotation_period": "720h", "grace_period": "2s", "wait_for_readers": "1h"}`)
	w.Write(rotate, "{}")
	w.settle(3*time.Second, 10*time.Second)
	w.wantKeys("1", "2")
	w.Elapse(time.Minute)
	w.settle(time.Minute)
	w.wantKeys("1", "2")
	coretest.WantText(t, w.read(rotation), "previous credential (token/web)")
	w.key(web)
	w.settle()
	w.wantKeys("2")
}

func TestAProviderReturnsTheCurrentKey(t *testing.T) {
	withWorld(t, "webhook", func(t *testing.T, w *world) {
		w.setUpRotator("")
		for _, response := range []string{`{"id": "1", "fields": {"key": "other"}}`, `{"id": "7", "fields": {"key": "cAnArY-key-1"}}`} {
			repeat := func(out http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
				if creates(r) {
					fmt.Fprint(out, response)
				} else {
					serve(out, r)
				}
			}
			w.Intercept.Store(&repeat)
			w.MustFail(w.Root, engine.VerbWrite, rotate, "{}")
			w.settle(time.Minute)
			w.wantKeys("1")
			coretest.WantText(t, w.read(rotation), "instead of a new key", `"rotations":0`)
		}
	})
}

func TestARepeatedRequestJoinsAQueuedRotation(t *testing.T) {
	withWorld(t, "gitlab", func(t *testing.T, w *world) {
		w.setUpRotator(`, "in_place": true`)
		w.put("app/copy", "cAnArY-key-1")
		w.Write(rotate, "{}")
		w.put("app/copy", "a key of its own")
		w.Write(rotate, "{}")
		w.settle(time.Minute, time.Hour)
		w.wantKeys("2")
	})
}

func TestAnIncidentAfterARollback(t *testing.T) {
	t.Parallel()
	for _, now := range []bool{false, true} {
		for _, lag := range []time.Duration{0, 10 * time.Second} {
			t.Run(fmt.Sprint("now=", now, " lag=", lag), func(t *testing.T) {
				withWorld(t, "aws", func(t *testing.T, w *world) {
					w.setUpRotator(`, "propagation_delay": 0`)
					w.Write(rotate, "{}")
					back, err := core.Send[*conclavev1.RollbackSecretResponse](t.Context(), w.Pipeline, w.Root,
						&conclavev1.RollbackSecretRequest{Mount: "secret", Path: "app/api", Version: 1})
					coretest.WantText(t, fmt.Sprint(back.GetWarnings(), err), "has the previous key")
					w.Change(func() { w.Lag = lag })
					r := &coretest.Responder{Usage: w.Usage, Caller: w.Root}
					id := r.Open(incident.Wish{Secret: "secret/app/api", Now: now}).ID
					for range 5 {
						r.Run(id)
						r.Run(id)
						if now && len(w.KeyIDs()) > 1 && slices.ContainsFunc(r.Load(id).Steps, func(s incident.Step) bool {
							return s.Kind == incident.RotateNow && s.State == incident.Done
						}) {
							t.Fatalf("the step is done, and the keys %v exist", w.KeyIDs())
						}
						w.settle(time.Minute, time.Minute)
						w.Elapse(time.Second)
					}
					r.ConfirmNotSecret(id, "note")
					if i := r.Run(id); i.Left() > 0 {
						t.Errorf("%+v", i.Steps)
					}
					w.wantKeys("3")
				})
			})
		}
	}
}
