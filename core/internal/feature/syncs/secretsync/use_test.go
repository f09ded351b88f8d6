package secretsync_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testprovider"
)

const undo, firstKey = "secret/undo-rotation/app/api", "cAnArY-key-1"

// eachReportingProvider is eachProvider with a webhook that knows the optional actions.
func eachReportingProvider(t *testing.T, test func(w *world)) {
	eachProvider(t, func(w *world) {
		w.Change(func() { w.Extended = true })
		test(w)
	})
}

// rotateAndPublish also lets the propagation delay of AWS pass.
func (w *world) rotateAndPublish() {
	w.Write(rotate, "{}")
	w.settle(time.Minute)
}

// keepUsing uses the first key every five minutes, and fails if the provider rejects it.
func (w *world) keepUsing(d time.Duration) {
	w.T.Helper()
	for end := w.Now().Add(d); w.Now().Before(end); w.settle(5 * time.Minute) {
		if !w.Accepts(firstKey) {
			w.T.Fatalf("the key is rejected while it is in use: %s", w.read(rotation))
		}
	}
}

func (w *world) wantInactive(ids ...string) {
	w.T.Helper()
	if got := w.InactiveIDs(); !slices.Equal(got, ids) {
		w.T.Fatalf("the inactive keys are %v, want %v; the rotation is %s", got, ids, w.read(rotation))
	}
}

func TestRotationWaitsForAnUnknownCopy(t *testing.T) {
	eachReportingProvider(t, func(w *world) {
		w.setUpRotator("")
		w.rotateAndPublish()
		w.keepUsing(90 * time.Minute)
		coretest.WantText(w.T, w.read(rotation), `"previous_use":{"state":"in-use"`, `"late_readers":[]`)
		coretest.WantText(w.T, w.alerts(), "an unknown copy or a leak", `"severity":"high"`)
		w.settle(20 * time.Minute)
		w.wantKeys("1", "2")
		w.settle(30 * time.Minute)
		w.wantKeys("2")
		coretest.WantText(w.T, w.alerts(), "!has revoked")
	})
}

func TestTheDeadlineEndsTheWaitForAThief(t *testing.T) {
	eachReportingProvider(t, func(w *world) {
		w.setUpRotator(`, "wait_for_readers": "1h"`)
		w.rotateAndPublish()
		w.keepUsing(115 * time.Minute)
		w.settle(10 * time.Minute)
		w.wantKeys("2")
		coretest.WantText(w.T, w.alerts(), "has revoked the previous credential while it was in use")
	})
}

func TestARotatorThatDoesNotWaitOnlyAlerts(t *testing.T) {
	eachReportingProvider(t, func(w *world) {
		w.setUpRotator(`, "wait_for_readers": "0s"`)
		w.rotateAndPublish()
		w.keepUsing(55 * time.Minute)
		w.settle(7 * time.Minute)
		w.wantKeys("2")
		coretest.WantText(w.T, w.alerts(), "has revoked the previous credential while it was in use")
	})
}

func TestAFailedQueryIsNotQuiet(t *testing.T) {
	for name, answer := range map[string]http.HandlerFunc{
		"error": func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, testprovider.Admin, http.StatusInternalServerError)
		},
		"empty":  func(http.ResponseWriter, *http.Request) {},
		"null":   func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "null") },
		"object": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") },
		"page":   func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html><body>ok</body></html>") },
	} {
		t.Run(name, func(t *testing.T) {
			eachReportingProvider(t, func(w *world) {
				w.setUpRotator(`, "grace_period": "5m"`)
				w.rotateAndPublish()
				w.settle(time.Minute)
				intercept := func(out http.ResponseWriter, r *http.Request, _ http.HandlerFunc) { answer(out, r) }
				w.Intercept.Store(&intercept)
				w.settle(30 * time.Minute)
				coretest.WantText(w.T, w.read(rotation), `"previous_use":{"state":"unknown"`, "cannot tell", `"failure":""`, "!cAnArY")
				w.Intercept.Store(nil)
				w.wantKeys("1", "2")
				w.settle(6 * time.Minute)
				w.wantKeys("2")
			})
		})
	}
}

// A provider that can neither report use nor deactivate a key delays nothing, and the key is deleted.
func TestRotationWithoutOptionalPermissions(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"aws", "webhook"} {
		t.Run(kind, func(t *testing.T) {
			withWorld(t, kind, func(t *testing.T, w *world) {
				w.Change(func() { w.Denied = []string{"GetAccessKeyLastUsed", "UpdateAccessKey"} })
				w.setUpRotator("")
				w.rotateAndPublish()
				w.keepUsing(55 * time.Minute)
				coretest.WantText(t, w.read(rotation), `"previous_use":{"state":"unknown"`)
				w.settle(7 * time.Minute)
				w.wantKeys("2")
				w.wantInactive()
				coretest.WantText(t, w.read(rotation), "!undo_until")
			})
		})
	}
}

