package integration_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A token of any kind works until its reported expiry, but not at that moment. A write that commits then has no effect.
func TestTokensEndOnTime(t *testing.T) {
	t.Parallel()
	for name, body := range map[string]string{
		"service":          `{"policies": ["team"], "ttl": "1h"}`,
		"batch":            `{"policies": ["team"], "ttl": "1h", "type": "batch"}`,
		"periodic":         `{"policies": ["team"], "period": "1h"}`,
		"explicit maximum": `{"policies": ["team"], "explicit_max_ttl": "1h"}`,
	} {
		t.Run(name, func(t *testing.T) {
			o := coretest.New(t)
			o.PutPolicy("team", `path "secret/*" { capabilities = ["create", "update", "read"] }`)
			c, made := o.CreateToken(body)
			if made.TTL != time.Hour {
				t.Fatalf("it is told to live for %v, want an hour", made.TTL)
			}
			puts := func(when string, wait time.Duration, want bool) {
				t.Helper()
				o.Ledger.BeforePropose = func() { o.State().Advance(wait) } // between evaluation and commit
				_, err := o.Send(c, write, "secret/data/x", `{"data": {"k": "v"}}`)
				if (err == nil) != want {
					t.Errorf("%s, a write ends with %v, want it done: %v", when, err, want)
				}
				if err != nil {
					coretest.WantReason(t, err, conclavev1.Reason_REASON_UNAUTHENTICATED)
				}
			}
			puts("a moment before its end", time.Hour-1, true)
			if !o.TokenValid(c) {
				t.Error("a moment before its end, it does not work")
			}
			puts("at its end", 1, false)
			if o.TokenValid(c) {
				t.Error("at its end, it works")
			}
		})
	}
}

// Tokens nest up to the state machine's maximum depth, and are all revoked with the first. A token at that depth can still create
// an orphan.
func TestDescentOfTokens(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	var chain []core.Caller
	for last := o.Root; ; {
		made, err := o.Send(last, write, "auth/token/create", `{"policies": ["root"], "ttl": "1h"}`)
		if err != nil {
			coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
			break
		}
		last = coretest.CallerOf(made.Auth)
		chain = append(chain, last)
	}
	if len(chain) != int(fsm.MaxLeaseDepth) {
		t.Fatalf("%d tokens descend from the first, want %d", len(chain), fsm.MaxLeaseDepth)
	}
	deepest := chain[len(chain)-1]
	orphan := coretest.CallerOf(o.Must(deepest, write, "auth/token/create-orphan", `{"policies": ["root"], "ttl": "1h"}`).Auth)
	o.Must(chain[0], write, "auth/token/revoke-self", "")
	var alive []int
	for i, c := range chain {
		if o.TokenValid(c) {
			alive = append(alive, i)
		}
	}
	if len(alive) > 0 || !o.TokenValid(orphan) {
		t.Errorf("after the first has ended, %s live, and an orphan does: %v", fmt.Sprint(alive), o.TokenValid(orphan))
	}
}
