package kept

import (
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// allowance is the rate limit state of one caller.
type allowance struct {
	// Earned is when the caller's allowance is full again. Each evaluation moves it forward.
	Earned time.Time `json:"earned"`
}

// Spend charges n evaluations to a caller, and rejects them if they exceed perHour, because each could be a guess at a secret.
// The whole allowance may be used at once. Cluster time must be current, also for a rejection; see txn.Wishes.
func Spend(c *engine.Call, who string, n int, perHour uint64) error {
	at := engine.Path{"match", "spent", who}
	var s allowance
	if _, err := engine.GetJSON(c, at, &s); err != nil {
		return err
	}
	now := c.Now()
	if s.Earned.Before(now) {
		s.Earned = now
	}
	s.Earned = s.Earned.Add(time.Duration(n) * (time.Hour / time.Duration(perHour)))
	if over := s.Earned.Sub(now) - time.Hour; over > 0 {
		e := fault.Refuse(conclavev1.Reason_REASON_QUOTA,
			fmt.Sprintf("you can match only %d values per hour, because each could be a guess at a secret", perHour),
			"send the rest after the stated time, or ask an administrator to raise the limit: conclave api write sys/match/config evaluations_per_hour=NUMBER")
		e.RetryAfter = over
		return e
	}
	record, err := engine.EncodeJSON(s)
	if err != nil {
		return err
	}
	return c.PutExpiring(at, record, s.Earned.Sub(now))
}
