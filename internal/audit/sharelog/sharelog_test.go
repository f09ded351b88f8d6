package sharelog

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
)

type memoryFile struct{ text []byte }

func (f *memoryFile) Read() ([]byte, error)   { return f.text, nil }
func (f *memoryFile) Write(text []byte) error { f.text = text; return nil }
func (f *memoryFile) Remove() error           { return f.Write(nil) }

func TestWrongSharesAreCountedInBoundedSpace(t *testing.T) {
	for _, addresses := range []int{1, 100_000} {
		file := &memoryFile{}
		j := &Journal{file: file}
		for i := range 100_000 {
			n := i % addresses
			j.Add(Entry{Action: auditevent.SealReject, From: netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)}), Generation: uint32(i), Count: 1})
		}
		valid := Entry{Action: auditevent.SealAccept, From: netip.MustParseAddr("10.0.0.0"), Shares: []uint8{2}, Count: 1}
		j.Add(valid)
		if err := j.Drain(func(Entry) bool { return false }); err != nil || len(file.text) > 64<<10 || addresses == 1 && len(j.entries) > 20 {
			t.Fatalf("%d entries in %d bytes: %v", len(j.entries), len(file.text), err)
		}
		j, err := Open(file)
		if err != nil {
			t.Fatal(err)
		}
		var last Entry
		total := 0
		err = j.Drain(func(e Entry) bool { last, total = e, total+e.Count; return true })
		if err != nil || total != 100_001 || !last.repeats(valid) || file.text != nil {
			t.Errorf("got %d events, the last %+v, and the file has %q: %v", total, last, file.text, err)
		}
	}
}

func TestCheckNames(t *testing.T) {
	for names, valid := range map[string]bool{"ann,zoë@example.com": true, "ann,Ann": false, "ann,../bob": false, "ann,": false, "ann": false} {
		if err := CheckNames(strings.Split(names, ","), 2); (err == nil) != valid {
			t.Errorf("%s: %v", names, err)
		}
	}
}
