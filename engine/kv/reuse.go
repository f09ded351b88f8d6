package kv

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
)

// This file tracks whether a secret has gone back to a credential that it had replaced.

// A use says what a secret has done with a credential. It is stored, so the numbers never change.
type use uint8

const (
	useUntracked use = iota // the record has format 1, or there is none
	useFirst                // the current version has it, and it was never replaced
	useRepeated             // the current version has it, and it was replaced before
	useRetired              // it was replaced
	useUnknown              // tracking began when the versions that could tell were no longer readable
)

// history returns a secret's fingerprints with their uses, and its record if it has one.
func history(tx engine.Tx, p engine.Path, current uint64) (all []fingerprint, record []byte, err error) {
	if all, record, err = loadFingerprints(tx, p, current); err != nil || len(all) > 0 && all[0].use != useUntracked {
		return all, record, err
	}
	for i := range all {
		all[i].use = useUnknown
	}
	unbroken := map[uint64]bool{} // the undecided credentials: each version that was read so far has them
	for n := current; n > 0 && current-n < maxDerived && (n == current || len(unbroken) > 0); n-- {
		v, err := tx.Version(p, n)
		if err != nil || v == nil || v.Deleted || v.Destroyed {
			return all, record, err
		}
		found, err := fingerprintsOf(tx, v.Value)
		if err != nil {
			return nil, nil, err
		}
		for i := range all {
			f, has := &all[i], indexOf(found, all[i].hash) >= 0
			undecided := n == current || unbroken[f.hash]
			switch delete(unbroken, f.hash); {
			case !undecided:
			case !has && n == current:
				f.use = useRetired
			case !has: // a later version has it, and so had the earlier one that dates it
				f.use = useRepeated
			case v.Created.UnixNano() > f.since:
				unbroken[f.hash] = true
			case !f.unknown:
				f.use = useFirst
			}
		}
	}
	return all, record, nil
}

// advance returns a secret's fingerprints after a version with the credentials in found, and those that this version brings back.
func advance(before, found []fingerprint) (after, returned []fingerprint) {
	after, before = slices.Clone(found), slices.Clone(before)
	for n, f := range after {
		after[n].use = useFirst
		if i := indexOf(before, f.hash); i >= 0 {
			after[n] = before[i]
			before = slices.Delete(before, i, i+1)
		}
		if after[n].use == useRetired {
			after[n].use, returned = useRepeated, append(returned, f)
		}
	}
	for _, f := range sliceops.First(before, minRetired+len(found)) {
		f.use = useRetired
		after = append(after, f)
	}
	return after, returned
}

// Reuse implements credential.History.
func (Backend) Reuse(c *engine.Call, name string, item *engine.Item) (r credential.Reuse, _ error) {
	found := credential.Find(item.Values)
	if item.Version <= 1 || len(found) == 0 {
		return r, nil
	}
	all, _, err := history(c, strings.Split(name, "/"), item.Version)
	if err != nil {
		return r, err
	}
	for _, v := range found {
		hash, err := hashOf(c, v)
		if err != nil {
			return r, err
		}
		if i := indexOf(all, hash); i < 0 || all[i].use == useUnknown {
			r.Unknown = true
		} else if all[i].use == useRepeated {
			r.Fields = append(r.Fields, v.Field)
		}
	}
	return r, nil
}

// Returning implements credential.History.
func (Backend) Returning(c *engine.Call, p engine.Path, versions [][]byte) (fields [][]string, _ error) {
	head, err := c.Head(p)
	if err != nil {
		return nil, err
	}
	var all, returned []fingerprint
	if head != nil && head.Current > 0 {
		if all, _, err = history(c, p, head.Current); err != nil {
			return nil, err
		}
	}
	fields = make([][]string, len(versions))
	for n, version := range versions {
		found, err := fingerprintsOf(c, version)
		if err != nil {
			return nil, err
		}
		all, returned = advance(all, found)
		for _, f := range returned {
			fields[n] = append(fields[n], f.field)
		}
	}
	return fields, nil
}
