package kv

import (
	"encoding/json"
	"iter"
	"strconv"

	"github.com/conclave-secrets/conclave/engine"
)

// One request can write or read a series of versions, which makes copying a history much cheaper. It uses the secret's path below
// data/, so policies, quotas and the audit log treat it like any other write or read of that secret.

// Limits on the versions after the first.
const (
	maxSeries      = 100
	maxSeriesBytes = 4 << 20
)

// A series has the fields of several versions.
type series []engine.Object

// UnmarshalJSON implements json.Unmarshaler. It builds no more than the limit allows, and its errors quote nothing.
func (s *series) UnmarshalJSON(p []byte) error {
	var some [maxSeries + 1]json.RawMessage // the decoder skips what does not fit
	wrong := &engine.InvalidError{Why: "is not a list of at most 100 objects"}
	if json.Unmarshal(p, &some) != nil || some[maxSeries] != nil {
		return wrong
	}
	for i := 0; some[i] != nil; i++ {
		var o engine.Object
		if json.Unmarshal(some[i], &o) != nil || o == nil {
			return wrong
		}
		*s = append(*s, o)
	}
	return nil
}

func (k v2) encodeSeries(s series) (values [][]byte, _ error) {
	size := 0
	for _, o := range s {
		value, err := k.encodeObject(o)
		if err != nil {
			return nil, err
		}
		if size += len(value); size > maxSeriesBytes {
			return nil, &engine.TooLargeError{What: "list of later versions", Bytes: size, Limit: maxSeriesBytes}
		}
		values = append(values, value)
	}
	return values, nil
}

// Implied makes a policy's constraints on data apply to each later version.
func (r *seriesWrite) Implied() iter.Seq2[string, any] {
	return func(yield func(string, any) bool) {
		for _, o := range r.Later {
			data := map[string]any{}
			for name, raw := range o {
				var value any
				if json.Unmarshal(raw, &value) != nil { // a number that no float holds
					value = string(raw)
				}
				data[name] = value
			}
			if !yield("data", data) {
				return
			}
		}
	}
}

// Implied makes a policy's constraints on version apply to each number that up_to requests.
func (r *dataRead) Implied() iter.Seq2[string, any] {
	return func(yield func(string, any) bool) {
		for n := range r.laterNumbers {
			if !yield("version", n) {
				return
			}
		}
	}
}

// laterNumbers iterates over the versions after r.Version that are asked for.
func (r *dataRead) laterNumbers(yield func(uint64) bool) {
	if r.Version <= 0 || r.UpTo <= 0 {
		return
	}
	for n := uint64(r.Version) + 1; n <= min(uint64(r.UpTo), uint64(r.Version)+maxSeries); n++ {
		if !yield(n) {
			return
		}
	}
}

// readLater reads the versions after r.Version. That field must be sent, because a policy may forbid it to keep old versions secret.
func (k v2) readLater(tx engine.Tx, r *dataRead) (map[string]engine.Object, error) {
	if r.UpTo == 0 {
		return nil, nil
	}
	if r.Version <= 0 || r.UpTo < r.Version {
		return nil, engine.Invalid("up_to needs the number of a version, and must not be below it")
	}
	p, err := k.path(r.Path)
	if err != nil {
		return nil, err
	}
	later, room := map[string]engine.Object{}, maxSeriesBytes
	for n := range r.laterNumbers {
		v, err := tx.Version(p, n)
		if err != nil {
			return nil, err
		}
		if v == nil || v.Deleted || v.Destroyed {
			continue
		}
		if room -= len(v.Value); room < 0 {
			break
		}
		if later[strconv.FormatUint(n, 10)], err = objectOf(v); err != nil {
			return nil, err
		}
	}
	return later, nil
}
