package githubdriver

import (
	"bytes"
	"net/http"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/throttle"
)

// GitHub's secondary rate limit allows 900 points in a minute: one for a read, and five for a write. It may ban a client that keeps exceeding
// that. So the requests of a minute have at most 860 points, and a burst adds at most 40.
const (
	point = time.Minute / 860
	burst = 40 * point
)

// Rules implements connection.Throttler.
func (Driver) Rules() throttle.Rules {
	return throttle.Rules{
		Quota: func(r *http.Request) throttle.Quota {
			if r.Method == http.MethodGet {
				return throttle.Quota{Cost: point, Burst: burst}
			}
			return throttle.Quota{Cost: 5 * point, Burst: burst}
		},
		Throttled: func(r *http.Response, start []byte) (bool, time.Duration) {
			limited := r.Header.Get("Retry-After") != "" || r.Header.Get("X-Ratelimit-Remaining") == "0" || bytes.Contains(start, []byte("rate limit"))
			if r.StatusCode == http.StatusTooManyRequests || r.StatusCode == http.StatusForbidden && limited {
				return true, time.Minute
			}
			return false, 0
		}}
}
