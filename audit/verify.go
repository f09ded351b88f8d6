package audit

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"unicode/utf8"
)

// VerifyOptions name the files and anchors to verify.
type VerifyOptions struct {
	FS FS // nil: Disk
	// Files are those of one node's log, in any order; see Files.
	Files []string
	// Anchors are heads that this log is known to have had, in any order. Without them Verify cannot notice that the end of the log
	// was truncated or rewritten.
	Anchors []Head
	// Live tolerates a last line that is the beginning of the next record, because the log is being written or its node was killed.
	Live bool
	// Whole reports a fault if the oldest files that the log should still have are missing.
	Whole bool
}

// Report is what Verify found.
type Report struct {
	Files   int    `json:"files"`
	Records uint64 `json:"records"` // intact ones
	Bytes   int64  `json:"bytes"`
	Node    string `json:"node"`
	Cluster string `json:"cluster"`
	First   uint64 `json:"first"` // the record that the files begin with
	Last    Head   `json:"last"`
	// Oldest is the oldest record that the log kept when its last file began.
	Oldest uint64 `json:"oldest"`
	// Anchored is how many anchors matched a record. Before is how many are older than First: the files say
	// nothing about them.
	Anchored int `json:"anchored"`
	Before   int `json:"before"`

	// Cuts and Recoveries are the node's own reports of crashes and failing disks. They are not faults, as long as the anchors
	// agree.
	Cuts       []Cut      `json:"cuts,omitempty"`
	Recoveries []Recovery `json:"recoveries,omitempty"`
	// TornBytes is the length of the incomplete last record that VerifyOptions.Live tolerated.
	TornBytes int `json:"torn_bytes,omitempty"`

	// Faults are in the order of the log, the first one first, at most maxFaults of
	// FaultCount. Those after the first may be its consequences.
	Faults     []*Fault `json:"faults,omitempty"`
	FaultCount int      `json:"fault_count"`
}

// maxFaults bounds the report on a file that is not a log at all.
const maxFaults = 100

// Verify reads files once, in constant memory, and checks every record against its
// hash, the chain and the anchors. It needs no key and no cluster.
//
// The error is nil if nothing is wrong, the first *Fault if the log is not as it was
// written, and another error if it could not be read to its end.
func Verify(ctx context.Context, o VerifyOptions) (Report, error) {
	v := &verifier{fs: orDisk(o.FS), live: o.Live, anchors: slices.Clone(o.Anchors)}
	slices.SortStableFunc(v.anchors, func(a, b Head) int { return cmp.Compare(a.Seq, b.Seq) })
	files := order(v.fs, o.Files)
	for i, name := range files {
		if err := v.read(ctx, name, i == len(files)-1); err != nil {
			return v.report, err
		}
	}
	v.finish(o.Whole)
	if len(v.report.Faults) > 0 {
		return v.report, v.report.Faults[0]
	}
	return v.report, nil
}

type verifier struct {
	fs      FS
	live    bool
	anchors []Head // those not reached yet, by number
	report  Report

	file       string
	last       bool // the current file is the last one
	at         textLine
	expect     uint64 // the expected sequence number; 0 if unknown
	prev       Hash   // of the record before, if linked
	linked     bool
	outOfChain bool // the line before was damaged, so expect is a guess
}

func (v *verifier) read(ctx context.Context, name string, last bool) error {
	v.file, v.last, v.at = name, last, textLine{}
	b, err := probe(v.fs, name)
	if err != nil {
		return err
	}
	if v.report.Files == 0 {
		v.expect = b.start
	}
	v.report.Files++
	f, err := openRecords(v.fs, name)
	if err != nil {
		return fmt.Errorf("opening audit file: %w", err)
	}
	defer f.Close()
	lines := newLineReader(f, 0, b.size)
	for {
		if v.report.Records%1024 == 0 && ctx.Err() != nil {
			return fmt.Errorf("verifying audit log: %w", context.Cause(ctx))
		}
		line, err := lines.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("reading audit file %s: %w", name, err)
		}
		v.at = line
		v.line()
	}
	if v.at.n == 0 {
		v.at.n = 1
		v.fault(FaultHeader, v.expect, "the file is empty")
	}
	v.report.Bytes += lines.off
	return nil
}

func (v *verifier) fault(kind FaultKind, seq uint64, format string, args ...any) {
	v.report.FaultCount++
	if len(v.report.Faults) < maxFaults {
		v.report.Faults = append(v.report.Faults, &Fault{
			Kind: kind, File: v.file, Line: v.at.n, Offset: v.at.off, Seq: seq, Detail: fmt.Sprintf(format, args...),
		})
	}
}

// line verifies one line.
func (v *verifier) line() {
	l, err := parse(v.at.text)
	switch {
	case !v.at.ending:
		v.unterminated()
	case v.at.long || err != nil:
		v.fault(FaultUnreadable, v.expect, "the line is not a record")
		v.stray()
	case !l.intact:
		v.fault(FaultEdited, cmp.Or(v.expect, l.head.Seq), "its contents do not match its hash")
		v.stray()
	default:
		v.record(&l)
	}
}

// unterminated verifies a line that ends with its file. A write cannot tear a header, which is synced before its file is named.
//
// Zeros are a fault even at the end of the log. A power failure can leave them in place of the last write, but they look the same
// as acknowledged records that were overwritten. The node decides that with its anchor when it opens the log.
func (v *verifier) unterminated() {
	switch {
	case bytes.IndexByte(v.at.text, 0) >= 0:
		v.fault(FaultTorn, v.expect, "the last line has no end, and contains zeros")
	case !v.live || !v.last || v.at.n == 1:
		v.fault(FaultTorn, v.expect, "the last line has no end")
	case v.at.long || !beginsRecord(v.at.text, v.report.Last):
		v.fault(FaultTorn, v.expect, "the last line has no end, and is not the beginning of the next record")
	default:
		v.report.TornBytes = len(v.at.text)
	}
}

