package testnet

import (
	"errors"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/httpclient"
)

func TestOnlyBubblesListenInMemory(t *testing.T) {
	if _, ok := Listen(t).(*net.TCPListener); !ok {
		t.Error("a listener in real time has no socket")
	}
	synctest.Test(t, func(t *testing.T) {
		if _, ok := Listen(t).(*listener); !ok {
			t.Error("a listener in virtual time is not in memory")
		}
	})
}

func TestProductReachesAStandInInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 10 * bufferSize
		s := Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(time.Hour)
			if _, err := w.Write(make([]byte, size)); err != nil {
				t.Error(err)
			}
		}))
		began := time.Now()
		response, err := httpclient.New(httpclient.Options{Timeout: httpclient.Unlimited}).Get(s.URL)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if took := time.Since(began); err != nil || len(body) != size || took != time.Hour {
			t.Errorf("got %d bytes and %v after %v, want %d after an hour", len(body), err, took, size)
		}
	})
}

func TestBubblesReachNeitherSocketsNorClosedListeners(t *testing.T) {
	socket := Listen(t)
	synctest.Test(t, func(t *testing.T) {
		closed := Listen(t)
		if err := closed.Close(); err != nil {
			t.Fatal(err)
		}
		for _, l := range []net.Listener{socket, closed} {
			if _, err := DialTCP(t.Context(), l.Addr().String()); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("%T: got %v, want a refused connection", l, err)
			}
		}
	})
}
