package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/format/wildcard"
)

// Filter selects records. An empty field matches every record.
type Filter struct {
	// Path is compared with the path of the request, and with the name of the secret that it is about, with or without its mount:
	// "app/db" finds "secret/data/app/db". "*" stands for any characters, "+" for one whole segment. With a trailing slash, as in
	// "app/", it matches everything under that prefix.
	Path string
	// Who is matched against the display name and the entity. For the user bob at the mount userpass, the display name is
	// "userpass-bob": either part matches, and so does "userpass/bob". Upper case also matches lower case, because auth methods
	// store names in lower case. "*" matches any characters. To find an accessor, pass its HashValue.
	Who       string
	Since     time.Time // inclusive
	Until     time.Time // exclusive
	Operation string    // "write" stands for create, update and patch
	Outcome   Outcome
	RequestID string
	// Value is the HashValue of a value or accessor in the data of the request or response.
	Value string
	// Event has actions of events and their categories, separated by commas, such as "access.grant,policy"; "all" stands for any.
	// Target is an event's target, group or policy: "admin" finds roles/admin. A record that passes keeps only the events that match.
	Event, Target string

	NewestFirst bool
	Limit       int // 0 means all
}

// Query yields the records of requests that pass the filter, in the order of the log or its reverse. It reads
// in constant memory and decodes only records that may pass. A nil fsys means Disk.
//
// A damaged line is yielded as a *Fault with a zero Record, and the reading goes on. After any other error,
// Query goes on with the next file.
func Query(ctx context.Context, fsys FS, files []string, filter Filter) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		q := newQuery(ctx, fsys, filter)
		q.yield = yield
		q.run(files)
	}
}

type query struct {
	ctx     context.Context
	fs      FS
	filter  Filter
	needles [][]byte
	yield   func(Record, error) bool
	given   int
	stop    bool
	date    bool      // whether to parse the next record's time
	reached time.Time // when reading newest first: roughly the time of the oldest record so far
}

// newQuery converts the filter's path to a pattern for the paths in records.
func newQuery(ctx context.Context, fsys FS, filter Filter) *query {
	filter.Path = strings.TrimPrefix(filter.Path, "/")
	if strings.HasSuffix(filter.Path, "/") {
		filter.Path += "*"
	}
	return &query{ctx: ctx, fs: orDisk(fsys), filter: filter, needles: filter.needles()}
}

// clockSlack is how much older a record may be than earlier ones, because clocks get corrected.
const clockSlack = time.Hour

// run reads the files of a log, in the order of the log or its reverse.
func (q *query) run(files []string) {
	sorted := order(q.fs, files)
	if q.filter.NewestFirst {
		slices.Reverse(sorted)
	}
	for _, name := range sorted {
		if q.stop || q.past() {
			return
		}
		if err := q.read(name); err != nil && !q.stop {
			q.give(Record{}, err)
		}
	}
}

// past reports whether all remaining records are older than the filter's Since.
func (q *query) past() bool {
	return q.filter.NewestFirst && !q.reached.IsZero() && q.reached.Before(q.filter.Since.Add(-clockSlack))
}

// give yields one result, and notes whether the consumer has stopped.
func (q *query) give(r Record, err error) {
	if err == nil {
		q.given++
	}
	q.stop = !q.yield(r, err) || q.filter.Limit > 0 && q.given >= q.filter.Limit
}

type lineSource interface{ next() (textLine, error) }

func (q *query) read(name string) error {
	f, err := openRecords(q.fs, name)
	if err != nil {
		return fmt.Errorf("opening audit file: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("opening audit file: %w", err)
	}
	var lines lineSource = newLineReader(f, 0, info.Size)
	until := q.filter.Until
	if q.filter.NewestFirst {
		end, err := seek(f, info.Size, func(l *link) bool { return !until.IsZero() && l.time().After(until.Add(clockSlack)) })
		if err != nil {
			return fmt.Errorf("reading audit file %s: %w", name, err)
		}
		lines = newReverseReader(f, end)
	}
	for n := 0; !q.stop && !q.past(); n++ {
		q.date = n%1024 == 0
		if q.date && q.ctx.Err() != nil {
			err := fmt.Errorf("querying audit log: %w", context.Cause(q.ctx))
			q.give(Record{}, err)
			q.stop = true
			return err
		}
		line, err := lines.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("reading audit file %s: %w", name, err)
		}
		q.line(name, line)
	}
	return nil
}

// line yields a line if it matches the filter.
func (q *query) line(name string, line textLine) {
	bad := func(kind FaultKind, seq uint64, detail string) {
		q.give(Record{}, &Fault{Kind: kind, File: name, Line: line.n, Offset: line.off, Seq: seq, Detail: detail})
	}
	l, err := parse(line.text)
	switch {
	case !line.ending:
		bad(FaultTorn, 0, "the last line has no end")
		return
	case err != nil || line.long:
		bad(FaultUnreadable, 0, "the line is not a record")
		return
	case !l.intact:
		bad(FaultEdited, l.head.Seq, "its contents do not match its hash")
		return
	}
	if q.date || l.is(typeHeader) {
		q.reached = l.time()
	}
	if !l.is(TypeRequest) && !l.is(TypeResponse) && !l.is(TypeAccess) {
		return
	}
	for _, needle := range q.needles {
		if !bytes.Contains(l.body, needle) {
			return
		}
	}
	if !q.filter.hashes(l.body) {
		return
	}
	var r Record
	if err := decodeBody(l.body, &r); err != nil {
		bad(FaultUnreadable, l.head.Seq, "the record lacks required fields")
		return
	}
	r.Seq, r.File = l.head.Seq, name
	if q.filter.pass(&r) {
		r.Line = bytes.Clone(line.text)
		q.give(r, nil)
	}
}

