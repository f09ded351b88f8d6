package devcluster

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testsignal"
)

func TestMain(m *testing.M) {
	testsignal.Reset()
	m.Run()
}

func TestHangupStopsAClusterUnlessItIsIgnored(t *testing.T) {
	if got := stopSignals(); !slices.Contains(got, os.Signal(syscall.SIGHUP)) {
		t.Errorf("in a terminal: got %v, want SIGHUP among them", got)
	}
	signal.Ignore(syscall.SIGHUP)
	t.Cleanup(func() { signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP) }) // signal.Reset would leave it ignored
	if got, want := stopSignals(), []os.Signal{os.Interrupt, syscall.SIGTERM}; !slices.Equal(got, want) {
		t.Errorf("under nohup: got %v, want %v", got, want)
	}
}
