package secretsync_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testprovider"
)

// A simulation is a world with faults: requests to the service fail, lose their responses, arrive late or twice; the leader dies before or
// after a commit; snapshots are restored.
type simulation struct {
	*world
	images [][]byte

	mu       sync.Mutex // guards the fields below
	random   *rand.Rand
	inFlight []lateRequest
}

type lateRequest struct {
	at    time.Time
	serve func()
}

func simulate(t *testing.T, kinds []string, run func(s *simulation)) {
	t.Parallel()
	for _, kind := range kinds {
		for seed := range testenv.Seeds(t, 3) {
			t.Run(fmt.Sprint(kind, "/", seed), func(t *testing.T) {
				s := &simulation{world: newWorld(t, kind), random: rand.New(rand.NewPCG(uint64(seed), 56))}
				s.Clock.OnSleep = s.elapse
				run(s)
			})
		}
	}
}

func (s *simulation) draw(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.random.IntN(n)
}

func (s *simulation) disturb(out http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
	once := creates(r) // a network does not repeat such a request, and neither may a client
	body, _ := io.ReadAll(r.Body)
	reads := r.Method == http.MethodGet || bytes.Contains(body, []byte("get_secret")) ||
		bytes.Contains(body, []byte("verify")) || bytes.Contains(body, []byte("Identity")) || strings.HasSuffix(r.URL.Path, "/token")
	again := func(out http.ResponseWriter) {
		r := r.Clone(context.Background())
		r.Body = io.NopCloser(bytes.NewReader(body))
		serve(out, r)
	}
	later := func() {
		at := s.Now().Add(time.Duration(s.draw(25)) * time.Second)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.inFlight = append(s.inFlight, lateRequest{at, func() { again(httptest.NewRecorder()) }})
	}
	switch fault := s.draw(map[bool]int{true: 60, false: 10}[reads]); {
	case fault == 0:
		out.WriteHeader(http.StatusTooManyRequests)
	case fault == 1:
		again(httptest.NewRecorder())
		out.WriteHeader(http.StatusGatewayTimeout)
	case fault == 2 && !once:
		again(httptest.NewRecorder())
		fallthrough
	case fault <= 3:
		later()
		out.WriteHeader(http.StatusGatewayTimeout)
	default:
		again(out)
	}
}

// elapse lets time pass, and late requests arrive.
func (s *simulation) elapse(d time.Duration) {
	end := s.Now().Add(d)
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.SortStableFunc(s.inFlight, func(a, b lateRequest) int { return a.at.Compare(b.at) })
	for len(s.inFlight) > 0 && !s.inFlight[0].at.After(end) {
		s.Advance(max(0, s.inFlight[0].at.Sub(s.Now())))
		s.inFlight[0].serve()
		s.inFlight = s.inFlight[1:]
	}
	s.Advance(max(0, end.Sub(s.Now())))
}

// step runs the due wake-ups with faults, and then lets time pass, or takes or restores a snapshot.
func (s *simulation) step() (restored bool) {
	disturb := s.disturb
	s.Intercept.Store(&disturb)
	s.Ledger.Reject = func(b *fsm.Batch) error {
		switch s.draw(16) {
		case 0:
			return fsm.ErrUnknown
		case 1:
			_, err := s.State().Propose(s.T.Context(), b)
			return fmt.Errorf("%w: %v", fsm.ErrUnknown, err)
		}
		return nil
	}
	s.wake()
	s.Ledger.Reject = nil
	s.respond(0, nil)
	switch n := s.draw(24); {
	case n < 2:
		s.images = append(s.images, s.Snapshot())
	case n == 2 && s.images != nil:
		s.Restore(s.images[s.draw(len(s.images))])
		s.elapse(0)
		return true
	default:
		s.elapse(time.Duration(s.draw(12)) * time.Second)
	}
	return false
}

// undelete makes the current version of a secret readable, and returns its value. It returns 0 if that has changed nothing.
func (s *simulation) undelete(name string) int {
	before := s.valueOf(name)
	if _, err := s.Send(s.Root, engine.VerbRead, "secret/metadata/app/"+name, ""); err != nil {
		return 0
	}
	var metadata struct {
		Current int `json:"current_version"`
	}
	if err := json.Unmarshal([]byte(s.read("secret/metadata/app/"+name)), &metadata); err != nil || metadata.Current == 0 {
		s.T.Fatalf("the current version of %s is %d: %v", name, metadata.Current, err)
	}
	s.Write("secret/undelete/app/"+name, fmt.Sprintf(`{"versions": [%d]}`, metadata.Current))
	if before != 0 {
		return 0
	}
	return s.valueOf(name)
}

