package process_test

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testvault"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

var oldProgram = flag.String("vault", "vault", "the `program` to migrate from, and to compare the agent with: vault, or bao")

// An oldServer is a real Vault or OpenBao in its mode for developers.
type oldServer struct {
	t       *testing.T
	pid     int
	address string
	client  *http.Client
}

const oldToken = testvault.Token

// Shorter names for the many tests that start programs.
var background, kill = testserver.Background, testserver.Kill

func vaultProgram(t *testing.T) string {
	program, err := testserver.Program(*oldProgram)
	testserver.Need(t, err)
	return program
}

func startOldServer(t *testing.T) *oldServer {
	s := testvault.Start(t, testvault.Options{Program: *oldProgram})
	return &oldServer{t, s.PID, s.Address, &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}}
}

// await returns when a path can be read. A new mount of kv takes a moment.
func (s *oldServer) await(path string) {
	testwait.For(s.t, "the old server answers at "+path, func(context.Context) error {
		_, err := s.ask("GET", path, "")
		return err
	})
}

func (s *oldServer) ask(method, path, body string) (answer []byte, err error) {
	request, err := http.NewRequestWithContext(s.t.Context(), method, s.address+"/v1/"+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("X-Vault-Token", oldToken)
	got, err := s.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer got.Body.Close()
	if answer, err = io.ReadAll(got.Body); err == nil && got.StatusCode >= 300 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, got.Status, answer)
	}
	return answer, err
}

// do sends requests, one on each line: METHOD PATH BODY. It returns the last response.
func (s *oldServer) do(requests string) (answer struct{ Data, Auth map[string]any }) {
	s.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(requests)) {
		words := strings.SplitN(strings.TrimSpace(line)+" ", " ", 3)
		raw, err := s.ask(words[0], words[1], strings.TrimSpace(words[2]))
		answer.Data, answer.Auth = nil, nil
		if err == nil && len(raw) > 0 {
			err = json.Unmarshal(raw, &answer)
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
	return answer
}

func numbered(i int) string { return fmt.Sprintf("many/%03d/%06d", i/500, i) }

// fill writes secrets with five versions each.
func (s *oldServer) fill(secrets int) {
	var group errgroup.Group
	group.SetLimit(8)
	for i := range secrets {
		group.Go(func() (err error) {
			for version := 1; version <= 5 && err == nil; version++ {
				_, err = s.ask("PUT", "secret/data/"+numbered(i), fmt.Sprintf(`{"data":{"user":"app","password":"%032d-%d"}}`, i, version))
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		s.t.Fatal(err)
	}
}
