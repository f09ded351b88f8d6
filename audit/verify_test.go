package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// sample makes a log of several files and returns it with the anchors taken on the
// way.
func sample(t testing.TB, n int, maxSize int64) (fsys *memFS, anchors []Head) {
	t.Helper()
	fsys = newMemFS(7)
	o := testOptions(fsys)
	o.MaxSize = maxSize
	l := mustOpen(t, o)
	for i := range n {
		mustAppend(t, l, i, 1)
		if i%5 == 4 || i == n-1 {
			anchors = append(anchors, l.Head())
		}
	}
	return fsys, anchors
}

// lineAt is a line of a log taken apart.
type lineAt struct {
	file string
	text string // without its end
}

func lines(t testing.TB, fsys *memFS) (all []lineAt) {
	for _, file := range mustFiles(t, fsys) {
		for line := range strings.Lines(string(fsys.bytes(file))) {
			all = append(all, lineAt{file, strings.TrimSuffix(line, "\n")})
		}
	}
	return all
}

// rebuilt returns a file system with the lines in their files.
func rebuilt(files []string, all []lineAt) *memFS {
	fsys := newMemFS(1)
	for _, file := range files {
		var b strings.Builder
		for _, l := range all {
			if l.file == file {
				b.WriteString(l.text + "\n")
			}
		}
		fsys.put(file, []byte(b.String()))
	}
	return fsys
}

// An untouched log has no fault, with its anchors and without, whole or live.
func TestVerifyUntouched(t *testing.T) {
	fsys, anchors := sample(t, 40, 4000)
	r := mustVerify(t, fsys, anchors...)
	if r.Files < 5 || r.First != 1 || r.Last != anchors[len(anchors)-1] || r.Node != "n1" || r.Cluster != "c1" || r.Records != r.Last.Seq {
		t.Errorf("report %+v", r)
	}
	mustVerify(t, fsys)
	files := mustFiles(t, fsys)
	rand.Shuffle(len(files), func(i, j int) { files[i], files[j] = files[j], files[i] })
	if _, err := Verify(context.Background(), VerifyOptions{FS: fsys, Files: files, Anchors: anchors}); err != nil {
		t.Errorf("files in another order: %v", err)
	}
}

// Any single change to a log is found and the first bad record named: an edited
// byte, a line removed, inserted, repeated or swapped, an end cut off, at any place,
// in thousands of random logs.
func TestVerifyFindsAnyChange(t *testing.T) {
	seeds := uint64(6000)
	if testenv.Short(t) {
		seeds = 500
	}
	type built struct {
		fsys    *memFS
		anchors []Head
	}
	var samples []built
	for i := range 12 {
		fsys, anchors := sample(t, 3+i*3, int64(2500+700*i))
		samples = append(samples, built{fsys, anchors})
	}
	kinds := map[string]int{}
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 9))
		s := samples[rng.IntN(len(samples))]
		files, all := mustFiles(t, s.fsys), lines(t, s.fsys)
		kind, want, changed := tamper(rng, files, all)
		_, err := Verify(context.Background(), VerifyOptions{FS: changed, Files: mustFiles(t, changed), Anchors: s.anchors, Whole: true})
		if kind == forged && !slices.ContainsFunc(s.anchors, func(a Head) bool { return a.Seq == want }) {
			want++ // only the record behind it can tell
		}
		var fault *Fault
		if !errors.As(err, &fault) {
			t.Fatalf("seed %d, %s at record %d: got %v", seed, kind, want, err)
		}
		if fault.Seq != want {
			t.Fatalf("seed %d: %s at record %d: got %v\n", seed, kind, want, fault)
		}
		kinds[kind]++
	}
	t.Log(kinds)
	if len(kinds) < 9 {
		t.Errorf("only %v were tried", kinds)
	}
}

