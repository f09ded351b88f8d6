// Package hookuse has the action last_used, which all kinds of webhooks answer alike. docs/guides/webhooks.md#report-use has the protocol.
package hookuse

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/rotation"
)

// Action is the name of the action.
const Action = "last_used"

type response struct {
	Used   *bool    `json:"used"`
	Ago    *float64 `json:"seconds_ago"`
	Client string   `json:"client"`
	Delay  float64  `json:"delay_seconds"`
}

// maxSeconds is a century, so that no duration overflows.
const maxSeconds = 100 * 365 * 24 * 60 * 60

func duration(seconds float64) time.Duration {
	return time.Duration(min(seconds, maxSeconds) * float64(time.Second))
}

// Ask sends a request, which must name the action and the credential.
func Ask(ctx context.Context, hook *reach.Hook, request any) (rotation.Activity, error) {
	var r response
	if err := hook.Ask(ctx, Action, request, &r); err != nil {
		return rotation.Activity{}, err
	}
	if r.Used == nil || r.Delay < 0 || *r.Used && (r.Ago == nil || *r.Ago < 0) {
		return rotation.Activity{}, &engine.OutsideError{System: "the webhook",
			Why: `its response to last_used lacks "used" or "seconds_ago", or has a negative number: answer 501 if the service cannot tell`}
	}
	a := rotation.Activity{Records: true, Delay: duration(r.Delay)}
	if *r.Used {
		a.Last = &rotation.LastUse{Ago: duration(*r.Ago), Client: r.Client}
	}
	return a, nil
}
