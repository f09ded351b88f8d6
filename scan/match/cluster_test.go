package match

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// tap keeps the bodies of all requests and answers.
type tap struct {
	paths
	mu   sync.Mutex
	line bytes.Buffer
}

func (l *tap) keep(sent any, a *client.Answer, err error) (*client.Answer, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintln(&l.line, sent, err)
	if a != nil {
		l.line.Write(a.Data.Reveal())
	}
	return a, err
}

func (l *tap) Read(ctx context.Context, path string, o client.PathOptions) (*client.Answer, error) {
	a, err := l.paths.Read(ctx, path, o)
	return l.keep(nil, a, err)
}

func (l *tap) Write(ctx context.Context, path string, body any, o client.PathOptions) (*client.Answer, error) {
	a, err := l.paths.Write(ctx, path, body, o)
	return l.keep(body, a, err)
}

// Every unsealed node of a real cluster immediately matches what was written through any other. Neither side's values, nor their
// hashes, cross the network.
func TestAskACluster(t *testing.T) {
	binary, err := testprocess.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
	defer cancel()
	cluster, err := testprocess.Start(ctx, testprocess.Options{Binary: binary, Dir: testenv.LogDir(t), Nodes: 3})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cluster.Stop(); err != nil {
			t.Error(err)
		}
	})
	canaries := testprocess.NewCanaries()
	const absent = "a-candidate-that-nobody-keeps"
	var kept []string
	var clients []*client.Client
	for i, n := range cluster.Nodes {
		c, err := n.Client()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		})
		clients, kept = append(clients, c), append(kept, fmt.Sprintf("value-of-node-%d-%x", i, sha256.Sum256([]byte{byte(i)})))
	}
	for _, v := range append([]string{absent}, kept...) {
		sum := sha256.Sum256([]byte(v))
		canaries.Add(v, []byte(v))
		canaries.Add("the hash of "+v, sum[:])
	}
	line := &tap{}
	earliest := time.Now().Add(-time.Hour) // cluster time may lag
	for i, writer := range clients {
		if _, err := writer.Secrets.Put(ctx, fmt.Sprint("app/", i), client.Data{"password": client.Text(kept[i])}, client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		for n, c := range clients {
			line.paths = c.Paths
			r, err := ask(ctx, line, secrets(kept[i], absent), Options{})
			if err != nil {
				t.Fatal(err)
			}
			a := r.Answers[0]
			if !a.Kept || len(a.Places) != 1 || a.Places[0].Path != fmt.Sprint("app/", i) || a.Places[0].Mount != "secret/" ||
				a.Places[0].State != secretloc.Current || a.Places[0].Written.Before(earliest) {
				t.Errorf("node %d says of what node %d has written: %+v", n, i, a)
			}
			if r.Answers[1].Kept || !r.Answers[1].Asked {
				t.Errorf("node %d keeps what nobody has written: %+v", n, r.Answers[1])
			}
		}
	}
	if line.line.Len() < 1000 {
		t.Errorf("only %d bytes of the line were kept", line.line.Len())
	}
	if found := canaries.Search(line.line.Bytes(), 0); len(found) > 0 {
		t.Errorf("the line shows %v", found)
	}
	sealed := cluster.Nodes[2]
	if err := errors.Join(sealed.Terminate(), sealed.Start()); err != nil {
		t.Fatal(err)
	}
	var r *Result
	testwait.For(t, "the restarted node reports that it is sealed", func(ctx context.Context) (err error) {
		r, err = Ask(ctx, clients[2], secrets(kept...), Options{})
		if errors.Is(err, client.ErrSealed) {
			return nil
		}
		if !errors.Is(err, client.ErrUnavailable) {
			t.Fatalf("a sealed node answers %+v, %v", r, err)
		}
		return err
	})
	if slices.ContainsFunc(r.Answers, func(a Answer) bool { return a.Asked }) {
		t.Errorf("a sealed node answers %+v", r)
	}
}