// tamper changes one thing and returns the number of the first record that is not
// where and what it was.
func tamper(rng *rand.Rand, files []string, all []lineAt) (kind string, seq uint64, fsys *memFS) {
	i := rng.IntN(len(all))
	seq = uint64(i) + 1
	switch rng.IntN(9) {
	case 0:
		kind = "edited byte"
		b := []byte(all[i].text)
		at := rng.IntN(len(b))
		old := b[at]
		for b[at] == old || b[at] == '\n' {
			b[at] = byte(rng.IntN(256))
		}
		all[i].text = string(b)
	case 1:
		kind = "inserted byte"
		at := rng.IntN(len(all[i].text) + 1)
		all[i].text = all[i].text[:at] + string(rune('!'+rng.IntN(90))) + all[i].text[at:]
	case 2:
		kind = "removed byte"
		at := rng.IntN(len(all[i].text))
		all[i].text = all[i].text[:at] + all[i].text[at+1:]
	case 3:
		kind = forged
		all[i].text = forge(all[i].text)
	case 4:
		kind = "removed lines"
		n := 1 + rng.IntN(min(3, len(all)-i))
		all = slices.Delete(all, i, i+n)
	case 5:
		kind = "repeated line"
		j := rng.IntN(len(all))
		all = slices.Insert(all, i, lineAt{all[i].file, all[j].text})
		if i == j {
			seq++ // the first of the two is the right one
		}
	case 6:
		kind = "inserted garbage"
		all = slices.Insert(all, i, lineAt{all[i].file, fmt.Sprintf(`{"seq":%d,"x":%d}`, i, rng.Uint32())})
	case 7:
		kind = "swapped lines"
		j := rng.IntN(len(all))
		for j == i {
			j = rng.IntN(len(all))
		}
		all[i].text, all[j].text = all[j].text, all[i].text
		seq = uint64(min(i, j)) + 1
	case 8:
		kind = "cut off within a line"
		fsys = rebuilt(files, all[:i])
		cut := all[i].text[:rng.IntN(len(all[i].text)+1)]
		fsys.put(all[i].file, append(fsys.bytes(all[i].file), cut...))
		if i == 0 {
			seq = 0 // no record is left to say which
		}
		return kind, seq, fsys
	}
	return kind, seq, rebuilt(files, all)
}

const forged = "edited and hashed anew"

// forge changes a record and gives it the right hash.
func forge(text string) string {
	l, err := parse([]byte(text))
	if err != nil {
		panic(err)
	}
	body := bytes.Replace(l.body, []byte("2026"), []byte("2027"), 1)
	line, _ := seal(nil, Head{l.head.Seq - 1, l.prev}, l.synced, body)
	return strings.TrimSuffix(string(line), "\n")
}

// A forged record that is anchored, or the last one, is named itself.
func TestVerifyForgedAtAnchor(t *testing.T) {
	fsys, anchors := sample(t, 20, 1<<20)
	all := lines(t, fsys)
	i := int(anchors[1].Seq) - 1
	all[i].text = forge(all[i].text)
	_, err := verify(t, rebuilt(mustFiles(t, fsys), all), anchors...)
	var fault *Fault
	if !errors.As(err, &fault) || fault.Kind != FaultAnchor || fault.Seq != anchors[1].Seq {
		t.Errorf("got %v", err)
	}
}

// Rewriting the log from some record on is detected by the next anchor, and only by it.
func TestVerifyRewritten(t *testing.T) {
	fsys, anchors := sample(t, 20, 1<<20)
	all := lines(t, fsys)
	head := Head{}
	for i := range all {
		l, _ := parse([]byte(all[i].text))
		body := l.body
		if i == 9 {
			body = bytes.Replace(body, []byte("userpass-ada"), []byte("userpass-eve"), 1)
		}
		var line []byte
		line, head = seal(nil, head, l.synced, body)
		all[i].text = strings.TrimSuffix(string(line), "\n")
	}
	changed := rebuilt(mustFiles(t, fsys), all)
	if _, err := verify(t, changed); err != nil {
		t.Errorf("without anchors a rewritten log is in order, got %v", err)
	}
	var next Head
	for _, a := range anchors {
		if a.Seq >= 10 {
			next = a
			break
		}
	}
	_, err := verify(t, changed, anchors...)
	var fault *Fault
	if !errors.As(err, &fault) || fault.Kind != FaultAnchor || fault.Seq != next.Seq {
		t.Errorf("got %v, want an anchor fault at %d", err, next.Seq)
	}
}

