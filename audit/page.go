package audit

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
)

// A PageQuery selects one page of a log. Its filter's Limit must be positive, and the order is always newest first.
type PageQuery struct {
	Filter      Filter
	Before      uint64 // only records with a lower sequence number; 0: from the newest
	SecretReads bool   // only requests that returned a stored secret or credentials
	HideRoutine bool   // omit reads below sys/ and lookups of the caller's own token, unless they were denied
	// Writes selects the requests that have changed something, or may have.
	Writes bool
	// Callers selects the requests of any of these names, display names or issuing logins. Unlike Filter.Who, they match only as a whole.
	Callers []string
}

// A Page has one record for each request: its response, or its request record if no response was recorded.
type Page struct {
	Records []Brief
	Before  uint64    // continues the search; 0: it is complete
	Reached time.Time // how far back an incomplete search got
	Damaged int       // matching lines that are not intact, and unreadable parts of files
	Begins  time.Time // as in Found
}

// Page searches the log. When ctx is done, it returns what it has found so far. Unlike Find, it checks only the hashes of the
// records that match.
func (l *Log) Page(ctx context.Context, q PageQuery) (*Page, error) {
	files, err := l.snapshot()
	if err != nil {
		return nil, err
	}
	defer files.close()
	p := newPager(files, q)
	scan := &backScan{snapshot: files, before: q.Before, since: q.Filter.Since, until: q.Filter.Until, visit: p.visit}
	if err := scan.run(ctx); err != nil {
		return nil, err
	}
	p.Damaged += scan.zeroed
	p.Begins = begins(files, files.files, q.Filter.Since)
	if scan.stopped {
		p.Page.Before, p.Reached = scan.before, scan.reached
	}
	return &p.Page, p.err
}

type pager struct {
	Page
	query    PageQuery
	files    *snapshot
	segments [][]byte // a matching path contains all of these
	names    [][]byte // a matching caller contains one of these
	callers  [][]byte // the caller in lower case contains one of these
	lowered  []byte   // a buffer for that
	actions  [][]byte // a record with a matching event contains one of these
	err      error
}

func newPager(files *snapshot, q PageQuery) *pager {
	p := &pager{query: q, files: files}
	f := &p.query.Filter
	*f = newQuery(context.Background(), nil, *f).filter
	for _, segment := range slices.Backward(strings.FieldsFunc(f.Path, func(c rune) bool { return c == '/' || c == '*' || c == '+' })) {
		p.segments = append(p.segments, appendEscaped(nil, segment, maxPath))
	}
	for name := range strings.SplitSeq(f.Event, ",") {
		p.actions = append(p.actions, []byte(`{"action":"`+strings.TrimPrefix(name, auditevent.All)))
	}
	for _, name := range q.Callers {
		p.callers = append(p.callers, bytes.ToLower(append(appendEscaped([]byte(`:"`), name, maxWord), '"')))
	}
	if !IsHash(f.Who) {
		for _, name := range f.names() {
			longest := slices.MaxFunc(strings.Split(name, "*"), func(a, b string) int { return len(a) - len(b) })
			p.names = append(p.names, appendEscaped(nil, longest, maxWord))
		}
	}
	return p
}

// candidate rejects most lines that do not match, without decoding them.
func (p *pager) candidate(e *envelope) bool {
	q, f := &p.query, &p.query.Filter
	if f.wantsEvents() {
		_, events, _ := bytes.Cut(e.rest, []byte(eventsField))
		if !slices.ContainsFunc(p.actions, func(action []byte) bool { return bytes.Contains(events, action) }) {
			return false
		}
	}
	if q.Writes && !e.mayHaveWritten() || p.callers != nil && !p.hasCaller(e) {
		return false
	}
	for _, segment := range p.segments {
		if !bytes.Contains(e.path, segment) {
			return false
		}
	}
	if p.names != nil && !slices.ContainsFunc(p.names, func(name []byte) bool { return bytes.Contains(e.front, name) }) ||
		!f.isOperation(string(e.operation)) || f.Outcome != "" && e.outcome() != f.Outcome ||
		q.SecretReads && (!e.readsSecret() || e.outcome() != OutcomeOK) || q.HideRoutine && e.routine() {
		return false
	}
	if at := e.time(); !at.IsZero() && (at.Before(f.Since) || !f.Until.IsZero() && !at.Before(f.Until)) {
		return false
	}
	return f.Path == "" || bytes.IndexByte(e.path, '\\') >= 0 ||
		f.isPath(&Record{Path: string(e.path), Mount: string(e.mount), MountType: string(e.mountType)})
}

func (p *pager) hasCaller(e *envelope) bool {
	_, auth, _ := bytes.Cut(e.front, []byte(`"auth":`))
	p.lowered = append(p.lowered[:0], auth...)
	for i, c := range p.lowered {
		if c >= utf8.RuneSelf {
			p.lowered = bytes.ToLower(auth)
			break
		}
		if 'A' <= c && c <= 'Z' {
			p.lowered[i] = c + 'a' - 'A'
		}
	}
	return slices.ContainsFunc(p.callers, func(name []byte) bool { return bytes.Contains(p.lowered, name) })
}

func (p *pager) visit(line []byte, file int, end int64) bool {
	var e envelope
	if !e.peek(line) || !p.candidate(&e) {
		return true
	}
	r := &Record{}
	l, err := parse(line)
	if err != nil || !l.intact || decodeBody(l.body, r) != nil {
		p.Damaged++
		return true
	}
	r.Seq = l.head.Seq
	if !p.query.Filter.hashes(l.body) || !p.query.Filter.pass(r) || r.Type == TypeRequest && p.answered(r, file, end) {
		return p.err == nil
	}
	p.Records = append(p.Records, r.Brief())
	return len(p.Records) < p.query.Filter.Limit
}

// answered looks for the response to a request record, which is nearly always close behind it.
func (p *pager) answered(r *Record, file int, end int64) (found bool) {
	id := appendField(nil, `,"request_id":`, r.RequestID, maxWord)
	for within := int64(8 << 10); within <= 32<<20 && !found && p.err == nil && id != nil; within *= 8 {
		found, p.err = p.files.follows(id, file, end, within)
	}
	return found
}
