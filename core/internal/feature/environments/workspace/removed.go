package workspace

import (
	"maps"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
)

// A deleted secret takes its history with it, also if its fields live on under another path. So each environment records which variables
// such secrets had. Otherwise a rollback would take a variable of a renamed secret for a new one, and remove it.

// removedVariables is that record. Its keys are keyed hashes of the variables' names.
type removedVariables map[string]period

// A period lasts from the first version of a secret that had a variable to the deletion of that secret.
type period struct {
	Service string    `json:"service"` // of the secret that had it first
	From    time.Time `json:"from"`
	Until   time.Time `json:"until"`
}

func (p period) covers(t time.Time) bool { return !t.Before(p.From) && t.Before(p.Until) }

// maxRemoved limits the record. The oldest entries are dropped.
const maxRemoved = environments.MaxEdits

func (r *reader) removedPath(root place) (engine.Path, error) {
	hash, err := r.mounted(root.mount).Hash("removed\x00" + root.name)
	return append(engine.Path(slices.Clone(kvapi.RemovedDir)), hash), err
}

func (r *reader) removedKey(root place, variable string) (string, error) {
	hash, err := r.mounted(root.mount).Hash("variable\x00" + root.name + variable)
	return hash[:min(len(hash), 24)], err
}

func (r *reader) readRemoved(root place) (removedVariables, error) {
	path, err := r.removedPath(root)
	if err != nil {
		return nil, err
	}
	all := removedVariables{}
	_, err = engine.GetJSON(r.mounted(root.mount), path, &all)
	return all, err
}

// recordDeletions calls recordRemoved for the secrets that some drafts delete.
func (r *reader) recordDeletions(drafts map[place]*secret) error {
	for at, draft := range drafts {
		if draft.Readable {
			continue
		}
		stored, err := r.unchecked(at)
		if err != nil {
			return err
		}
		if err := r.recordRemoved(stored); err != nil {
			return err
		}
	}
	return nil
}

// recordRemoved stages the variables of a secret that is being deleted, if it belongs to an environment.
func (r *reader) recordRemoved(s *secret) error {
	name, ok := environmentOf(s.place)
	if !ok || len(s.fields) == 0 || r.c.View.FeatureLevel() < levels.VariableHistory {
		return nil
	}
	root, _, err := r.locate(name)
	if err != nil || root.mount != s.mount {
		return err
	}
	since, err := r.firstVersions(s)
	if err != nil {
		return err
	}
	all, err := r.readRemoved(root)
	if err != nil {
		return err
	}
	for field := range s.fields {
		key, err := r.removedKey(root, s.nameOf(field))
		if err != nil {
			return err
		}
		p := period{Service: serviceOf(s.place), From: since[field].UTC(), Until: r.c.Now().UTC()}
		if earlier, known := all[key]; known && earlier.From.Before(p.From) { // it is renamed again
			p.From = earlier.From
			p.Service = earlier.Service
		}
		all[key] = p
	}
	oldestFirst := slices.SortedFunc(maps.Keys(all), func(a, b string) int { return all[a].Until.Compare(all[b].Until) })
	for _, key := range oldestFirst[:max(0, len(all)-maxRemoved)] {
		delete(all, key)
	}
	path, err := r.removedPath(root)
	if err != nil {
		return err
	}
	return engine.PutJSON(r.mounted(root.mount), path, all)
}

// firstVersions returns for each current field of a secret the time of the first version that had it, or may have had it.
func (r *reader) firstVersions(s *secret) (map[string]time.Time, error) {
	tx, since := r.mounted(s.mount), map[string]time.Time{}
	for n := s.Version; n > 0; n-- {
		v, err := tx.Version(s.path(), n)
		if err != nil {
			return nil, err
		}
		if v == nil || s.Version-n == maxStampWalk {
			head, err := tx.Head(s.path())
			if err != nil {
				return nil, err
			}
			for name := range s.fields {
				since[name] = head.Created
			}
			break
		}
		had := s.fields // if its value is gone
		if v.Value != nil {
			had, err = decode(v)
			if err != nil {
				return nil, err
			}
		}
		for name := range had {
			since[name] = v.Created
		}
	}
	return since, nil
}
