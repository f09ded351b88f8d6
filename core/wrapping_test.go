package core_test

import (
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
)

// A wrapped answer waits for its reader as long as was asked for, and then it is gone. Who
// wraps it anew has it wait for as long once more.
func TestWrappedAnswersEnd(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	o.must(o.root, write, "secret/data/x", `{"data": {"k": "v"}}`)
	r, err := o.onceAt(o.pipeline, "", time.Minute, o.root, read, "secret/data/x", "")
	if err != nil {
		t.Fatal(err)
	}
	o.single().Advance(50 * time.Second)
	again := o.must(core.Caller{Token: r.Wrap.Token}, write, "sys/wrapping/rewrap", "").Wrap
	o.single().Advance(50 * time.Second)
	opener := core.Caller{Token: again.Token}
	o.must(opener, write, "sys/wrapping/lookup", "")
	o.single().Advance(10 * time.Second)
	o.refused(opener, write, "sys/wrapping/lookup", "")
	o.refused(opener, write, "sys/wrapping/unwrap", "")
}
