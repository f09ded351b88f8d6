package audit

import (
	"slices"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
)

// eventsField begins the events of a record. Quotes within values are escaped, so no text in the envelope can imitate it.
const eventsField = `,"events":[`

// The limits of events, in bytes of output. Together with the other limits they keep a record below maxBody.
const (
	maxEventList = 24 << 10 // one event's policies, approvers or changes
	maxEvents    = 64 << 10 // of one record, before its last event
)

// appendEvents appends the events that fit into a record, and returns the rest.
func appendEvents(dst []byte, all []auditevent.Event) (_ []byte, rest []auditevent.Event) {
	start, open := len(dst), eventsField
	for ; len(all) > 0 && len(dst)-start < maxEvents; all, open = all[1:], "," {
		dst = appendEvent(append(dst, open...), &all[0])
	}
	if len(dst) > start {
		dst = append(dst, ']')
	}
	return dst, all
}

// SplitEvents leaves the entry the events that fit into one record, and returns the others. Append would drop them.
func (e *Entry) SplitEvents() (rest []auditevent.Event) {
	if len(e.Events) > 1 {
		_, rest = appendEvents(nil, e.Events)
		e.Events = e.Events[:len(e.Events)-len(rest)]
	}
	return rest
}

func appendEvent(dst []byte, e *auditevent.Event) []byte {
	dst = appendText(append(dst, `{"action":`...), string(e.Action), maxWord)
	dst = appendField(dst, `,"actor":`, e.Actor, maxWord)
	dst = appendField(dst, `,"target_type":`, string(e.Kind), maxWord)
	dst = appendField(dst, `,"target":`, e.Target, maxValue)
	dst = appendList(dst, `,"policies":[`, e.Policies, appendWord, func(more string) string { return more })
	dst = appendField(dst, `,"group":`, e.Group, maxWord)
	dst = appendField(dst, `,"requested":`, e.Request, maxValue)
	dst = appendList(dst, `,"approved_by":[`, e.Approved, appendWord, func(more string) string { return more })
	if !e.Until.IsZero() {
		dst = appendField(dst, `,"until":`, e.Until.UTC().Format(time.RFC3339), maxWord)
	}
	dst = appendField(dst, `,"reason":`, e.Reason, maxReason)
	dst = appendField(dst, `,"comment":`, e.Comment, maxReason)
	dst = appendList(dst, `,"changes":[`, e.Changes, appendChange, func(more string) auditevent.Change {
		return auditevent.Change{Field: "left out", To: more}
	})
	dst = appendList(dst, `,"undo":[`, e.Undo, appendUndo, func(more string) auditevent.Undo { return auditevent.Undo{Subject: more} })
	return append(dst, '}')
}

func appendUndo(dst []byte, u auditevent.Undo) []byte {
	dst = appendText(append(dst, `{"subject":`...), u.Subject, maxValue)
	dst = appendField(dst, `,"sealed":`, u.Sealed, maxEventList)
	dst = appendField(dst, `,"creates":`, u.Creates, maxValue)
	return append(dst, '}')
}

func appendWord(dst []byte, word string) []byte { return appendText(dst, word, maxWord) }

func appendChange(dst []byte, c auditevent.Change) []byte {
	dst = appendText(append(dst, `{"field":`...), c.Field, maxValue)
	dst = appendField(dst, `,"from":`, c.From, maxValue)
	dst = appendField(dst, `,"to":`, c.To, maxValue)
	return append(dst, '}')
}

// appendList appends a list unless it is empty. An overlong one ends with an element that counts the rest.
func appendList[T any](dst []byte, open string, all []T, appendOne func([]byte, T) []byte, counting func(string) T) []byte {
	if len(all) == 0 {
		return dst
	}
	start := len(dst)
	for i, one := range all {
		if dst, open = append(dst, open...), ","; len(dst)-start > maxEventList {
			dst = appendOne(dst, counting("…(+"+strconv.Itoa(len(all)-i)+" more)"))
			break
		}
		dst = appendOne(dst, one)
	}
	return append(dst, ']')
}

// wantsEvents reports whether only records with events can pass.
func (f *Filter) wantsEvents() bool { return f.Event != "" || f.Target != "" }

// matching returns the events that pass the filter.
func (f *Filter) matching(all []auditevent.Event) []auditevent.Event {
	return slices.DeleteFunc(slices.Clone(all), func(e auditevent.Event) bool { return !e.Match(f.Event, f.Target) })
}

// WithEvents removes the records without an event that passes the filter, if it has Event or Target. A node of a release before
// 0.5.0 returns such records, because it ignores those fields.
func (f *Filter) WithEvents(all []Brief) []Brief {
	return slices.DeleteFunc(all, func(b Brief) bool { return f.wantsEvents() && len(f.matching(b.Events)) == 0 })
}
