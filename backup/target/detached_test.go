package target

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A hungMount blocks each operation until it is repaired. With opens, files can be opened, but neither read nor written.
type hungMount struct {
	Target
	opens    bool
	repaired chan struct{}
}

type hungFile struct{ repaired chan struct{} }

func (f hungFile) Read([]byte) (int, error)  { <-f.repaired; return 0, io.EOF }
func (f hungFile) Write([]byte) (int, error) { <-f.repaired; return 0, os.ErrClosed }

func (m *hungMount) open() hungFile {
	if !m.opens {
		<-m.repaired
	}
	return hungFile{m.repaired}
}

func (m *hungMount) Write(_ context.Context, _ string, fill func(io.Writer) error) error {
	return fill(m.open())
}

func (m *hungMount) Read(context.Context, string) (io.ReadCloser, error) {
	return io.NopCloser(m.open()), nil
}

func (m *hungMount) Remove(context.Context, string) error { <-m.repaired; return nil }

func (m *hungMount) Sizes(context.Context) (map[string]int64, error) { <-m.repaired; return nil, nil }

func (m *hungMount) detached(t *testing.T) Target {
	return &detached{Target: m, path: t.Name(), check: func() error { return nil }}
}

func TestOperationsOnAHungMountEnd(t *testing.T) {
	operations := map[string]func(context.Context, Target) error{
		"write": func(ctx context.Context, to Target) error {
			return to.Write(ctx, "snap-1", text(strings.Repeat("x", 1<<20)))
		},
		"read": func(ctx context.Context, from Target) error {
			r, err := from.Read(ctx, "snap-1")
			if err != nil {
				return err
			}
			_, err = io.ReadAll(r)
			return errors.Join(err, r.Close())
		},
		"remove": func(ctx context.Context, at Target) error { return at.Remove(ctx, "snap-1") },
		"list": func(ctx context.Context, at Target) error {
			_, err := at.Sizes(ctx)
			return err
		},
	}
	for name, operation := range operations {
		for _, opens := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				m := &hungMount{opens: opens, repaired: make(chan struct{})}
				defer close(m.repaired)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if err := operation(ctx, m.detached(t)); !errors.Is(err, context.DeadlineExceeded) || !errors.As(err, new(*Error)) {
					t.Errorf("%s, with files that open: %v: %v", name, opens, err)
				}
				if err := operation(t.Context(), m.detached(t)); !errors.Is(err, errStalled) || !errors.As(err, new(*Error)) {
					t.Errorf("%s without a deadline, with files that open: %v: %v", name, opens, err)
				}
			})
		}
	}
}

// A slowMount takes nearly mountStallTimeout for each write.
type slowMount struct{ Target }

func (m slowMount) Write(_ context.Context, _ string, fill func(io.Writer) error) error {
	return fill(slowFile{})
}

type slowFile struct{}

func (slowFile) Write(p []byte) (int, error) {
	time.Sleep(mountStallTimeout - time.Second)
	return len(p), nil
}

func TestASlowMountAndASlowCallerAreNoStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := &detached{Target: slowMount{}, path: t.Name(), check: func() error { return nil }}
		err := to.Write(t.Context(), "snap-1", func(w io.Writer) error {
			time.Sleep(2 * mountStallTimeout)
			return text(strings.Repeat("x", 1<<20))(w)
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestAHungMountBlocksALimitedNumberOfThreads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &hungMount{repaired: make(chan struct{})}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		for range maxAbandoned {
			if err := m.detached(t).Remove(ended, "snap-1"); !errors.Is(err, context.Canceled) {
				t.Fatal(err)
			}
		}
		if err := m.detached(t).Remove(t.Context(), "snap-1"); err == nil || !strings.Contains(err.Error(), "does not respond") {
			t.Errorf("beyond the limit: %v", err)
		}
		close(m.repaired)
		synctest.Wait()
		if err := m.detached(t).Remove(t.Context(), "snap-1"); err != nil {
			t.Errorf("after the repair: %v", err)
		}
	})
}
