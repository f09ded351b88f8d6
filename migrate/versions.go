package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
)

// A kv version 2 secret keeps its version numbers. Versions are written in order, with check-and-set. An empty filler takes the
// number of a version whose data the source lacks or does not export, and is destroyed afterwards. The secret's settings come
// last. So whatever a killed run leaves is a prefix of the source's history, and the next run appends the rest.

const (
	defaultKeeps = 10      // versions, where neither a secret nor its mount has a limit
	maxNumber    = 100_000 // the highest version number, because every number below it must be written
)

// A history is the metadata of a secret at the source.
type history struct {
	Created     string             `json:"created_time"`
	Current     uint64             `json:"current_version"`
	Versions    map[uint64]version `json:"versions"`
	MaxVersions uint64             `json:"max_versions"`
	CASRequired bool               `json:"cas_required"`
	DeleteAfter string             `json:"delete_version_after"`
	Custom      map[string]string  `json:"custom_metadata"`
}

type version struct {
	Created   string `json:"created_time"`
	Deletion  string `json:"deletion_time"` // may be in the future
	Destroyed bool   `json:"destroyed"`
}

// A transfer is the copy of one secret.
type transfer struct {
	*walk
	path        string
	secrets     client.Secrets
	from        history
	deleteAfter time.Duration
	began       time.Time
	to          client.Metadata
	exists      bool
}

// life reports whether the source exports a version's data, and its remaining TTL; 0: no expiry.
func (t *transfer) life(n uint64) (left time.Duration, alive bool) {
	v, kept := t.from.Versions[n]
	ends, err := time.Parse(time.RFC3339Nano, v.Deletion)
	if !kept || v.Destroyed || err != nil {
		return 0, kept && !v.Destroyed
	}
	return ends.Sub(t.began), ends.After(t.began)
}

func (t *transfer) alive(n uint64) bool {
	_, alive := t.life(n)
	return alive
}

// kept is how many versions the source has, from its oldest to its current one.
func (t *transfer) kept() uint64 {
	oldest := t.from.Current + 1
	for n := range t.from.Versions {
		oldest = min(oldest, n)
	}
	return t.from.Current + 1 - oldest
}

// versioned copies a kv version 2 secret.
func (w *walk) versioned(ctx context.Context, path string, said listingHints) (bool, error) {
	if w.digests.wasEqual(w.mount + path) { // the first pass has compared it
		return false, nil
	}
	changed, err := w.transfer(ctx, path, said)
	if said.history != nil && errors.Is(err, errVersionGone) { // the source has changed since it was listed, and nothing is written yet
		return w.transfer(ctx, path, listingHints{})
	}
	return changed, err
}

func (w *walk) transfer(ctx context.Context, path string, said listingHints) (bool, error) {
	t := &transfer{walk: w, path: path, secrets: w.Target.Secrets.At(w.mount), began: time.Now()}
	if err := t.describe(ctx, said.history); err != nil {
		return false, err
	}
	if said.unlisted && t.from.Current > 0 && !t.needsLimit() { // the first write then fails if the secret has been created since
		if err := t.extend(ctx, nil); client.AsError(err) == nil || client.AsError(err).Reason != client.ReasonCASMismatch {
			return true, err
		}
	}
	var err error
	t.batcher.join()
	if t.to, err = withRetries(ctx, func() (client.Metadata, error) {
		return t.secrets.GetMetadata(ctx, t.path, client.Consistency{})
	}); err != nil && !errors.Is(err, client.ErrNotFound) {
		return false, err
	}
	t.exists = err == nil
	w.noteSecret(w.of, w.mount+path, t.exists)
	fillers, related, err := t.compare(ctx)
	switch {
	case err != nil:
		return false, err
	case !related:
		return t.settle(w.mount+path, "versions", func() error { return t.replace(ctx) })
	case t.exists && t.to.CurrentVersion == t.from.Current && len(fillers) == 0 && t.sameSettings():
		if !t.hasDeleted() { // the second pass must report these
			t.digests.foundEqual(t.mount + path)
		}
		return false, nil
	}
	differs := ""
	if !t.sameSettings() && !t.settingsUnwritten() {
		differs = "metadata"
	}
	return t.settle(w.mount+path, differs, func() error { return t.extend(ctx, fillers) })
}