// The first record follows nothing. One that names a record before it is not the first that was
// written.
func TestVerifyFirstRecord(t *testing.T) {
	fsys, _ := sample(t, 3, 1<<20)
	all := lines(t, fsys)
	head := Head{Hash: Hash{1}}
	for i := range all {
		l, err := parse([]byte(all[i].text))
		if err != nil {
			t.Fatal(err)
		}
		var line []byte
		line, head = seal(nil, head, l.synced, l.body)
		all[i].text = strings.TrimSuffix(string(line), "\n")
	}
	_, err := verify(t, rebuilt(mustFiles(t, fsys), all))
	var fault *Fault
	if !errors.As(err, &fault) || fault.Kind != FaultUnlinked || fault.Seq != 1 {
		t.Errorf("got %v, want that record 1 follows another", err)
	}
}

// A missing file is detected: the first by the header's retention record, the last by an anchor.
func TestVerifyMissingFile(t *testing.T) {
	fsys, anchors := sample(t, 40, 4000)
	files := mustFiles(t, fsys)
	for i := range files {
		b, err := probe(fsys, files[i])
		if err != nil {
			t.Fatal(err)
		}
		rest := slices.Delete(slices.Clone(files), i, i+1)
		_, err = Verify(context.Background(), VerifyOptions{FS: fsys, Files: rest, Anchors: anchors, Whole: true})
		var fault *Fault
		if !errors.As(err, &fault) || fault.Seq != b.start {
			t.Errorf("without %s, which begins with record %d: %v", files[i], b.start, err)
		}
	}
	r, err := Verify(context.Background(), VerifyOptions{FS: fsys, Files: files[3:4], Anchors: anchors})
	if fault := new(Fault); !errors.As(err, &fault) || fault.Kind != FaultTruncated || r.Before == 0 {
		t.Errorf("one file against later anchors: %v, %+v", err, r)
	}
	if _, err := Verify(context.Background(), VerifyOptions{FS: fsys, Files: files[3:4]}); err != nil {
		t.Errorf("one file by itself: %v", err)
	}
}

// An incomplete line is tolerated only in the last file of a live log.
func TestVerifyLive(t *testing.T) {
	fsys, anchors := sample(t, 40, 4000)
	files := mustFiles(t, fsys)
	half := fmt.Appendf(nil, `{"seq":%d,"prev":"`, anchors[len(anchors)-1].Seq+1)
	last := files[len(files)-1]
	fsys.put(last, append(fsys.bytes(last), half...))
	o := VerifyOptions{FS: fsys, Files: files, Anchors: anchors, Live: true}
	if _, err := Verify(context.Background(), o); err != nil {
		t.Error(err)
	}
	fsys.put(files[0], append(fsys.bytes(files[0]), half...))
	_, err := Verify(context.Background(), o)
	if fault := new(Fault); !errors.As(err, &fault) || fault.Kind != FaultTorn || fault.File != files[0] {
		t.Errorf("got %v", err)
	}
}

