package kv

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file has the logic for a secret and its versions, shared by the HTTP and gRPC handlers.

// fields are the data of one version, by name.
type fields = map[string]*conclavev1.Field

// appended describes a version that is staged.
type appended struct {
	number   uint64
	ttl      time.Duration // 0: it does not expire
	settings *storev1.SecretSettings
}

// append stages a version with the value that make returns, if check-and-set allows it. make gets the secret's
// head; nil: there is none. The later values become the versions after it, and the result describes the last.
func (e *Engine) append(tx engine.Tx, path string, cas *uint64, ttl time.Duration, make func(engine.Path, *engine.Head) ([]byte, error),
	later ...[]byte) (*appended, error) {
	p, err := e.path(path)
	if err != nil {
		return nil, err
	}
	s, err := settings(tx, p)
	if err != nil {
		return nil, err
	}
	c, err := readConfig(tx)
	if err != nil {
		return nil, err
	}
	head, err := tx.Head(p)
	if err != nil {
		return nil, err
	}
	if err := checkAndSet(cas, head, s.CasRequired || c.CASRequired); err != nil {
		return nil, err
	}
	value, err := make(p, head)
	if err != nil {
		return nil, err
	}
	if err := enforceLimit(tx, p, head, c); err != nil {
		return nil, err
	}
	out := &appended{ttl: expiry(ttl, s, c), settings: s}
	values := append([][]byte{value}, later...)
	if s.TrackReaders {
		if err := e.guardRotated(tx, p, values[len(later)], out.ttl); err != nil {
			return nil, err
		}
	}
	if err := recordFingerprints(tx, p, out.ttl == 0, values...); err != nil {
		return nil, err
	}
	for _, value := range values {
		if value, err = withAuthor(tx, value); err != nil {
			return nil, err
		}
		if out.number, err = tx.AppendVersion(p, value, out.ttl); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// checkAndSet rejects a write that expects another version to be current.
func checkAndSet(cas *uint64, head *engine.Head, required bool) error {
	var current uint64
	if head != nil {
		current = head.Current
	}
	switch {
	case cas == nil && required:
		return &engine.CheckAndSetError{Required: true, Current: current}
	case cas != nil && *cas != current:
		return &engine.CheckAndSetError{Want: *cas, Current: current}
	}
	return nil
}

// existing returns the head of a secret that has at least one version.
func existing(tx engine.Tx, p engine.Path) (*engine.Head, error) {
	head, err := tx.Head(p)
	if err != nil {
		return nil, err
	}
	if head == nil || head.Current == 0 {
		return nil, &engine.NotFoundError{What: "secret"}
	}
	return head, nil
}

// known returns version n in any state.
func known(tx engine.Tx, p engine.Path, n uint64) (*engine.Version, error) {
	v, err := tx.Version(p, n)
	if err == nil && v == nil {
		err = &engine.NotFoundError{What: fmt.Sprintf("version %d", n)}
	}
	return v, err
}

// version returns version n in any state, and its number. 0 is the current version.
func version(tx engine.Tx, p engine.Path, n uint64) (uint64, *engine.Version, error) {
	head, err := existing(tx, p)
	if err != nil {
		return 0, nil, err
	}
	if n == 0 {
		n = head.Current
	}
	v, err := known(tx, p, n)
	return n, v, err
}

// readable is version, but returns an error if the data is deleted or destroyed.
func readable(tx engine.Tx, p engine.Path, n uint64) (uint64, *engine.Version, error) {
	n, v, err := version(tx, p, n)
	if err != nil {
		return 0, nil, err
	}
	if v.Destroyed || v.Deleted {
		return 0, nil, &engine.GoneError{Version: n, Destroyed: v.Destroyed}
	}
	return n, v, nil
}

// open decodes the data of a readable version.
func open(v *engine.Version) (fields, error) {
	var data storev1.SecretData
	if err := proto.Unmarshal(v.Value, &data); err != nil {
		return nil, fmt.Errorf("reading a secret: %w", err)
	}
	return data.Data, nil
}

// leniency says what to do about versions that a change cannot apply to.
type leniency bool

const (
	rejectInvalid leniency = false // the whole request is rejected
	skipInvalid   leniency = true  // they are skipped, because they are in the wanted state already
)

// change stages a change of versions. Without numbers it changes the current one.
func (e *Engine) change(tx engine.Tx, path string, change engine.Change, numbers []uint64, unfit leniency) error {
	p, err := e.path(path)
	if err != nil {
		return err
	}
	if len(numbers) > maxNumbers {
		return &engine.TooLargeError{What: "list of versions", Bytes: len(numbers), Limit: maxNumbers}
	}
	head, err := existing(tx, p)
	if err != nil {
		return unfit.or(err)
	}
	if len(numbers) == 0 {
		numbers = []uint64{head.Current}
	}
	var fit []uint64
	for _, n := range numbers {
		switch v, err := known(tx, p, n); {
		case err != nil:
			if err := unfit.or(err); err != nil {
				return err
			}
		case change == engine.Undelete && v.Destroyed:
			if err := unfit.or(&engine.GoneError{Version: n, Destroyed: true}); err != nil {
				return err
			}
		default:
			fit = append(fit, n)
		}
	}
	if len(fit) == 0 {
		return nil
	}
	if slices.Contains(fit, head.Current) {
		if err := e.noteChange(tx, p); err != nil {
			return err
		}
	}
	if change == engine.Undelete {
		return restore(tx, p, fit)
	}
	if err := preserveFingerprints(tx, p, head.Current); err != nil {
		return err
	}
	return tx.ChangeVersions(p, change, fit)
}

// restore undeletes versions. They expire like new ones: with delete_version_after, an undeleted version must not stay forever.
func restore(tx engine.Tx, p engine.Path, numbers []uint64) error {
	s, err := settings(tx, p)
	if err != nil {
		return err
	}
	c, err := readConfig(tx)
	if err != nil {
		return err
	}
	return tx.RestoreFor(p, numbers, expiry(0, s, c))
}

// or returns nil for a rejection that l tolerates. It always returns errors of the transaction.
func (l leniency) or(err error) error {
	var (
		missing *engine.NotFoundError
		gone    *engine.GoneError
	)
	if l == skipInvalid && (errors.As(err, &missing) || errors.As(err, &gone)) {
		return nil
	}
	return err
}

// deleteNotes leaves empty ones of an environment's main secret, so that its readers can tell a deleted environment from a new one.
func deleteNotes(tx engine.Tx, p engine.Path) error {
	at := kvapi.NotesPath(p)
	if notes, err := tx.Record(at); err != nil {
		return err
	} else if notes != nil && kvapi.IsMain(p) {
		return engine.PutJSON(tx, at, map[string]int{})
	}
	return tx.DeleteRecord(at)
}

// purge stages the removal of a secret with all that belongs to it.
func (e *Engine) purge(tx engine.Tx, p engine.Path) error {
	head, err := tx.Head(p)
	if err != nil {
		return err
	}
	if head == nil {
		return &engine.NotFoundError{What: "secret"}
	}
	c, err := readConfig(tx)
	if err != nil {
		return err
	}
	if err := e.noteChange(tx, p); err != nil {
		return err
	}
	if err := tx.PurgeSecret(p); err != nil {
		return err
	}
	if err := deleteLimit(tx, p, c); err != nil {
		return err
	}
	if err := deleteNotes(tx, p); err != nil {
		return err
	}
	if storesFingerprints(tx) {
		if err := tx.DeleteRecord(fingerprintPath(p)); err != nil {
			return err
		}
	}
	if s, err := settings(tx, p); err != nil {
		return err
	} else if s.TrackReaders { // the rotator stays
		return putSettings(tx, p, &storev1.SecretSettings{TrackReaders: true})
	}
	return tx.DeleteRecord(p)
}

// purgeSecret handles the request that permanently deletes a secret, in both versions of the engine.
func (e *Engine) purgeSecret(c *engine.Call, r *secretPath) (*struct{}, error) {
	p, err := e.path(r.Path)
	if err != nil {
		return nil, err
	}
	return nil, skipInvalid.or(e.purge(c, p))
}

// exists reports whether a secret exists, even without a version.
func (e *Engine) exists(tx engine.Tx, path string) (bool, error) {
	p, err := e.path(path)
	if err != nil {
		return false, err
	}
	head, err := tx.Head(p)
	return head != nil, err
}

// description describes a secret without its data.
type description struct {
	head     *engine.Head
	settings *storev1.SecretSettings
	own      uint64 // its own limit of versions; 0: none
	versions []numbered
}

type numbered struct {
	number uint64
	*engine.Version
}

// describe reads a secret's settings and all its versions.
func describe(tx engine.Tx, p engine.Path) (*description, error) {
	head, err := tx.Head(p)
	if err != nil {
		return nil, err
	}
	if head == nil {
		return nil, &engine.NotFoundError{What: "secret"}
	}
	d := &description{head: head}
	if d.settings, err = settings(tx, p); err != nil {
		return nil, err
	}
	c, err := readConfig(tx)
	if err != nil {
		return nil, err
	}
	if d.own, err = ownLimit(tx, p, head, c); err != nil {
		return nil, err
	}
	for n := head.Oldest; n != 0 && n <= head.Current; n++ {
		v, err := tx.Version(p, n)
		if err != nil {
			return nil, err
		}
		if v != nil {
			d.versions = append(d.versions, numbered{n, v})
		}
	}
	return d, nil
}

// list lists the names directly in a directory. Only the root may be empty.
func (e *Engine) list(tx engine.Tx, path, after string, limit int) (names []string, more bool, err error) {
	dir, err := engine.ParseDirectory(path, e.MaxPathBytes)
	if err != nil {
		return nil, false, err
	}
	names, more, err = tx.Children(dir, after, limit)
	if err == nil && len(names) == 0 && after == "" && len(dir) > 0 {
		err = &engine.NotFoundError{What: "directory"}
	}
	return names, more, err
}
