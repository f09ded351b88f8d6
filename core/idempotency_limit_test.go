package core

import (
	"strconv"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/ledgertest"
)

// Many identities take bounded memory, and do not make a node forget the one that is at its limit.
func TestIdempotencyAccountsAreBounded(t *testing.T) {
	t.Parallel()
	a := newIdempotencyAccounts(&ledgertest.Clock{})
	if _, err := a.reserve("large", 1000, 1000, 0); err != nil {
		t.Fatal(err)
	}
	for n := range maxAccounts + 1 {
		if _, err := a.reserve(strconv.Itoa(n), 10, 1000, 0); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := a.reserve("large", 1, 1000, 0); err == nil || len(a.epochs[0].bytes) > maxAccounts {
		t.Errorf("%d accounts; the large one: %v", len(a.epochs[0].bytes), err)
	}
}
