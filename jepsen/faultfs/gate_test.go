package faultfs

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestRulesHoldAnOperation(t *testing.T) {
	const delay, clearedAfter = 150 * time.Millisecond, time.Minute
	for want, r := range map[time.Duration]Rule{
		delay:        {Name: "slow", Ops: Sync, Delay: delay},
		clearedAfter: {Name: "hang", Ops: Sync, Hang: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &FS{rules: newRules()}
			if err := f.Set(r); err != nil {
				t.Fatal(err)
			}
			defer time.AfterFunc(clearedAfter, func() { f.Clear(r.Name) }).Stop()
			began := time.Now()
			_, errno := f.applyRules(t.Context(), Sync, "f")
			if took := time.Since(began); errno != syscall.Errno(0) || took != want {
				t.Errorf("%s: got %v after %v, want success after %v", r.Name, errno, took, want)
			}
		})
	}
}
