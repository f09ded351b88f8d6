package workspace

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/deletions"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/policy"
)

// This file compares changes of kv secrets that no request has staged.

// harmOf compares some drafts, without the harmless effects.
func (r *reader) harmOf(drafts map[place]*secret) (*comparison, error) {
	c := r.comparer(drafts)
	c.onlyWarnings = true
	return c.compare()
}

// withoutVersion returns a secret as it is after its current version is deleted.
func (s *secret) withoutVersion() *secret {
	deleted := *s
	deleted.Readable = false
	deleted.deleted = true
	deleted.fields = nil
	return &deleted
}

// removed returns a secret as it is after it is removed with all its versions. Only the notes of a main secret leave a trace.
func (r *reader) removed(at place) (*secret, error) {
	noted, err := engine.GetJSON(r.mounted(at.mount), kvapi.NotesPath(at.path()), &notes{})
	return &secret{place: at, notes: &notes{}, deleted: noted && kvapi.IsMain(at.path())}, err
}

// previewDeletion says what deleting the current version of a secret does to applications.
func (r *reader) previewDeletion(at place) (deletions.Preview, error) {
	s, err := r.unchecked(at)
	if err != nil || !s.Readable {
		return deletions.Preview{}, err
	}
	return r.preview(map[place]*secret{at: s.withoutVersion()}, at.dataPath())
}

// preview compares drafts that a deletion of an API path completes.
func (r *reader) preview(drafts map[place]*secret, deletion string) (deletions.Preview, error) {
	result, err := r.harmOf(drafts)
	if err != nil {
		return deletions.Preview{}, err
	}
	preview := deletions.Preview{Effects: result.notes("", nil)}
	if !result.harms() {
		return preview, nil
	}
	err = safeguard.Refuse(r.c.Tx, safeguard.Deletions, deletion, strings.Join(preview.Effects, " "))
	if rejection, ok := errors.AsType[*engine.InvalidError](err); ok {
		preview.Rejected = rejection.Why
		return preview, nil
	}
	return preview, err
}

// previewRename compares the end of a rename, which is several requests, with the present. It returns nil if the caller could not
// rename the secret, because the result depends on the names of its fields.
func (r *reader) previewRename(from place, name string) (*environments.RenamePreview, error) {
	path, err := engine.ParsePath(name, 0)
	if err != nil {
		return nil, engine.Invalid("rename_to is not the path of a secret")
	}
	to := place{from.mount, path.String()}
	s, err := r.secret(from)
	if err != nil || s.fields == nil || !r.could(to.dataPath(), policy.CapabilityCreate) {
		return nil, err
	}
	copied := &secret{place: to, state: s.state, fields: s.fields, notes: &notes{}, listed: true}
	old, err := r.removed(from)
	if err != nil {
		return nil, err
	}
	deletion := kvapi.MetadataPath(from.mount.Path, from.name)
	if !r.could(deletion, policy.CapabilityDelete) {
		old, deletion = s.withoutVersion(), from.dataPath()
	}
	preview, err := r.preview(map[place]*secret{from: old, to: copied}, deletion)
	if err != nil {
		return nil, err
	}
	return &environments.RenamePreview{Warnings: preview.Effects, Rejected: preview.Rejected}, nil
}

// expiryWarnings says what happens when the staged versions of some secrets expire.
func (r *reader) expiryWarnings(drafts map[place]*secret) (warnings []string, _ error) {
	for at, draft := range drafts {
		if draft.expires.IsZero() {
			continue
		}
		c := r.comparer(map[place]*secret{at: draft.withoutVersion()})
		c.before = r.asPrivileged(drafts)
		c.ownBefore = r.with(drafts)
		c.onlyWarnings = true
		result, err := c.compare()
		if err != nil {
			return nil, err
		}
		if result.harms() {
			warnings = append(warnings, fmt.Sprintf("This version expires at %s, and applications depend on it: "+
				"write %s again before that, or without a TTL and without delete_version_after.", draft.expires.UTC().Format(time.RFC3339), at))
		}
	}
	slices.Sort(warnings)
	return warnings, nil
}
