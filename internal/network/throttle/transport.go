// Package throttle keeps the requests to one provider within its rate limits. Package errtext redacts a provider's error messages.
//
// Invariant: no request starts during a pause that the provider has asked for, and a request is repeated only after the provider has
// rejected it because of a limit, so that it had no effect.
//
// Keep one Gate for each account as long as the process lives, and put a Transport with it into each HTTP client.
package throttle

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"
)

// Rules describe a provider's limits. With the zero value, all requests share one unknown quota, and only status 429 means throttling.
type Rules struct {
	// Quota returns what a request counts towards.
	Quota func(*http.Request) Quota
	// Throttled recognizes throttling in a response with status 400 or above, whose body starts with start. pause is the provider's
	// documented pause, for a response that names none.
	Throttled func(r *http.Response, start []byte) (throttled bool, pause time.Duration)
}

// A Quota is a rate limit that a provider counts separately from its others. Its rate is learned from throttled responses.
type Quota struct {
	Name string
	// Cost is the time in which the documented rate allows this request once, and Burst how far requests may run ahead of that rate.
	// Set them only for a provider that penalizes a client for reaching its limit.
	Cost, Burst time.Duration
}

// An Error means that a request had no effect, because the provider's limits did not allow it in time.
type Error struct {
	// Until is the end of the provider's pause. It is zero if there is none, and the quota is used up.
	Until time.Time
}

func (e *Error) Error() string {
	if e.Until.IsZero() {
		return "its rate limit allows no more requests for now"
	}
	return "it has asked for a pause until " + e.Until.UTC().Format(time.DateTime) + " UTC"
}

// Is reports whether err is or wraps an *Error.
func Is(err error) bool { return errors.As(err, new(*Error)) }

// A Transport sends each request when its Gate allows that, and repeats it while it is throttled. It waits at most ten seconds, and
// at most half of the time that the request's context has left. Then it returns an *Error.
type Transport struct {
	Gate  *Gate
	Rules Rules
	Next  http.RoundTripper
	// Once returns a throttled response to the caller, who has a retry policy. The Gate still learns from it.
	Once bool
}

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		var err error
		if body, err = io.ReadAll(r.Body); errors.Join(err, r.Body.Close()) != nil {
			return nil, errors.New("the body of the request cannot be read")
		}
	}
	var quota Quota
	if t.Rules.Quota != nil {
		quota = t.Rules.Quota(r)
	}
	w := t.Gate.newWaiter(r.Context(), quota)
	for {
		if err := w.wait(r.Context()); err != nil {
			return nil, err
		}
		response, err := t.Next.RoundTrip(withBody(r, body))
		if err != nil {
			return nil, err
		}
		throttled, pause := t.judge(response)
		w.report(throttled, pause)
		if !throttled || t.Once {
			return response, nil
		}
		_ = response.Body.Close() // the status has said everything
	}
}

// withBody returns a copy of a request, whose body can be read again.
func withBody(r *http.Request, body []byte) *http.Request {
	r = r.Clone(r.Context())
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	r.Body, r.ContentLength = http.NoBody, int64(len(body))
	if len(body) > 0 {
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	return r
}

// judge returns whether a response has rejected its request because of a limit, and the pause that it asks for.
func (t *Transport) judge(r *http.Response) (throttled bool, pause time.Duration) {
	if t.Rules.Throttled != nil && r.StatusCode >= http.StatusBadRequest {
		start, _ := io.ReadAll(io.LimitReader(r.Body, 4<<10)) // the caller gets the error when it reads on
		r.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(bytes.NewReader(start), r.Body), r.Body}
		throttled, pause = t.Rules.Throttled(r, start)
	}
	throttled = throttled || r.StatusCode == http.StatusTooManyRequests
	return throttled, cmp.Or(namedPause(r, throttled, t.Gate.Now()), pause)
}

// namedPause returns the pause in a response's headers, or 0. Times in them are compared with the provider's own clock.
func namedPause(r *http.Response, throttled bool, now time.Time) time.Duration {
	if date, err := http.ParseTime(r.Header.Get("Date")); err == nil {
		now = date
	}
	after := r.Header.Get("Retry-After")
	if throttled || r.StatusCode == http.StatusServiceUnavailable {
		if seconds, err := strconv.ParseUint(after, 10, 31); err == nil || errors.Is(err, strconv.ErrRange) {
			return time.Duration(seconds) * time.Second
		} else if until, err := http.ParseTime(after); err == nil {
			return max(until.Sub(now), 0)
		}
	}
	for _, prefix := range []string{"X-Ratelimit-", "Ratelimit-"} { // a response that has used up the quota names its reset
		if reset, err := strconv.ParseInt(r.Header.Get(prefix+"Reset"), 10, 40); err == nil && r.Header.Get(prefix+"Remaining") == "0" {
			return max(time.Unix(reset, 0).Sub(now), 0)
		}
	}
	return 0
}
