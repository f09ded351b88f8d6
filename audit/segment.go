package audit

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/klauspost/compress/zstd"
)

// A boundary is the position before a trusted record. That record's hash covers the hash of the one before it, and so all earlier ones.
type boundary struct {
	prev   Head      // of the record before it; its number is 0 at the start of the log
	at     time.Time // of the trusted record
	header bool      // the trusted record begins a file
}

func boundaryOf(l *link) boundary {
	return boundary{prev: Head{Seq: l.head.Seq - 1, Hash: l.prev}, at: l.time(), header: l.is(typeHeader)}
}

// seq returns the number of the trusted record.
func (b boundary) seq() uint64 { return b.prev.Seq + 1 }

// A segment is a verified run of archived records: a whole file, or as much of its end as fits into memory. It is never changed.
type segment struct {
	first boundary
	// late has the ids of the responses whose request records are older than the segment.
	late map[string]bool

	// The cache drops these fields, and keeps the others for searches that only pass the segment.
	frames     []frame         // the oldest first
	size       int             // of the frames
	unanswered map[string]bool // the ids of the request records that have no response in the segment
}

// A frame has about frameSize bytes of whole lines, compressed.
type frame struct {
	first boundary
	data  []byte
}

// lines decompresses the frame into a buffer.
func (f frame) lines(buffer []byte) ([]byte, error) {
	frames, err := decoder()
	if err != nil {
		return nil, err
	}
	return frames.DecodeAll(f.data, buffer[:0])
}

// An unverifiedError says how an archived file differs from the records that the chain requires. It quotes nothing from the file.
type unverifiedError string

func (e unverifiedError) Error() string { return string(e) }

func unverified(format string, args ...any) error {
	return unverifiedError(fmt.Sprintf(format, args...))
}

// A segmentReader verifies an archived file as it arrives.
type segmentReader struct {
	start    uint64    // the number in the file's name
	end      boundary  // where the segment ends
	maxSize  int       // of its frames; older ones are dropped
	progress func(int) // gets the length of each line that continues the chain

	segment segment
	encoder *zstd.Encoder
	first   boundary // of the lines in pending
	pending []byte
}

// read returns a segment only if the records form one chain from start to end. Nothing is trusted before the last hash has matched,
// because anyone can compute a chain. The chain also bounds the work: a file can have no more lines than the numbers allow.
func (r *segmentReader) read(file io.Reader) (*segment, error) {
	var err error
	r.encoder, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(frameSize), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		return nil, err
	}
	lines := bufio.NewReaderSize(file, maxLine)
	head := Head{Seq: r.start - 1}
	for head.Seq < r.end.prev.Seq {
		head, err = r.readRecord(lines, head)
		if err != nil {
			return nil, err
		}
	}
	if head != r.end.prev {
		return nil, unverified("record %d does not link to its last record, so the file was rewritten or is from another log", r.end.seq())
	}
	if r.end.header {
		if err := expectEnd(lines); err != nil {
			return nil, err
		}
	}
	r.flush()
	s := r.segment
	s.first = s.frames[0].first
	if err := s.pairRequests(); err != nil {
		return nil, err
	}
	return &s, nil
}

// readRecord adds the record after prev, and returns its head.
func (r *segmentReader) readRecord(lines *bufio.Reader, prev Head) (Head, error) {
	seq := prev.Seq + 1
	line, err := lines.ReadSlice('\n')
	switch {
	case err == io.EOF:
		return Head{}, unverified("records %d to %d are missing, so the file was truncated or the next one was deleted", seq, r.end.prev.Seq)
	case err == bufio.ErrBufferFull:
		return Head{}, unverified("the line of record %d is too long", seq)
	case err != nil:
		return Head{}, err
	}
	l, err := parse(line[:len(line)-1])
	switch {
	case err != nil:
		return Head{}, unverified("the line of record %d is not a record", seq)
	case !l.intact:
		return Head{}, unverified("record %d does not match its hash", seq)
	case l.head.Seq != seq:
		return Head{}, unverified("it has record %d in place of record %d", l.head.Seq, seq)
	case seq > r.start && l.prev != prev.Hash:
		return Head{}, unverified("record %d does not link to the one before it", seq)
	}
	if len(r.pending) == 0 {
		r.first = boundaryOf(&l)
	}
	r.pending = append(r.pending, line...)
	if len(r.pending) >= frameSize {
		r.flush()
	}
	r.progress(len(line))
	return l.head, nil
}

func expectEnd(lines *bufio.Reader) error {
	_, err := lines.ReadByte()
	switch {
	case err == nil:
		return unverified("it continues after its last record")
	case errors.Is(err, io.EOF):
		return nil
	}
	return err
}

// flush turns the pending lines into a frame.
func (r *segmentReader) flush() {
	if len(r.pending) == 0 {
		return
	}
	s := &r.segment
	data := bytes.Clone(r.encoder.EncodeAll(r.pending, nil)) // the encoder allocates room for all of the input
	s.frames = append(s.frames, frame{r.first, data})
	s.size += len(data)
	r.pending = r.pending[:0]
	for s.size > r.maxSize && len(s.frames) > 1 {
		s.size -= len(s.frames[0].data)
		s.frames[0] = frame{}
		s.frames = s.frames[1:]
	}
}

// maxLate bounds segment.late, which a node keeps for each file. A request whose response is beyond it appears twice in a page.
const maxLate = 1024

// pairRequests fills in late and unanswered, so that a search never needs two segments in memory to find a request's response.
func (s *segment) pairRequests() error {
	s.late = map[string]bool{}
	s.unanswered = map[string]bool{}
	var block []byte
	for _, f := range s.frames {
		var err error
		block, err = f.lines(block)
		if err != nil {
			return err
		}
		for line := range records(block) {
			switch Type(valueOf(line, `"type":"`)) {
			case TypeRequest:
				s.unanswered[requestIDOf(line)] = true
			case TypeResponse:
				id := requestIDOf(line)
				if !s.unanswered[id] && len(s.late) < maxLate {
					s.late[id] = true
				}
				delete(s.unanswered, id)
			}
		}
	}
	return nil
}

const requestIDField = `,"request_id":"`

// requestIDOf returns the id as it is written in a line.
func requestIDOf(line []byte) string { return string(valueOf(line, requestIDField)) }
