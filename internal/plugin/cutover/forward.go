package cutover

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// forwardTimeout limits all requests of one call to Forward together.
const forwardTimeout = 30 * time.Second

// ErrGarbled is the error for a response that the source must not give.
var ErrGarbled = platform.Unavailable(system, "its response does not match Vault's API")

var errToken = platform.Unavailable(system, "it rejects the cut-over's token; an administrator must start the cut-over again")

var errRateLimit = platform.Unavailable(system, "its rate limit does not admit the request in time (status 429); send smaller batches, or raise its quota")

type forwardQuestion struct {
	source Source
	route  string
	bodies []engine.Secret
}

// Forward sends requests to a route of a secrets engine at the source, one after the other, through engine.Ask. Each body is JSON, or
// empty for a read. It returns the data of each response, or nil if the source finds that request invalid. The source's own errors
// are dropped, because they may quote a request.
func (s *Source) Forward(c *engine.Call, route string, bodies []engine.Secret) ([]json.RawMessage, error) {
	return engine.Ask(c, forwardQuestion{*s, route, bodies}, func(ctx context.Context, q forwardQuestion) ([]json.RawMessage, error) {
		ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
		defer cancel()
		all := make([]json.RawMessage, len(q.bodies))
		for i, text := range q.bodies {
			var body any
			if text != "" {
				body = json.RawMessage(text)
			}
			var response struct{ Data json.RawMessage }
			switch status, err := q.source.sendToMount(ctx, q.route, body, &response); {
			case err != nil:
				return nil, err
			case status == http.StatusForbidden, status == http.StatusUnauthorized:
				return nil, errToken
			case rejects(status):
			case response.Data == nil:
				return nil, ErrGarbled
			default:
				all[i] = response.Data
			}
		}
		return all, nil
	})
}

// sendToMount retries while the source's rate limit rejects the request, because each item of a batch counts against it. It gives
// up at once if the next attempt would be after the deadline that ctx must have.
func (s Source) sendToMount(ctx context.Context, route string, body, out any) (int, error) {
	deadline, _ := ctx.Deadline()
	for delays := (backoff.Exponential{First: 100 * time.Millisecond, Max: time.Second}); ; {
		status, err := s.send(ctx, s.Mount+"/"+route, s.Token, body, out)
		var limit *platform.RateLimitError
		if !errors.As(err, &limit) {
			return status, err
		}
		if delay := max(limit.After, delays.Next()); delay >= time.Until(deadline) || backoff.Sleep(ctx, delay) != nil {
			return 0, errRateLimit
		}
	}
}
