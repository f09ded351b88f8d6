package throttle_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/throttle"
)

// A provider answers after 20 ms of virtual time.
type provider http.HandlerFunc

func (p provider) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	p(w, r)
	time.Sleep(20 * time.Millisecond)
	return w.Result(), nil
}

func send(ctx context.Context, through http.RoundTripper, path string) (status int, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://provider"+path, struct{ io.Reader }{strings.NewReader("body")})
	if err != nil {
		return 0, err
	}
	response, err := through.RoundTrip(r)
	if err != nil {
		return 0, err
	}
	return response.StatusCode, response.Body.Close()
}

// bucket allows perSecond requests, and as many at once.
func bucket(perSecond int) func() bool {
	var mu sync.Mutex
	var paid time.Time
	return func() bool {
		mu.Lock()
		defer mu.Unlock()
		if paid.Before(time.Now()) {
			paid = time.Now()
		}
		next := paid.Add(time.Second / time.Duration(perSecond))
		if time.Until(next) > time.Second {
			return false
		}
		paid = next
		return true
	}
}

func TestAnUnknownRateIsLearned(t *testing.T) {
	for _, perSecond := range []int{1, 3, 40, 200} {
		synctest.Test(t, func(t *testing.T) {
			allow, began := bucket(perSecond), time.Now()
			var served, rejected atomic.Int64
			through := &throttle.Transport{Gate: &throttle.Gate{}, Next: provider(func(w http.ResponseWriter, r *http.Request) {
				if body, _ := io.ReadAll(r.Body); string(body) != "body" {
					t.Errorf("got the body %q", body)
				} else if allow() {
					served.Add(1)
				} else {
					rejected.Add(1)
					w.WriteHeader(http.StatusTooManyRequests)
				}
			})}
			var all sync.WaitGroup
			for range 8 {
				all.Go(func() {
					for done := 0; done < 125; {
						if status, err := send(t.Context(), through, "/"); status == http.StatusOK {
							done++
						} else if !throttle.Is(err) {
							t.Errorf("got %d, %v", status, err)
							return
						}
					}
				})
			}
			all.Wait()
			ratio := time.Since(began).Seconds() / (1000 / float64(perSecond))
			if served.Load() != 1000 || ratio > 1.5 || rejected.Load() > 150 {
				t.Errorf("%d a second: %d served and %d rejected, in %.2f times what the quota allows", perSecond, served.Load(), rejected.Load(), ratio)
			}
		})
	}
}

func TestPauses(t *testing.T) {
	rules := throttle.Rules{Quota: func(r *http.Request) throttle.Quota { return throttle.Quota{Name: r.URL.Path} },
		Throttled: func(_ *http.Response, start []byte) (bool, time.Duration) {
			if string(start) == "slow down" {
				return true, 77 * time.Second
			}
			return false, 0
		}}
	skewed := time.Date(2031, 1, 1, 0, 0, 0, 0, time.UTC)
	date := skewed.Format(http.TimeFormat)
	for _, c := range []struct {
		status int
		header []string
		body   string
		want   time.Duration
	}{
		{429, []string{"Retry-After", "60"}, "", time.Minute},
		{429, []string{"Retry-After", skewed.Add(time.Minute).Format(http.TimeFormat), "Date", date}, "", time.Minute},
		{429, []string{"Retry-After", "99999999999999999999"}, "", time.Hour},
		{503, []string{"Retry-After", "30"}, "", 30 * time.Second},
		{403, []string{"Retry-After", "30"}, "slow down", 30 * time.Second},
		{403, nil, "slow down", 77 * time.Second},
		{200, []string{"X-Ratelimit-Remaining", "0", "X-Ratelimit-Reset", fmt.Sprint(skewed.Unix() + 40), "Date", date}, "", 40 * time.Second},
		{200, []string{"Ratelimit-Remaining", "1", "Ratelimit-Reset", fmt.Sprint(skewed.Unix() + 40), "Date", date}, "", 0},
		{200, []string{"Retry-After", "30"}, "", 0},
		{403, nil, "denied", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			requests := 0
			through := &throttle.Transport{Gate: &throttle.Gate{}, Rules: rules, Next: provider(func(w http.ResponseWriter, _ *http.Request) {
				if requests++; requests == 1 {
					for i := 0; i < len(c.header); i += 2 {
						w.Header().Set(c.header[i], c.header[i+1])
					}
					w.WriteHeader(c.status)
					fmt.Fprint(w, c.body)
				}
			})}
			status, err := send(t.Context(), through, "/a")
			if throttled := c.status == 429 || c.body == "slow down"; throttle.Is(err) != throttled || !throttled && status != c.status {
				t.Errorf("%v: got %d, %v", c, status, err)
			}
			left, until := through.Gate.Paused()
			if left != c.want {
				t.Fatalf("%v: the pause is %v", c, left)
			} else if left == 0 {
				return
			}
			_, err = send(t.Context(), through, "/another-quota")
			if e, ok := errors.AsType[*throttle.Error](err); !ok || !e.Until.Equal(until) || requests != 1 {
				t.Errorf("%v: %d requests, and %v", c, requests, err)
			}
			time.Sleep(left - time.Second)
			if status, err := send(t.Context(), through, "/a"); status != http.StatusOK || time.Now().Before(until) {
				t.Errorf("%v: at the end of the pause: %d, %v", c, status, err)
			}
		})
	}
}

func TestOnlyThrottledRequestsAreRepeated(t *testing.T) {
	for _, c := range []struct {
		status, requests int
		once             bool
	}{{429, 2, false}, {429, 1, true}, {500, 1, false}, {503, 1, false}} {
		synctest.Test(t, func(t *testing.T) {
			requests := 0
			through := &throttle.Transport{Gate: &throttle.Gate{}, Once: c.once, Next: provider(func(w http.ResponseWriter, _ *http.Request) {
				if requests++; requests == 1 {
					w.Header().Set("Retry-After", "2")
					w.WriteHeader(c.status)
				}
			})}
			if _, err := send(t.Context(), through, "/"); err != nil || requests != c.requests {
				t.Errorf("%+v: %d requests, %v", c, requests, err)
			}
		})
	}
}

// Twenty tasks of 30 requests each share 10 requests a second. If they took turns, none would finish within its 20 seconds.
func TestTheOldestTaskGoesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests, finished atomic.Int64
		through := &throttle.Transport{Gate: &throttle.Gate{}, Next: provider(func(http.ResponseWriter, *http.Request) { requests.Add(1) }),
			Rules: throttle.Rules{Quota: func(*http.Request) throttle.Quota {
				return throttle.Quota{Cost: 100 * time.Millisecond, Burst: time.Second}
			}}}
		began := time.Now()
		var all sync.WaitGroup
		for range 20 {
			time.Sleep(time.Millisecond)
			all.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
				defer cancel()
				for range 30 {
					if _, err := send(ctx, through, "/"); err != nil {
						if !throttle.Is(err) {
							t.Errorf("got %v, want a rejection before the deadline", err)
						}
						return
					}
				}
				finished.Add(1)
			})
		}
		all.Wait()
		if allowed := int64(time.Since(began)/(100*time.Millisecond)) + 10; finished.Load() < 3 || requests.Load() > allowed {
			t.Errorf("%d tasks have finished, with %d requests of %d that the documented rate allows", finished.Load(), requests.Load(), allowed)
		}
	})
}