// beginsRecord reports whether text can be a prefix of the line that follows head.
func beginsRecord(text []byte, head Head) bool {
	start := fmt.Appendf(nil, `%s%d%s%v",`, lineSeq, head.Seq+1, linePrev, head.Hash)
	if n := min(len(text), len(start)); !bytes.Equal(text[:n], start[:n]) {
		return false
	}
	if l, err := parse(text); err == nil && l.intact {
		return true // only the newline is missing
	}
	for rest := text; utf8.FullRune(rest); {
		r, size := utf8.DecodeRune(rest)
		if r == utf8.RuneError && size == 1 {
			return false
		}
		rest = rest[size:]
	}
	return errors.Is(json.NewDecoder(bytes.NewReader(text)).Decode(new(json.RawMessage)), io.ErrUnexpectedEOF)
}

// stray resumes after a damaged line.
func (v *verifier) stray() {
	v.outOfChain, v.linked = true, false
	if v.expect > 0 {
		v.expect++
	}
}

// record checks the position of an intact record in the chain, and continues from that record either way.
func (v *verifier) record(l *link) {
	broken := false
	if v.at.n == 1 || l.is(typeHeader) {
		broken = v.header(l)
	}
	seq := l.head.Seq
	switch {
	case broken:
	case v.expect > 0 && seq != v.expect && !v.outOfChain:
		v.fault(FaultPlace, v.expect, "found record %d instead", seq)
	case v.linked && seq == v.expect && l.prev != v.prev, seq == 1 && l.prev != Hash{}:
		v.fault(FaultUnlinked, seq, "it follows a record of hash %v", l.prev)
	}
	v.anchor(l.head)
	v.account(l)
	v.expect, v.prev, v.linked, v.outOfChain = seq+1, l.head.Hash, true, false
	v.report.Last = l.head
}

// header checks the first record of a file. broken means that the chain is interrupted here, so its position is not checked.
func (v *verifier) header(l *link) (broken bool) {
	h, err := l.header()
	switch {
	case err != nil:
		missing := v.expect
		if v.report.Files == 1 { // in the first file, only its lines show where the log begins
			missing = min(missing, max(l.head.Seq, 2)-1)
		}
		v.fault(FaultHeader, missing, "the file begins with record %d", l.head.Seq)
		return true
	case v.at.n > 1:
		v.fault(FaultHeader, v.expect, "unexpected header within the file")
	case h.Format != Format:
		v.fault(FaultFormat, l.head.Seq, "format %d", h.Format)
	}
	switch {
	case v.report.Node == "":
		v.report.Node, v.report.Cluster = h.Node, h.Cluster
	case v.report.Node != h.Node || v.report.Cluster != h.Cluster:
		v.fault(FaultForeign, l.head.Seq, "it belongs to node %q, cluster %q", h.Node, h.Cluster)
	}
	v.report.Oldest = h.Oldest
	if h.Break != nil {
		v.fault(FaultBreak, l.head.Seq, "the node found %q: %q", h.Break.File, h.Break.Why)
		return true
	}
	return false
}

// anchor compares a record with the anchors that name it.
func (v *verifier) anchor(head Head) {
	if v.report.First == 0 {
		v.report.First = head.Seq
	}
	for len(v.anchors) > 0 && v.anchors[0].Seq <= head.Seq {
		a := v.anchors[0]
		v.anchors = v.anchors[1:]
		switch {
		case a == head:
			v.report.Anchored++
		case a.Seq == head.Seq:
			v.fault(FaultAnchor, head.Seq, "hash %v was anchored", a.Hash)
		case a.Seq < v.report.First:
			v.report.Before++
		default:
			// The anchor is in a gap, which is reported separately.
		}
	}
}

func (v *verifier) account(l *link) {
	v.report.Records++
	switch {
	case l.is(typeCut):
		cut := Cut{}
		if decodeBody(l.body, &cut) == nil && len(v.report.Cuts) < maxFaults {
			cut.Seq = l.head.Seq
			v.report.Cuts = append(v.report.Cuts, cut)
		}
	case l.is(typeRecovery):
		recovery := Recovery{}
		if decodeBody(l.body, &recovery) == nil && len(v.report.Recoveries) < maxFaults {
			recovery.Seq = l.head.Seq
			v.report.Recoveries = append(v.report.Recoveries, recovery)
		}
	}
}

func (v *verifier) finish(whole bool) {
	if n := len(v.anchors); n > 0 {
		v.at.n++
		v.at.off = v.report.Bytes
		v.fault(FaultTruncated, max(v.expect, 1), "the log ends before record %d, which was anchored", v.anchors[n-1].Seq)
	}
	if v.report.Records == 0 && v.report.FaultCount == 0 {
		v.fault(FaultHeader, 0, "there is no record to verify")
	}
	if r := &v.report; whole && r.Oldest > 0 && r.First > r.Oldest {
		r.FaultCount++
		first := &Fault{Kind: FaultStart, File: v.file, Seq: r.Oldest,
			Detail: fmt.Sprintf("the log keeps records from %d on, and begins with %d", r.Oldest, r.First)}
		r.Faults = slices.Insert(r.Faults, 0, first)
	}
}
