// Package cpulimit limits work that takes a processor for seconds, such as generating an RSA key. All engines share half of the
// processors, so a flood of such work leaves the rest to other requests.
package cpulimit

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"runtime"
)

var slots = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

// Do waits for a slot, and runs work.
func Do[T any](ctx context.Context, work func() (T, error)) (none T, _ error) {
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
		return work()
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// RSABits is the size of an RSA key, as a question for engine.Work.
type RSABits int

// GenerateRSA generates a key within the limit.
func GenerateRSA(ctx context.Context, bits RSABits) (*rsa.PrivateKey, error) {
	return Do(ctx, func() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, int(bits)) })
}
