// Package rename moves a kv version 2 secret to another path, for the web UI and the CLI. It uses ordinary reads and writes, so
// policies, compliance rules, honeytokens and the audit log apply as they do to any other.
//
// Invariant: the old path is removed only after the new one has all its readable versions.
package rename

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
)

// A Store is one mount.
type Store struct {
	steps.Client
	Mount string // ends in a slash
	// Copy writes a version of one secret as a new version of another, whose current version must be cas.
	Copy func(from string, version uint64, to string, cas uint64) error
	// Review gets the warnings about applications before anything is written. Its error ends the rename.
	Review func(warnings []string) error
}

// A RejectedError is a rename that cannot be done. Nothing was changed.
type RejectedError struct{ Why string }

func (e *RejectedError) Error() string { return e.Why }

// A Result describes a rename.
type Result struct {
	Versions int `json:"versions"` // how many were copied
	// Kept is why the old path still exists, or empty if it was removed.
	Kept string `json:"old_path_kept,omitempty"`
	// Warning says that the current version would have expired, if it would.
	Warning string `json:"warning,omitempty"`
}

type metadata struct {
	Current     uint64            `json:"current_version"`
	CASRequired bool              `json:"cas_required"`
	Custom      map[string]string `json:"custom_metadata"`
	DeleteAfter string            `json:"delete_version_after"`
	MaxVersions uint64            `json:"max_versions"`
	Versions    map[uint64]struct {
		Deletion  string `json:"deletion_time"`
		Destroyed bool   `json:"destroyed"`
	} `json:"versions"`
}

// settings returns the settings that differ from the defaults.
func (m metadata) settings() map[string]any {
	if !m.CASRequired && len(m.Custom) == 0 && m.MaxVersions == 0 && m.DeleteAfter == "0s" {
		return nil
	}
	return map[string]any{"cas_required": m.CASRequired, "custom_metadata": m.Custom, "delete_version_after": m.DeleteAfter, "max_versions": m.MaxVersions}
}

// readable returns the numbers of the readable versions, and whether there are others that could be undeleted.
func (m metadata) readable(now time.Time) (numbers []uint64, deleted bool) {
	for _, n := range slices.Sorted(maps.Keys(m.Versions)) {
		end, err := time.Parse(time.RFC3339Nano, m.Versions[n].Deletion)
		switch {
		case m.Versions[n].Destroyed:
		case err == nil && !end.After(now):
			deleted = true
		default:
			numbers = append(numbers, n)
		}
	}
	return numbers, deleted
}

// Secret copies the settings and readable versions of a secret to an unused path, and then removes the old one. If that would lose
// something, or is not permitted, it only deletes the old path's current version.
func Secret(s Store, from, to string) (Result, error) {
	old, err := s.check(from, to)
	if err != nil {
		return Result{}, err
	}
	numbers, deleted := old.readable(time.Now())
	if !slices.Contains(numbers, old.Current) {
		return Result{}, &RejectedError{"the current version is deleted or destroyed: undelete or replace it first"}
	}
	if err := s.review(from, to); err != nil {
		return Result{}, err
	}
	s.Client = s.Using(steps.Options{Quiet: true}) // the warnings of single steps describe states that do not last
	target := kvapi.MetadataPath(s.Mount, to)
	remove := func(api steps.API) error { return s.removeCopy(api, to) }
	err = steps.Run(s.Client, func(t *steps.Tx) error {
		for i, n := range numbers {
			if err := s.Copy(from, n, to, uint64(i)); err != nil {
				return err
			}
			if i > 0 {
				continue
			}
			t.Undo(target, remove) // only now is the path certainly ours
			if settings := old.settings(); settings != nil {
				if err := t.Write(target, settings, nil); err != nil {
					return err
				}
			}
		}
		var now metadata
		if err := t.Read(kvapi.MetadataPath(s.Mount, from), &now); err != nil || now.Current == old.Current {
			return err
		}
		return &RejectedError{"someone has saved another version meanwhile: try again"}
	})
	if err != nil {
		return Result{}, err
	}
	done := Result{Versions: len(numbers)}
	if end := old.Versions[old.Current].Deletion; end != "" {
		done.Warning = "The current version was to expire at " + end + ". Its copy does not keep that time: write it again with a TTL."
	}
	return s.removeOld(from, to, done, deleted)
}

func (s Store) check(from, to string) (old metadata, err error) {
	if err := s.Read(kvapi.MetadataPath(s.Mount, from), &old); err != nil {
		return old, err
	}
	if err := s.Read(kvapi.MetadataPath(s.Mount, to), &struct{}{}); err == nil {
		return old, &RejectedError{fmt.Sprintf("a secret named %q already exists: choose another name", to)}
	} else if !s.Missing(err) {
		return old, err
	}
	for _, route := range []string{"rotators/", "rotation/"} { // most users may read neither, and have no rotator
		if s.Read(s.Mount+route+from, &struct{}{}) == nil {
			return old, &RejectedError{"the secret has a rotator: run 'conclave rotation stop' first, and set it up again for the new name"}
		}
	}
	for _, name := range []string{from, to} { // an earlier release has no such route, and no protection
		var about environments.Dependents
		if s.Read(environments.ReferencesPath+s.Mount+name, &about) == nil && about.Protected {
			return old, &RejectedError{fmt.Sprintf("%q is in a protected environment, and a rename cannot wait for approval: "+
				"change its variables with 'conclave env set' and 'unset'", name)}
		}
	}
	return old, nil
}

// review asks the cluster what the whole rename does to applications. An earlier release does not say.
func (s Store) review(from, to string) error {
	var about environments.Dependents
	err := s.Using(steps.Options{Query: url.Values{"rename_to": {to}}, Quiet: true}).Read(environments.ReferencesPath+s.Mount+from, &about)
	if err != nil || about.Rename == nil { // the rename itself reports any other cause
		return nil
	}
	if about.Rename.Rejected != "" {
		return &RejectedError{about.Rename.Rejected}
	}
	return s.Review(about.Rename.Warnings)
}

// removeCopy undoes a copy. For a user who may not remove secrets permanently, it deletes the current version.
func (s Store) removeCopy(api steps.API, to string) error {
	if api.Delete(kvapi.MetadataPath(s.Mount, to)) == nil {
		return nil
	}
	return api.Delete(kvapi.DataPath(s.Mount, to))
}

func (s Store) removeOld(from, to string, r Result, deleted bool) (Result, error) {
	r.Kept = "it has deleted versions that can still be undeleted"
	if !deleted {
		err := s.Delete(kvapi.MetadataPath(s.Mount, from))
		r.Kept = ""
		if err == nil {
			return r, nil
		}
		r.Kept = "it could not be removed permanently"
	}
	err := s.Delete(kvapi.DataPath(s.Mount, from))
	if err == nil || s.Missing(err) {
		return r, nil
	}
	if s.Uncertain(err) || s.removeCopy(s.Detached(), to) != nil { // two copies would set each variable twice
		return r, &steps.UndoError{Cause: errors.New("the secret is copied, but the old path could not be deleted"), Left: []string{to}, Why: err}
	}
	return r, fmt.Errorf("the old path could not be deleted, so its copy is deleted again: %w", err)
}
