package hedge

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestFrozenServerDelaysTheRequestByOneSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts atomic.Int32
		began := time.Now()
		got, failures := among(t.Context(), "host", []string{"a", "b", "c"}, func(ctx context.Context, _ Dial) (int32, error) {
			switch n := attempts.Add(1); n {
			case 1:
				<-ctx.Done()
				return 0, ctx.Err()
			case 2:
				return 0, errors.New("not ready")
			default:
				return n, nil
			}
		})
		if got != 3 || failures != nil || time.Since(began) != time.Second {
			t.Errorf("got attempt %d and %v after %v", got, failures, time.Since(began))
		}
	})
}

func TestOneAddressIsTriedSeveralTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts atomic.Int32
		_, failures := among(t.Context(), "host", []string{"a"}, func(context.Context, Dial) (bool, error) {
			return false, fmt.Errorf("attempt %d", attempts.Add(1))
		})
		if got := fmt.Sprint(failures); got != "[attempt 1 attempt 2 attempt 3]" {
			t.Errorf("got %s", got)
		}
	})
}

func TestAttemptConnectsToItsAddress(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	for target, address := range map[string]string{"host.invalid": "127.0.0.1", "127.0.0.1": "unused.invalid"} {
		conn, err := dialer("host.invalid", address)(t.Context(), "tcp", net.JoinHostPort(target, port))
		if err != nil {
			t.Fatalf("%s: %v", target, err)
		}
		conn.Close()
	}
}
