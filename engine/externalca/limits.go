package externalca

import (
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/throttle"
)

// This file keeps the requests to a CA within its request limit.

// cas has the rate and the pause of each CA. They belong to the node, because CAs limit the requests of an address.
type cas struct {
	clock throttle.Clock // nil: real time
	gates sync.Map       // a *throttle.Gate for each directory URL
}

func (all *cas) gate(directory string) *throttle.Gate {
	gate, _ := all.gates.LoadOrStore(directory, &throttle.Gate{Clock: all.clock})
	return gate.(*throttle.Gate)
}

// paced returns a transport that paces requests, and repeats a throttled one. A nonce that the CA has consumed meanwhile makes the library
// sign the request again.
func paced(gate *throttle.Gate, next http.RoundTripper) http.RoundTripper {
	return roundTripFunc(func(r *http.Request) (*http.Response, error) {
		var own *http.Response
		gated := throttle.Transport{Gate: gate, Next: roundTripFunc(func(r *http.Request) (*http.Response, error) {
			response, err := next.RoundTrip(r)
			if err == nil && isOwnLimit(response) {
				own, response = response, &http.Response{StatusCode: http.StatusOK, Body: http.NoBody} // for the gate
			}
			return response, err
		})}
		response, err := gated.RoundTrip(r)
		if own != nil {
			return own, nil
		}
		return response, err
	})
}

// maxRequestPause is the longest pause that is taken for that of a request limit, if a problem document comes with it.
const maxRequestPause = 5 * time.Second

// isOwnLimit recognizes a limit such as that of the certificates for one domain. It lasts for hours, and must not stop other orders or
// a revocation.
func isOwnLimit(r *http.Response) bool {
	seconds, err := strconv.Atoi(r.Header.Get("Retry-After"))
	return r.StatusCode == http.StatusTooManyRequests && strings.HasPrefix(r.Header.Get("Content-Type"), "application/problem+json") &&
		(err != nil || seconds > int(maxRequestPause/time.Second))
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }
