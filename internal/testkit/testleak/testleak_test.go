package testleak

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/storage/state"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

func TestFindsAGoroutineWhoseParentHasEnded(t *testing.T) {
	label := setLabel()
	started, stop := make(chan struct{}), make(chan struct{})
	go func() {
		go leak(started, stop)
	}()
	<-started
	setLabel() // this goroutine now belongs to another node
	if err := goroutines(label); err == nil || !strings.Contains(err.Error(), "testleak.leak") {
		t.Errorf("got %v, want the stack of the goroutine", err)
	}
	close(stop)
	testwait.For(t, "no goroutine is reported", func(context.Context) error { return goroutines(label) })
}

func leak(started chan<- struct{}, stop <-chan struct{}) {
	close(started)
	<-stop
}

func TestFindsAnOpenFile(t *testing.T) {
	dir := t.TempDir()
	f, err := os.Create(filepath.Join(dir, "LOCK"))
	if err != nil {
		t.Fatal(err)
	}
	if err := openFiles(dir); err == nil && runtime.GOOS == "linux" {
		t.Error("the open file was not found")
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if err := openFiles(dir); err != nil {
		t.Error(err)
	}
}

func TestFindsAStoreThatAViewKeepsOpen(t *testing.T) {
	fs := vfs.NewMem()
	store, err := state.Open("state", fs, state.Options{})
	if err != nil {
		t.Fatal(err)
	}
	view, err := store.View()
	if err := errors.Join(err, store.Close()); err != nil {
		t.Fatal(err)
	}
	if lockedMaps(fs, "state") == nil {
		t.Error("the open store was not found")
	}
	if err := view.Close(); err != nil {
		t.Fatal(err)
	}
	StoreClosed(t, fs, "state")
}
