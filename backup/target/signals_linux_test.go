package target

import (
	"context"
	"testing"

	"golang.org/x/sys/unix"
)

func TestThreadOfAnOperationDoesNotAcceptSIGTERM(t *testing.T) {
	var mask unix.Sigset_t
	d := &detached{path: t.Name(), check: func() error { return nil }}
	readMask := func(context.Context, stallWatch) error { return unix.PthreadSigmask(unix.SIG_BLOCK, nil, &mask) }
	if err := d.run(t.Context(), readMask); err != nil {
		t.Fatal(err)
	}
	if mask.Val[0]&(1<<(unix.SIGTERM-1)) == 0 {
		t.Errorf("the signal mask is %#x", mask.Val[0])
	}
}