// Services that were written before these actions existed often answer them with 2xx and no body, or with 400.
func TestAWebhookThatIgnoresUnknownActionsDelaysNothing(t *testing.T) {
	for _, status := range []int{http.StatusNoContent, http.StatusBadRequest} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			withWorld(t, "webhook", func(t *testing.T, w *world) {
				w.setUpRotator("")
				w.Intercept.Store(new(func(out http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
					answer := httptest.NewRecorder()
					serve(answer, r)
					if answer.Code == http.StatusNotImplemented {
						out.WriteHeader(status)
						return
					}
					out.WriteHeader(answer.Code)
					fmt.Fprint(out, answer.Body)
				}))
				w.rotateAndPublish()
				w.settle(30 * time.Minute)
				coretest.WantText(t, w.read(rotation), `"previous_use":{"state":"unknown"`)
				w.settle(31 * time.Minute)
				w.wantKeys("2")
				w.wantInactive()
			})
		})
	}
}

// A node of the previous release could not read the records of checks and of a deactivated key.
func TestNoChecksAndNoUndoAtFeatureLevel10(t *testing.T) {
	t.Parallel()
	coretest.InVirtualTime(t, func(t *testing.T) {
		cluster := coretest.Usage{Harness: coretest.New(t)}
		if _, err := cluster.Ledger.Propose(t.Context(), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: 10}}}); err != nil {
			t.Fatal(err)
		}
		w := worldIn(t, cluster, "aws")
		w.setUpRotator("")
		w.rotateAndPublish()
		w.keepUsing(55 * time.Minute)
		w.settle(7 * time.Minute)
		w.wantKeys("2")
		w.wantInactive()
		coretest.WantText(t, w.read(rotation), `"failure":""`, "!checked", "!undo_until")
	})
}

func TestAKeyThatSurvivesItsDeactivationIsDeleted(t *testing.T) {
	withWorld(t, "aws", func(t *testing.T, w *world) {
		w.setUpRotator("")
		w.rotateAndPublish()
		w.Intercept.Store(new(func(out http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
			serve(out, r)
			w.Change(func() { w.Keys[0].Deactivated = time.Time{} })
		}))
		w.settle(61 * time.Minute)
		coretest.WantText(t, w.read(rotation), "the provider to reject the deactivated key")
		w.settle(3 * time.Minute)
		w.wantKeys("2")
		coretest.WantText(t, w.read(rotation), `"step":"idle"`, "!undo_until")
	})
}

// eachDeactivatedKey runs a test after a rotation has deactivated the first key.
func eachDeactivatedKey(t *testing.T, test func(w *world)) {
	t.Parallel()
	for _, kind := range []string{"aws", "webhook"} {
		t.Run(kind, func(t *testing.T) {
			withWorld(t, kind, func(_ *testing.T, w *world) {
				w.Change(func() { w.Extended = true })
				w.setUpRotator("")
				w.Write(rotate, "{}")
				w.settle(time.Minute, 61*time.Minute)
				w.wantInactive("1")
				if w.Accepts(firstKey) {
					w.T.Fatal("the deactivated key works")
				}
				test(w)
			})
		})
	}
}

func TestUndoActivatesTheKey(t *testing.T) {
	eachDeactivatedKey(t, func(w *world) {
		w.Write(undo, "{}")
		w.keepUsing(2 * time.Hour)
		coretest.WantText(w.T, w.key(w.Root), "key-2")
		w.settle(time.Hour)
		w.wantInactive("1")
	})
}

func TestADeactivatedKeyIsDeleted(t *testing.T) {
	for name, end := range map[string]func(w *world){
		"after a day":          func(w *world) { w.settle(24 * time.Hour) },
		"by the next rotation": func(w *world) { w.Write(rotate, "{}") },
		"by end_grace":         func(w *world) { w.Write(rotate, `{"end_grace": true}`) },
		"by a leak":            func(w *world) { w.Write(rotate, `{"now": true}`) },
		"with its rotator":     func(w *world) { w.Must(w.Root, engine.VerbDelete, rotator, "") },
		"with its mount": func(w *world) {
			w.Must(w.Root, engine.VerbDelete, "sys/mounts/secret", "")
			w.settle(time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachDeactivatedKey(t, func(w *world) {
				end(w)
				w.wantInactive()
				if _, err := w.Send(w.Root, engine.VerbWrite, undo, "{}"); err == nil || w.Accepts(firstKey) {
					w.T.Errorf("the revocation was undone: %v", err)
				}
			})
		})
	}
}

// The rotation's own test of a key does not keep the secret off the list of unused ones, but an application's use does.
func TestUseOfTheCurrentKeyIsReported(t *testing.T) {
	eachReportingProvider(t, func(w *world) {
		const detail = "sys/insight/secret/secret/app/api"
		w.setUpRotator("")
		w.Write(rotate, "{}")
		w.settle(time.Minute, 2*time.Hour)
		coretest.WantText(w.T, w.read(rotation)+w.read(detail), `"current_use":{"state":"quiet"`, "!last_used")
		w.Advance(time.Hour)
		w.Accepts("cAnArY-key-2")
		w.settle(23 * time.Hour)
		coretest.WantText(w.T, w.read(rotation), `"current_use":{"state":"in-use"`)
		coretest.WantText(w.T, w.read(detail), "last_used")
	})
}
