package integration_test

import (
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
)

// A wrapped response lasts for the requested TTL. Rewrapping restarts that TTL.
func TestWrappedAnswersEnd(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "secret/data/x", `{"data": {"k": "v"}}`)
	r, err := o.SendOnceTo(o.Pipeline, "", time.Minute, o.Root, read, "secret/data/x", "")
	if err != nil {
		t.Fatal(err)
	}
	o.State().Advance(50 * time.Second)
	again := o.Must(core.Caller{Token: r.Wrap.Token}, write, "sys/wrapping/rewrap", "").Wrap
	o.State().Advance(50 * time.Second)
	opener := core.Caller{Token: again.Token}
	o.Must(opener, write, "sys/wrapping/lookup", "")
	o.State().Advance(10 * time.Second)
	o.MustFail(opener, write, "sys/wrapping/lookup", "")
	o.MustFail(opener, write, "sys/wrapping/unwrap", "")
}
