// Package testleak fails a test if a goroutine or an open file outlives the node that it belongs to. Unlike a comparison of all
// goroutines before and after a test, it works while other tests run in parallel. Tests in virtual time need none of this, because
// testing/synctest fails on a goroutine that remains, and an open state store has several.
package testleak

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// labelKey is a profiler label, which each goroutine inherits from the one that started it.
const labelKey = "testleak"

// grace is how long a cancelled goroutine may take to end. It is shorter than testwait.Timeout, because a goroutine that ends only
// at an idle timeout has outlived its node.
const grace = 45 * time.Second

var (
	lastLabel atomic.Uint64
	labelled  sync.Map // the running tests that have called Track
)

// Track is called before a node starts, and before its cleanup function is registered. The files below dataDir must be closed with
// the node. The goroutines that the test starts from now on, directly or not, must end with its first node.
func Track(t testing.TB, dataDir string) {
	if _, done := labelled.LoadOrStore(t, true); !done {
		label := setLabel()
		t.Cleanup(func() {
			labelled.Delete(t)
			Exempt()
			require(t, func() error { return goroutines(label) })
		})
	}
	t.Cleanup(func() { require(t, func() error { return openFiles(dataDir) }) })
}

// Exempt ends the tracking of the calling goroutine, such as a subtest's, and of those that it starts from now on.
func Exempt() { pprof.SetGoroutineLabels(context.Background()) }

// StoreClosed checks a closed state store in memory, which a view keeps open until that is closed too.
func StoreClosed(t testing.TB, fs vfs.FS, dir string) {
	require(t, func() error { return lockedMaps(fs, dir) })
}

func require(t testing.TB, released func() error) {
	if t.Failed() { // it may have stopped before it released everything
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	if err := testwait.Poll(ctx, func(context.Context) error { return released() }); err != nil {
		t.Errorf("something has outlived its node: %v", err)
	}
}

func lockedMaps(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !strings.HasPrefix(name, "map-") {
			continue
		}
		lock, err := fs.Lock(fs.PathJoin(dir, name, "LOCK"))
		if err != nil {
			return fmt.Errorf("the state store is still open, probably because a view was not closed: %w", err)
		}
		if err := lock.Close(); err != nil {
			return err
		}
	}
	return nil
}

// setLabel labels the calling goroutine, and returns the label as a profile prints it.
func setLabel() string {
	value := fmt.Sprint(lastLabel.Add(1))
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels(labelKey, value)))
	return fmt.Sprintf("%q:%q", labelKey, value)
}

// goroutines returns an error with the stacks of the goroutines that have a label.
func goroutines(label string) error {
	var profile strings.Builder
	if err := pprof.Lookup("goroutine").WriteTo(&profile, 1); err != nil {
		return err
	}
	var left []error
	for stack := range strings.SplitSeq(profile.String(), "\n\n") {
		if strings.Contains(stack, label) {
			left = append(left, fmt.Errorf("a goroutine is still running:\n%s", stack))
		}
	}
	return errors.Join(left...)
}

// openFiles returns an error with the files below dir that this process has open. It finds them only on Linux.
func openFiles(dir string) error {
	descriptors, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		return err
	}
	var open []error
	for _, descriptor := range descriptors {
		path, err := os.Readlink(descriptor) // it fails for a file that was closed meanwhile
		if err == nil && strings.HasPrefix(path+"/", dir+"/") {
			open = append(open, fmt.Errorf("%s is still open", path))
		}
	}
	return errors.Join(open...)
}
