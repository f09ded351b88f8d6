package audit

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const looseFor = 10 * time.Millisecond

// looseLog counts its syncs, and fails them while broken is set.
func looseLog(t *testing.T, fsys *memFS, broken *atomic.Bool) (l *Log, syncs *atomic.Int64) {
	o := testOptions(fsys)
	o.SyncEvery, o.Now = looseFor, time.Now
	l, syncs = mustOpen(t, o), new(atomic.Int64)
	fsys.fail = func(_ int, op string) error {
		if op != "sync" {
			return nil
		}
		syncs.Add(1)
		if broken != nil && broken.Load() {
			return syscall.EIO
		}
		return nil
	}
	return l, syncs
}

func pass(d time.Duration) {
	<-time.After(d) // on the bubble's clock
	synctest.Wait()
}

func TestLooseRecordsShareOneSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := newMemFS(1)
		l, syncs := looseLog(t, fsys, nil)
		before := l.Head()
		mustAppend(t, l, 0, 20)
		if found, _ := ids(t, fsys, Filter{}); !slices.Contains(found, "r19") || syncs.Load() != 0 || l.Head() != before {
			t.Errorf("before the sync: the file has %v, %d syncs, and the head for anchors is %v", found, syncs.Load(), l.Head())
		}
		pass(looseFor)
		if syncs.Load() != 1 || l.Head().Seq != before.Seq+20 {
			t.Errorf("after it: %d syncs, and the head is %v", syncs.Load(), l.Head())
		}
		pass(time.Minute)
		mustVerify(t, fsys.crash(), l.Head())
		if syncs.Load() != 1 {
			t.Errorf("an idle log has synced %d times", syncs.Load()-1)
		}
	})
}

// However much is unsynced, a power failure looks like a torn write rather than tampering, and loses nothing that was anchored.
func TestPowerCutAmongLooseRecords(t *testing.T) {
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			fsys := newMemFS(seed)
			l, _ := looseLog(t, fsys, nil)
			mustAppend(t, l, 0, 3)
			pass(looseFor)
			mustAppend(t, l, 3, []int{2, 40, 4000}[seed%3])
			after, ev := fsys.crash(), &events{}
			o := testOptions(after)
			o.Notify, o.Anchor = ev.notify, l.Head()
			again := mustOpen(t, o)
			mustVerify(t, after, o.Anchor, again.Head())
			if ev.count(EventTampered) != 0 || o.Anchor.Seq < 4 {
				t.Errorf("seed %d, anchor %d: %v", seed, o.Anchor.Seq, ev.all)
			}
		})
	}
}

func TestFailedSyncOfLooseRecordsIsCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys, broken := newMemFS(1), new(atomic.Bool)
		l, _ := looseLog(t, fsys, broken)
		mustAppend(t, l, 0, 5)
		broken.Store(true)
		pass(looseFor)
		if l.Works() || l.Append(context.Background(), entry("refused")) == nil {
			t.Error("the log goes on after a failed sync")
		}
		broken.Store(false)
		pass(retryEvery)
		mustAppend(t, l, 5, 1)
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		text := string(fsys.crash().bytes(testPath))
		mustVerify(t, fsys, l.Head())
		if !strings.Contains(text, fmt.Sprintf(`"lost":%d`, 5+1)) || !strings.Contains(text, `"r5"`) {
			t.Errorf("the log is\n%s", text)
		}
	})
}