// extend reads what the cluster lacks, and appends it.
func (t *transfer) extend(ctx context.Context, fillers []uint64) error {
	data, err := t.fetch(ctx, t.to.CurrentVersion)
	if err != nil {
		return err
	}
	t.batcher.join()
	return t.append(ctx, data, fillers)
}

// describe reads the source's metadata, unless a listing included it.
func (t *transfer) describe(ctx context.Context, listed *history) (err error) {
	if listed != nil {
		t.from = *listed
	} else if err := t.Source.read(ctx, t.listed+t.path, &t.from); err != nil {
		return err
	}
	if t.deleteAfter, err = time.ParseDuration(cmp.Or(t.from.DeleteAfter, "0s")); err != nil {
		return errGarbled
	}
	if t.from.Current > maxNumber {
		return refusal(fmt.Sprintf("its version has a number above %d", maxNumber))
	}
	if t.hasDeleted() {
		t.leave(t.mount+t.path, "the source does not export deleted versions, so they are marked as destroyed here",
			"If you need one, undelete it at the source, and run the migration with --overwrite and --only.")
	}
	return nil
}

// hasDeleted reports whether the source has a soft-deleted version, which it does not export.
func (t *transfer) hasDeleted() bool {
	for n, v := range t.from.Versions {
		if !v.Destroyed && !t.alive(n) {
			return true
		}
	}
	return false
}

// compare reports whether the cluster has a prefix of the source's history, and which fillers are not yet destroyed.
func (t *transfer) compare(ctx context.Context) (fillers []uint64, related bool, err error) {
	if t.to.CurrentVersion > t.from.Current {
		return nil, false, nil
	}
	var unmatched, matched bool // versions that the source has pruned, and versions that are equal
	here, ahead := map[uint64]bool{}, map[uint64]document{}
	for _, v := range t.to.Versions {
		if v.Deleted || v.Destroyed {
			continue
		}
		here[v.Number] = true
		if ahead[v.Number] == nil {
			if ahead, err = t.readSeries(ctx, v.Number); err != nil {
				return nil, false, err
			}
		}
		has := ahead[v.Number]
		_, kept := t.from.Versions[v.Number]
		switch {
		case t.alive(v.Number):
			if equal, err := t.holds(ctx, v.Number, has); err != nil || !equal {
				return nil, false, err
			}
			matched = true
		case len(has) == 0:
			fillers = append(fillers, v.Number)
		case kept: // it was deleted or destroyed there since
			return nil, false, nil
		default:
			unmatched = true
		}
	}
	for n := range t.from.Versions {
		if n <= t.to.CurrentVersion && t.alive(n) && !here[n] {
			return nil, false, nil
		}
	}
	return fillers, matched || !unmatched, nil
}

func (t *transfer) sameSettings() bool {
	return t.to.MaxVersions == t.from.MaxVersions && t.to.CASRequired == t.from.CASRequired && t.to.DeleteVersionAfter == t.deleteAfter &&
		maps.Equal(t.to.CustomMetadata, t.from.Custom)
}

// settingsUnwritten reports whether the secret has no settings in the cluster, other than the limit that append sets.
func (t *transfer) settingsUnwritten() bool {
	return !t.to.CASRequired && t.to.DeleteVersionAfter == 0 && len(t.to.CustomMetadata) == 0 && (t.to.MaxVersions == 0 || t.to.MaxVersions == t.kept())
}

// name returns a permanent identifier of a version: a secret that is deleted and written again has different timestamps.
func (t *transfer) name(n uint64) string {
	return fmt.Sprint(n, " ", t.from.Versions[n].Created, " ", t.mount, t.path)
}

