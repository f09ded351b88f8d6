package cutover

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
)

// forwardTimeout limits all requests of one call to Forward together.
const forwardTimeout = 30 * time.Second

// ErrGarbled is the error for a response that the source must not give.
var ErrGarbled = platform.Unavailable(system, "its response does not match Vault's API")

var errToken = platform.Unavailable(system, "it rejects the cut-over's token; an administrator must start the cut-over again")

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
			switch status, err := q.source.send(ctx, q.source.Mount+"/"+q.route, q.source.Token, body, &response); {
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