// needles returns what a record must contain to pass, written as the encoder writes it. Searching for bytes is
// ten times cheaper than decoding JSON.
func (f *Filter) needles() [][]byte {
	var all [][]byte
	add := func(name, value string, limit int, end string) {
		if value != "" && len(value) <= limit {
			all = append(all, append(appendEscaped([]byte(name+`"`), value, limit), end...))
		}
	}
	if f.Operation != operationWrite {
		add(`,"operation":`, f.Operation, maxWord, `"`)
	}
	add(`,"outcome":`, string(f.Outcome), maxWord, `"`)
	add(`,"request_id":`, f.RequestID, maxWord, `"`)
	if f.wantsEvents() {
		all = append(all, []byte(eventsField))
	}
	// A filter may omit the mount or "data/", but each of its segments occurs in a matching record.
	longest := ""
	for segment := range strings.SplitSeq(f.Path, "/") {
		if len(segment) > len(longest) && !strings.ContainsAny(segment, "*+") {
			longest = segment
		}
	}
	if longest != "" && len(f.Path) <= maxPath {
		all = append(all, appendEscaped(nil, longest, maxPath))
	}
	if len(f.names()) == 1 && !strings.Contains(f.Who, "*") && !IsHash(f.Who) && len(f.Who) <= maxWord {
		all = append(all, appendEscaped(nil, f.Who, maxWord))
	}
	return all
}

const operationWrite = "write"

func (f *Filter) isOperation(name string) bool {
	return f.Operation == "" || f.Operation == name ||
		f.Operation == operationWrite && slices.Contains([]string{"create", "update", "patch"}, name)
}

// names returns the forms in which a record may contain the filter's Who.
func (f *Filter) names() []string {
	if f.Who == "" {
		return nil
	}
	names := []string{f.Who}
	if stored := strings.ReplaceAll(strings.ToLower(f.Who), "/", "-"); stored != f.Who && !IsHash(f.Who) {
		names = append(names, stored)
	}
	return names
}

func (f *Filter) pass(r *Record) bool {
	if f.wantsEvents() {
		if r.Events = f.matching(r.Events); len(r.Events) == 0 {
			return false
		}
	}
	return f.isOperation(r.Operation) &&
		(f.Outcome == "" || f.Outcome == r.Outcome) &&
		(f.RequestID == "" || f.RequestID == r.RequestID) &&
		(f.Since.IsZero() || !r.Time.Before(f.Since)) &&
		(f.Until.IsZero() || r.Time.Before(f.Until)) &&
		f.isPath(r) &&
		(f.Who == "" || slices.ContainsFunc(f.names(), func(who string) bool {
			return called(who, r.Auth.DisplayName) || r.Auth.IssuedBy != "" && called(who, r.Auth.IssuedBy) ||
				r.Auth.Name != "" && (wildcard.Match(who, r.Auth.Name) || wildcard.Match("*/"+who, r.Auth.Name))
		}) ||
			wildcard.Match(f.Who, r.Auth.Entity) || slices.Contains(pathForms(f.Who, nil), r.Auth.Accessor))
}

func (f *Filter) isPath(r *Record) bool {
	return f.Path == "" || slices.ContainsFunc(r.pathForms(), func(path string) bool { return wildcard.MatchPath(f.Path, path) })
}

// pathForms returns the API path, the paths of the credentials that were issued or revoked, and the secret's name with and without its
// mount.
func (r *Record) pathForms() []string {
	all := []string{r.Path}
	for _, e := range r.Events {
		if e.AboutCredential() && e.Kind == auditevent.Path {
			all = append(all, e.Target)
		}
	}
	rest, ok := strings.CutPrefix(r.Path, r.Mount)
	if !ok || r.Mount == "" || r.MountType != "kv" {
		return all
	}
	// KV v2 paths start with the operation: data/app/db, metadata/app/db, …
	if kind, name, ok := strings.Cut(rest, "/"); ok && slices.Contains([]string{"data", "metadata", "delete", "undelete", "destroy", "subkeys", "browse"}, kind) {
		all = append(all, name, r.Mount+name)
	}
	return append(all, rest)
}

// called reports whether a display name matches the pattern, either whole or after any dash, because the name starts with the
// auth mount. The pattern may also name that mount.
func called(pattern, name string) bool {
	if wildcard.Match(pattern+"-*", name) {
		return true
	}
	for rest, more := name, true; more; _, rest, more = strings.Cut(rest, "-") {
		if wildcard.Match(pattern, rest) {
			return true
		}
	}
	return false
}

// hashes reports whether a record shows the values that the filter names by their hashes.
func (f *Filter) hashes(body []byte) bool {
	for _, hash := range []string{f.Value, f.Who} {
		if hash == "" || hash == f.Who && !IsHash(hash) {
			continue
		}
		if !slices.ContainsFunc(pathForms(hash, body), func(s string) bool { return bytes.Contains(body, []byte(`"`+s+`"`)) }) {
			return false
		}
	}
	return true
}
