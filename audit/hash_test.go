package audit

import (
	"crypto/hmac"
	"crypto/sha256"
	"testing"
)

// Precomputed or not, a hash is the HMAC of its value under the hasher's own key.
func TestHasherAgreesWithHMAC(t *testing.T) {
	for _, key := range []string{"0123456789abcdef", "fedcba9876543210"} {
		h := NewHasher([]byte(key))
		for _, value := range []string{"", "true", "false", "False", "0", "00", "7", "99", "100", "a longer value"} {
			mac := hmac.New(sha256.New, []byte(key))
			mac.Write([]byte(value))
			if got := h([]byte(value)); !hmac.Equal(got[:], mac.Sum(nil)) {
				t.Errorf("the hash of %q is %x", value, got)
			}
		}
	}
}

func TestOnlyConstantsAreCached(t *testing.T) {
	calls := 0
	h := withConstants(func([]byte) (sum [sha256.Size]byte) { calls++; return sum })
	for value, want := range map[string]int{"": 0, "false": 0, "3": 0, "4711": 2, "s3cret": 2} {
		calls = 0
		h([]byte(value))
		h([]byte(value))
		if calls != want {
			t.Errorf("%q was hashed %d times, want %d", value, calls, want)
		}
	}
}