// Without anchors too, a live log with an overwritten or shortened file has a fault in that file, wherever the file is.
func TestVerifyFindsOverwrittenFiles(t *testing.T) {
	fill := func(with byte, from func(size int) int) func([]byte) []byte {
		return func(b []byte) []byte {
			at := from(len(b))
			return append(b[:at], bytes.Repeat([]byte{with}, len(b)-at)...)
		}
	}
	all, half, end := func(int) int { return 0 }, func(n int) int { return n / 2 }, func(n int) int { return n - 20 }
	for name, damage := range map[string]func([]byte) []byte{
		"zeros":                  fill(0, all),
		"half zeros":             fill(0, half),
		"zeros at the end":       fill(0, end),
		"zeros in the middle":    func(b []byte) []byte { clear(b[len(b)/3 : len(b)/2]); return b },
		"letters":                fill('x', all),
		"ones at the end":        fill(0xff, end),
		"another last byte":      fill('x', func(n int) int { return n - 1 }),
		"empty":                  func([]byte) []byte { return nil },
		"cut within the header":  func(b []byte) []byte { return b[:5] },
		"a record out of place":  func(b []byte) []byte { return append(b, `{"seq":999,"prev":"`...) },
		"garbage after a record": func(b []byte) []byte { return append(b, "garbage"...) },
	} {
		for _, records := range []int{1, 40} {
			fsys, _ := sample(t, records, 4000)
			files := mustFiles(t, fsys)
			for _, file := range files {
				intact := bytes.Clone(fsys.bytes(file))
				fsys.put(file, damage(bytes.Clone(intact)))
				r, err := Verify(t.Context(), VerifyOptions{FS: fsys, Files: files, Live: true})
				if fault := new(Fault); !errors.As(err, &fault) || fault.File != file || r.TornBytes != 0 {
					t.Errorf("%s in %s of %d files: got %v and %d torn bytes, want a fault there", name, file, len(files), err, r.TornBytes)
				}
				fsys.put(file, intact)
			}
		}
	}
	if _, err := Verify(t.Context(), VerifyOptions{Live: true}); !errors.As(err, new(*Fault)) {
		t.Errorf("without any record: got %v, want a fault", err)
	}
}

// A write that was interrupted at any byte is tolerated, and reported.
func TestVerifyReportsATornWrite(t *testing.T) {
	fsys, _ := sample(t, 3, 1<<20)
	text := bytes.Clone(fsys.bytes(testPath))
	last := bytes.LastIndexByte(text[:len(text)-1], '\n') + 1
	for end := last; end < len(text); end++ {
		fsys.put(testPath, text[:end])
		if r, err := Verify(t.Context(), VerifyOptions{FS: fsys, Files: []string{testPath}, Live: true}); err != nil || r.TornBytes != end-last {
			t.Fatalf("got %v and %d torn bytes, want %d", err, r.TornBytes, end-last)
		}
	}
}

// Files of two nodes do not verify as one log.
func TestVerifyForeign(t *testing.T) {
	fsys, _ := sample(t, 5, 1<<20)
	o := testOptions(fsys)
	o.Path, o.Node = "d/other.log", "n2"
	mustAppend(t, mustOpen(t, o), 0, 2)
	r, err := Verify(context.Background(), VerifyOptions{FS: fsys, Files: []string{testPath, "d/other.log"}})
	if err == nil || !slices.ContainsFunc(r.Faults, func(f *Fault) bool { return f.Kind == FaultForeign }) {
		t.Errorf("got %v, %v", err, r.Faults)
	}
}

// Verify needs memory for a line, not for a log, and reads at the speed of a disk.
func BenchmarkVerify(b *testing.B) {
	dir := b.TempDir()
	l := mustOpen(b, Options{Path: filepath.Join(dir, "audit.log"), Node: "n", Cluster: "c", Hash: testHasher})
	var body []byte
	body = entry("bench").body(body, "n", time.Now(), testHasher)
	head, out := l.Head(), []byte(nil)
	for len(out) < 64<<20 {
		out, head = seal(out, head, false, body)
	}
	if err := l.Close(); err != nil {
		b.Fatal(err)
	}
	f, err := os.OpenFile(filepath.Join(dir, "audit.log"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		b.Fatal(err)
	}
	if _, err := f.Write(out); err != nil {
		b.Fatal(err)
	}
	b.SetBytes(int64(len(out)))
	b.ReportAllocs()
	for b.Loop() {
		r, err := Verify(context.Background(), VerifyOptions{Files: []string{f.Name()}, Anchors: []Head{head}})
		if err != nil || r.Anchored != 1 {
			b.Fatal(err)
		}
	}
}
