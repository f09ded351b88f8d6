package state

import (
	"errors"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// blockedAtFences counts the goroutines that a fence has blocked.
func blockedAtFences() (n int) {
	dump := make([]byte, 1<<22)
	for stack := range strings.SplitSeq(string(dump[:runtime.Stack(dump, true)]), "\n\n") {
		if strings.Contains(stack, "select (no cases)") && strings.Contains(stack, "(*fence).pass") {
			n++
		}
	}
	return n
}

// A flush is in progress when the store fails. After Close, it does not get to change the directory.
func TestFailedStoreStopsChangingItsDirectory(t *testing.T) {
	mem := vfs.NewMem()
	flushing, resume := make(chan struct{}), make(chan struct{})
	pause := sync.OnceFunc(func() {
		close(flushing)
		<-resume
	})
	fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && strings.HasSuffix(op.Path, tableSuffix) {
			pause()
		}
		return nil
	}))
	s, err := Open("state", fs, Options{Fatal: func(error) {}})
	if err != nil {
		t.Fatal(err)
	}
	put(t, s, "a", "b")
	flushed, err := s.live.db.AsyncFlush()
	if err != nil {
		t.Fatal(err)
	}
	<-flushing
	failure := s.fail(errors.New("another table is damaged"))
	if err := s.Close(); !errors.Is(err, failure) {
		t.Errorf("Close returned %v, want the failure", err)
	}
	before, blocked := mem.String(), blockedAtFences()

	close(resume)
	testwait.Until(t, "the flush is blocked", func() bool {
		select {
		case <-flushed:
			t.Fatal("the flush completed after Close")
		default:
		}
		return blockedAtFences() > blocked
	})
	if after := mem.String(); after != before {
		t.Errorf("after Close the directory changed from\n%s\nto\n%s", before, after)
	}
}

func TestFenceWaitsForAChangeInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f fence
		finish, shut := make(chan error), make(chan bool, 1)
		go f.pass(func() error { return <-finish })
		synctest.Wait()
		go func() {
			f.shut()
			shut <- true
		}()
		synctest.Wait()
		if len(shut) > 0 {
			t.Error("shut returned during a change")
		}
		close(finish)
		<-shut
	})
}
