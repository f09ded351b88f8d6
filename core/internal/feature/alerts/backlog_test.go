package alerts_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// A slowReceiver takes three seconds of the cluster's fake clock for a request. It throttles each seventh request for 90 seconds, and
// loses its response to each eleventh: either the connection breaks, or the leader dies.
type slowReceiver struct {
	g *coretest.Alerts

	mu        sync.Mutex
	killer    context.CancelFunc // of the current leader
	requests  int
	throttled int
	paused    time.Time
	order     []string
	arrived   map[string]int
	lost      map[string]int // how often the response was lost
	each      func()
}

var subject = regexp.MustCompile(`subject-\w+`)

func (s *slowReceiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.g.Now().Before(s.paused) {
		s.g.T.Errorf("a request came %v before the end of a Retry-After", s.paused.Sub(s.g.Now()))
	}
	s.g.Advance(3 * time.Second)
	if s.requests++; s.requests%7 == 0 {
		s.throttled, s.paused = s.throttled+1, s.g.Now().Add(90*time.Second)
		w.Header().Set("Retry-After", "90")
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}
	lose := s.requests%11 == 0
	for _, name := range subject.FindAllString(string(body), -1) {
		if len(s.order) > 0 && s.order[len(s.order)-1] == name && strings.Count(string(body), name) > 1 { // a format may show a sentence twice
			continue
		}
		s.order = append(s.order, name)
		s.arrived[name]++
		if lose {
			s.lost[name]++
		}
	}
	s.order = append(s.order, ".")
	if s.each != nil {
		s.each()
	}
	if lose && s.requests%2 == 0 {
		s.killer()
	}
	if lose {
		panic(http.ErrAbortHandler)
	}
}

// lead runs the notifier of a new leader once, and lets ten seconds pass.
func (s *slowReceiver) lead() {
	ctx, kill := context.WithCancel(s.g.T.Context())
	defer kill()
	s.mu.Lock()
	s.killer = kill
	s.mu.Unlock()
	courier := s.g.Duties.Courier()
	if err := courier.Dispatch(ctx); err != nil {
		s.g.T.Fatal(err)
	}
	courier.Wait()
	s.g.Advance(10 * time.Second)
}

func newSlowReceiver(t *testing.T, settings string) *slowReceiver {
	s := &slowReceiver{g: coretest.NewAlerts(t), arrived: map[string]int{}, lost: map[string]int{}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.g.Must(s.g.Root, write, "sys/alerts/channels/slow", `{"url": "`+server.URL+`", `+settings+`}`)
	return s
}

// raiseBacklog raises alerts of different kinds, so that none is aggregated. Each tenth is critical.
func raiseBacklog(g *coretest.Alerts, n int) {
	reports := make([]alerts.Report, n)
	for i := range reports {
		reports[i] = alerts.Report{Kind: fmt.Sprint("kind", i), Severity: alerts.High, Sentence: fmt.Sprint("About subject-", i, ".")}
		if i%10 == 9 {
			reports[i].Severity = alerts.Critical
		}
	}
	raiseAlerts(g, reports...)
}

// Each of 500 alerts arrives at a slow receiver that throttles, under changing leaders. An alert is repeated only after a lost response.
func TestBacklogReachesASlowReceiver(t *testing.T) {
	t.Parallel()
	for format, settings := range map[string]string{"pagerduty": `"routing_key": "cAnArY"`, "slack": `"format": "slack"`, "teams": `"format": "teams"`,
		"json": `"signing_key": "cAnArY-0123456789"`} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			backlog := 500
			if testenv.Short(t) && format != "json" { // whose messages take 50 alerts each
				backlog = 80
			}
			s := newSlowReceiver(t, settings)
			raiseBacklog(s.g, backlog)
			for end := s.g.Now().Add(3 * time.Hour); s.g.Now().Before(end); {
				s.lead()
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			for i := range backlog {
				if name := fmt.Sprint("subject-", i); s.arrived[name] != 1+s.lost[name] {
					t.Fatalf("%s arrived %d times, with %d lost responses", name, s.arrived[name], s.lost[name])
				}
			}
			if s.throttled == 0 || len(s.lost) == 0 {
				t.Errorf("%d requests were throttled, and %d alerts had a lost response", s.throttled, len(s.lost))
			}
			t.Logf("%d requests, %d throttled, %d alerts repeated after a lost response", s.requests, s.throttled, len(s.lost))
		})
	}
}

// The alerts that are due follow each other without the channel's interval, and a new critical one is the next to be sent.
func TestCriticalAlertOvertakesABacklog(t *testing.T) {
	t.Parallel()
	s := newSlowReceiver(t, `"routing_key": "cAnArY"`)
	raiseBacklog(s.g, 3)
	s.each = sync.OnceFunc(func() {
		raiseAlerts(s.g, alerts.Report{Kind: "fire", Severity: alerts.Critical, Sentence: "About subject-fire."})
	})
	s.lead()
	raiseAlerts(s.g, alerts.Report{Kind: "later", Severity: alerts.High, Sentence: "About subject-later."})
	s.lead()
	s.mu.Lock()
	defer s.mu.Unlock()
	if got, want := strings.Join(s.order, " "), "subject-0 . subject-fire . subject-1 . subject-2 ."; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A collector that resets a connection after its first message still gets each alert once.
func TestBacklogReachesASyslogCollector(t *testing.T) {
	t.Parallel()
	g := coretest.NewAlerts(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	heard := make(chan []string)
	go func() {
		var names []string
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			var size int64
			r := bufio.NewReader(conn)
			fmt.Fscanf(r, "%d ", &size)
			line, _ := io.ReadAll(io.LimitReader(r, size))
			names = append(names, subject.FindString(string(line)))
			if r.Buffered() > 0 {
				conn.(*net.TCPConn).SetLinger(0)
			}
			conn.Close()
		}
		heard <- names
	}()
	g.Must(g.Root, write, "sys/alerts/channels/siem", `{"url": "syslog+tcp://`+l.Addr().String()+`"}`)
	raiseBacklog(g, 3)
	(&slowReceiver{g: g}).lead()
	l.Close()
	if got := strings.Join(<-heard, " "); got != "subject-0 subject-1 subject-2" {
		t.Errorf("got %q", got)
	}
}

// The client secret is never shown, and neither it nor its tokens follow the channel to another server.
func TestChannelKeepsItsClientSecret(t *testing.T) {
	t.Parallel()
	g := coretest.NewAlerts(t)
	const path = "sys/alerts/channels/office"
	g.Must(g.Root, write, path, `{"url": "smtp://127.0.0.1:1", "from": "a@example.com", "to": "b@example.com",
		"oauth_token_url": "http://127.0.0.1:1/token", "oauth_client_id": "app", "oauth_client_secret": "cAnArY"}`)
	coretest.WantText(t, coretest.DataJSON(t, g.Must(g.Root, read, path, "")), `"oauth_client_id":"app"`, "!cAnArY")
	for _, change := range []string{`"url": "smtp://127.0.0.1:2"`, `"oauth_token_url": "http://127.0.0.1:2/token"`} {
		g.MustFail(g.Root, write, path, `{`+change+`}`)
		g.Must(g.Root, write, path, `{`+change+`, "oauth_client_secret": "cAnArY"}`)
	}
	coretest.WantText(t, g.Audit.Text(), "!cAnArY")
}
