package postgresql

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

func TestAVerifierWaitsForAFreeSlot(t *testing.T) {
	shared := hashSlots
	defer func() { hashSlots = shared }()
	synctest.Test(t, func(t *testing.T) {
		hashSlots = make(chan struct{}, 1)
		hashSlots <- struct{}{}
		done := make(chan string, 1)
		go func() {
			text, err := secretOf(redact.New([]byte("s3cret")), false)
			if err != nil {
				t.Error(err)
			}
			done <- text
		}()
		synctest.Wait()
		if len(done) > 0 {
			t.Fatal("a verifier was computed while all slots were taken")
		}
		<-hashSlots
		if text := <-done; !strings.HasPrefix(text, "SCRAM-SHA-256$") || len(hashSlots) > 0 {
			t.Errorf("the verifier is %q, and %d slots are still taken", text, len(hashSlots))
		}
	})
}