// holds reports whether a version of the source has this data. A mismatch with a digest is always confirmed by reading the
// source.
func (t *transfer) holds(ctx context.Context, n uint64, d document) (bool, error) {
	has := t.digests.of(d.data())
	if known, there := t.digests.recall(t.name(n)); there && known == has {
		return true, nil
	}
	_, sum, err := t.read(ctx, n)
	return sum == has, err
}

var errVersionGone = &Finding{State: Failed, Why: "a version was removed at the source while it was being read", Next: "Run the migration again."}

func (t *transfer) read(ctx context.Context, n uint64) (document, digest, error) {
	var got struct{ Data document }
	err := t.Source.get(ctx, kvapi.DataPath(t.mount, t.path), "version="+strconv.FormatUint(n, 10), &got)
	if errors.Is(err, errAbsent) {
		err = errVersionGone
	}
	if err != nil {
		return nil, digest{}, err
	}
	return got.Data, t.digests.remember(t.name(n), got.Data.data()), nil
}

// fetch reads the versions above after. Nothing is written until all are read.
func (t *transfer) fetch(ctx context.Context, after uint64) (data map[uint64]document, err error) {
	data = map[uint64]document{}
	for n := range t.from.Versions {
		if n > after && t.alive(n) {
			if data[n], _, err = t.read(ctx, n); err != nil {
				return nil, err
			}
		}
	}
	return data, nil
}

// replace removes the cluster's secret, and writes that of the source.
func (t *transfer) replace(ctx context.Context) error {
	data, err := t.fetch(ctx, 0)
	if err != nil {
		return err
	}
	if _, err := withRetries(ctx, func() (*client.Answer, error) {
		return t.Target.Paths.Delete(ctx, t.listed+t.path, client.PathOptions{})
	}); err != nil {
		return err
	}
	t.to, t.exists = client.Metadata{}, false
	return t.append(ctx, data, nil)
}

// limit is how many versions the cluster keeps of the secret.
func (t *transfer) limit() uint64 { return cmp.Or(t.to.MaxVersions, t.keeps, defaultKeeps) }

// needsLimit reports whether the secret needs a different version limit while it is written: one that prunes the fillers below
// the source's oldest version, but no version that the source still has.
func (t *transfer) needsLimit() bool {
	kept := t.kept()
	return t.to.CurrentVersion < t.from.Current && kept > 0 && (kept > t.limit() || kept < min(t.limit(), t.from.Current) && t.settingsUnwritten())
}

// append writes the versions that the cluster lacks, destroys all fillers, and writes the settings.
func (t *transfer) append(ctx context.Context, data map[uint64]document, fillers []uint64) error {
	kept, limit := t.kept(), t.limit()
	if t.needsLimit() {
		if _, err := withRetries(ctx, func() (uint64, error) {
			return t.secrets.PutMetadata(ctx, t.path, client.MetadataChange{MaxVersions: &kept})
		}); err != nil {
			return err
		}
		t.to.MaxVersions = kept
	}
	if err := t.putAll(ctx, data); err != nil {
		return err
	}
	for n := t.to.CurrentVersion + 1; n <= t.from.Current; n++ {
		if !t.alive(n) && n+max(kept, limit) > t.from.Current {
			fillers = append(fillers, n)
		}
	}
	if err := t.destroy(ctx, fillers); err != nil {
		return err
	}
	if t.sameSettings() && (t.exists || t.from.Current > 0) {
		return nil
	}
	custom := map[string]string{}
	maps.Copy(custom, t.from.Custom)
	_, err := withRetries(ctx, func() (uint64, error) {
		return t.secrets.PutMetadata(ctx, t.path, client.MetadataChange{MaxVersions: &t.from.MaxVersions, CASRequired: &t.from.CASRequired,
			DeleteVersionAfter: &t.deleteAfter, CustomMetadata: custom})
	})
	return err
}

// destroy destroys fillers, so that an undelete cannot restore an empty secret.
func (t *transfer) destroy(ctx context.Context, fillers []uint64) error {
	for some := range slices.Chunk(fillers, 100) {
		if err := t.target.write(ctx, t.mount+"destroy/"+t.path, fields{"versions": some}); err != nil {
			return err
		}
	}
	return nil
}