// valueOf returns the value of a secret, or 0 if it is not readable.
func (s *simulation) valueOf(name string) int {
	if _, err := s.Send(s.Root, engine.VerbRead, "secret/data/app/"+name, ""); err != nil {
		return 0
	}
	var secret struct {
		Data struct {
			Key int `json:"key,string"`
		}
	}
	if err := json.Unmarshal([]byte(s.read("secret/data/app/"+name)), &secret); err != nil {
		s.T.Fatal(err)
	}
	return secret.Data.Key
}

// No foreign secret changes, no copy gets an older value unasked, and none is deleted unless its secret was. In the end all are current.
func TestSimulatedSyncs(t *testing.T) {
	simulate(t, []string{"webhook", "github", "gitlab", "azure", "gcp"}, func(s *simulation) {
		secrets, version, deletedAt := []string{"a", "b", "z"}, 0, map[string]int{}
		undeleted := map[string]int{} // until the next delivery; after a restore, a user may ask for an older value in this way
		s.Put(s.name("z"), "foreign")
		s.OnWrite = func(name string, old, next *testprovider.Secret) {
			if old == nil {
				return
			}
			had, err := strconv.Atoi(old.Value)
			if err != nil || next == nil && had > deletedAt[name] {
				s.T.Errorf("%s=%s was replaced by %v", name, old.Value, next)
			}
			if next == nil || next.Value == old.Value {
				return
			}
			oldest := min(had, cmp.Or(undeleted[name], had))
			delete(undeleted, name)
			if fmt.Sprintf("%9s", next.Value) < fmt.Sprintf("%9d", oldest) {
				s.T.Errorf("%s went back from %d to %s", name, had, next.Value)
			}
		}
		s.Write("sys/syncs/s", s.settings(`, "check_interval": "1m"`))
		write := func(name string) {
			version++
			s.Write("secret/data/app/"+name, fmt.Sprintf(`{"data": {"key": "%d"}}`, version))
		}
		for range 150 {
			switch name, n := secrets[s.draw(len(secrets))], s.draw(12); {
			case n < 5:
				write(name)
			case n < 7:
				if _, err := s.Send(s.Root, engine.VerbRead, "secret/data/app/"+name, ""); err == nil {
					s.Change(func() { deletedAt[s.name(name)] = version })
					s.Must(s.Root, engine.VerbDelete, []string{"secret/data/app/", "secret/metadata/app/"}[n-5]+name, "")
				}
			case n == 7:
				if value := s.undelete(name); value != 0 {
					s.Change(func() { undeleted[s.name(name)] = value })
				}
			}
			s.step()
		}
		write("a")
		write("b")
		s.elapse(time.Minute)
		s.settle(time.Minute, time.Minute)
		s.wantCopies("a", fmt.Sprint(version-1), "b", fmt.Sprint(version), "z", "foreign")
		coretest.WantText(s.T, s.read("sys/syncs/s/status"), `"synced":2`)
		if s.Writes.Load() < 10 {
			s.T.Errorf("only %d writes", s.Writes.Load())
		}
	})
}

// The secret always has a key that works, and no foreign key is deleted. In the end there is one other key.
func TestSimulatedRotations(t *testing.T) {
	simulate(t, []string{"aws", "azure", "gcp", "gitlab", "webhook"}, func(s *simulation) {
		s.setUpRotator(`, "rotation_period": "40s", "grace_period": "5s"`)
		foreign := ""
		for range 120 {
			switch keys := s.KeyIDs(); {
			case foreign != "" && !slices.Contains(keys, foreign):
				s.T.Fatalf("the foreign key %s was deleted", foreign)
			case foreign != "" && s.draw(4) == 0:
				s.DeleteKey(foreign)
				foreign = ""
			case foreign == "" && len(keys) < 2 && s.draw(8) == 0:
				k := s.newKey()
				foreign, _ = k.ID, s.Accepts(k.Secret)
			}
			if s.step() {
				s.settle()
			}
			if !s.Accepts(s.key(s.Root)) {
				s.T.Fatalf("the secret has %s, the provider %v; the rotation is %s", s.key(s.Root), s.KeyIDs(), s.read(rotation))
			}
		}
		s.DeleteKey(foreign)
		s.Write(rotator, `{"rotation_period": "720h"}`)
		s.elapse(time.Minute)
		s.settle(time.Minute, time.Minute, time.Minute)
		s.wantKeys(s.IDOf(s.key(s.Root)))
		coretest.WantText(s.T, s.read(rotation), `"step":"idle"`, `!"rotations":0`)
	})
}
