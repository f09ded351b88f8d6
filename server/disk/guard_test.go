package disk

import (
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/audit"
)

// smallDisk is a disk that other programs fill. The guard's reserve does not count as free.
type smallDisk struct {
	total, others int64
	guard         *Guard
}

func (s *smallDisk) free(string) (free, total uint64, err error) {
	left := s.total - s.others
	if s.guard != nil {
		left -= s.guard.reserve.Held()
	}
	return uint64(max(0, left)), uint64(s.total), nil
}

func guardOf(t *testing.T, disk *smallDisk) *Guard {
	t.Helper()
	d := NewGuard(filepath.Join(t.TempDir(), ReserveDir), "data directory", disk.free, slog.New(slog.DiscardHandler))
	disk.guard = d
	t.Cleanup(d.Close)
	return d
}

// As a disk fills, a node rejects first requests that add data, then non-vital entries, then vital ones. The reserve counts as
// free. It accepts everything again when space is freed.
func TestDiskFills(t *testing.T) {
	t.Parallel()
	disk := &smallDisk{total: 4 << 30}
	d := guardOf(t, disk)
	d.keepReserve(d.check())
	if held := d.reserve.Held(); held != reserveChunks*reserveChunk {
		t.Fatalf("%d bytes are in reserve", held)
	}
	for _, step := range []struct {
		left                   int64
		writes, entries, vital bool
	}{
		{1 << 30, true, true, true},
		{minFreeForWrites, true, true, true},
		{minFreeForWrites - 1, false, true, true},
		{minFreeForEntries - 1, false, false, true},
		{minFreeForEssential - 1, false, false, false},
		{1 << 30, true, true, true},
	} {
		disk.others = disk.total - step.left
		for disk.others+d.reserve.Held() > disk.total {
			d.Shrink()
		}
		d.check()
		if got := d.Writable() == nil; got != step.writes {
			t.Errorf("%d MiB left: writable %v", step.left>>20, got)
		}
		if entries, vital := d.HasRoom(0, false), d.HasRoom(0, true); entries != step.entries || vital != step.vital {
			t.Errorf("%d MiB left: room for entries %v, for vital ones %v", step.left>>20, entries, vital)
		}
	}
	if d.HasRoom(2<<30, false) {
		t.Error("there is room for more than is left")
	}
}

// A write on a full disk gets space from the reserve. When that is used up, it waits until space is freed or the node stops.
func TestReserveIsForFullDisks(t *testing.T) {
	t.Parallel()
	disk := &smallDisk{total: 4 << 30}
	d := guardOf(t, disk)
	d.keepReserve(d.check())
	disk.others = disk.total
	for range reserveChunks {
		d.releaseReserve()
	}
	if held := d.reserve.Held(); held != 0 {
		t.Errorf("%d bytes are still in reserve", held)
	}
	done := make(chan struct{})
	go func() { d.releaseReserve(); close(done) }()
	d.Close()
	<-done
	disk.others = 0
	d.keepReserve(d.check())
	if d.reserve.Held() != reserveChunks*reserveChunk {
		t.Errorf("with room again, %d bytes are in reserve", d.reserve.Held())
	}
}

// A node can start on a full disk by releasing its reserve.
func TestStartOnAFullDisk(t *testing.T) {
	t.Parallel()
	disk := &smallDisk{total: 4 << 30}
	d := guardOf(t, disk)
	d.keepReserve(d.check())
	disk.others = disk.total
	again := NewGuard(filepath.Join(d.dir, ReserveDir), "data directory", disk.free, d.logger)
	if held := again.reserve.Held(); held >= reserveChunks*reserveChunk {
		t.Errorf("%d bytes are still in reserve", held)
	}
}

// tightDisk fails one write as if it were full.
type tightDisk struct {
	audit.File
	full bool
}

func (f *tightDisk) Write(p []byte) (int, error) {
	if !f.full {
		return f.File.Write(p)
	}
	f.full = false
	n, err := f.File.Write(p[:len(p)/2])
	if err == nil {
		err = syscall.ENOSPC
	}
	return n, err
}

// An audit record that hits a full disk is still written, complete and once.
func TestAuditUsesTheReserve(t *testing.T) {
	t.Parallel()
	d := guardOf(t, &smallDisk{total: 4 << 30})
	d.keepReserve(d.check())
	name := filepath.Join(t.TempDir(), "log")
	f, err := audit.Disk.Open(name, audit.ModeCreate)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if n, err := (auditFile{&tightDisk{f, true}, d}).Write([]byte("one record\n")); n != 11 || err != nil {
		t.Errorf("wrote %d: %v", n, err)
	}
	if got, err := os.ReadFile(name); err != nil || string(got) != "one record\n" {
		t.Errorf("the file holds %q, %v", got, err)
	}
}

// A node with a fast-growing audit log has a larger reserve, because reads are still audited on a full disk. Requests that add
// data cannot use the reserve.
func TestReserveGrowsWithTheLog(t *testing.T) {
	t.Parallel()
	disk := &smallDisk{total: 40 << 30}
	d := guardOf(t, disk)
	d.Expect(200 << 20)
	d.keepReserve(d.check())
	held := d.reserve.Held()
	if held != 200<<20 {
		t.Fatalf("%d MiB are in reserve", held>>20)
	}
	disk.others = disk.total - held - spaceMargin
	d.check()
	if d.Writable() != nil {
		t.Error("there is room beside the reserve, and writes are refused")
	}
	disk.others++
	d.check()
	if d.Writable() == nil || !d.HasRoom(100<<20, false) {
		t.Error("the reserve is for all but what adds data")
	}
	d.Expect(1 << 40)
	disk.others = disk.total - held - 300<<20
	d.keepReserve(d.check())
	if d.reserve.Held() > 252<<20 {
		t.Errorf("of 500 MiB, %d are in reserve", d.reserve.Held()>>20)
	}
}

// Run creates no file after Close has returned, because the caller may then remove the directory, or give it to another node.
func TestCloseWaitsForRun(t *testing.T) {
	t.Parallel()
	d := guardOf(t, &smallDisk{total: 1 << 30})
	free, checking, done := d.free, make(chan struct{}), make(chan struct{})
	d.free = func(dir string) (uint64, uint64, error) {
		close(checking) // a second round would panic
		<-d.ended
		return free(dir)
	}
	go func() {
		defer close(done)
		d.Run()
	}()
	<-checking
	d.Close()
	if held := d.reserve.Held(); held != reserveChunks*reserveChunk {
		t.Errorf("Close returned while the reserve was growing: it has %d bytes", held)
	}
	<-done
	d.Run() // one that starts late does nothing
}
