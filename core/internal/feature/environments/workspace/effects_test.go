package workspace_test

import (
	"slices"
	"testing"
)

// The warnings of a write are only as good as its view, so that of an environment's secret is confirmed.
func TestAKVWriteWarnsOfLostVariablesOnACurrentView(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.Write("secret/data/shop/staging/app", `{"data": {"HOST": "db", "PORT": "5432"}}`)
	confirmed := false
	w.Ledger.BeforeReadIndex = func() { confirmed = true }
	reply := w.Write("secret/data/shop/staging/app", `{"data": {"HOST": "db"}}`)
	if want := "shop/staging loses the variables PORT."; !slices.Contains(reply.Warnings, want) || !confirmed {
		t.Errorf("the warnings are %q, want %q; confirmed: %v", reply.Warnings, want, confirmed)
	}
}
