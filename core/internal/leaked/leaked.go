// Package leaked keeps the fingerprints of incidents, so that a write that brings a leaked value back gets a warning.
//
// They are outside all mounts, and no restore rolls them back. They apply to the secrets that have the names of the incident's, in any
// mount. So other writes hash nothing, and cannot test guesses.
//
// Start at Cache.Check.
package leaked

import (
	"encoding/hex"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
	"github.com/conclave-secrets/conclave/seal"
)

// An Incident is what stays of one after it is closed.
type Incident struct {
	ID     int      `json:"id"`
	Names  []string `json:"names"` // of secrets, without their mount
	Prints []string `json:"prints"`
}

var (
	incidents = txn.Table[Incident]{Space: txn.SpaceIncident, Kind: 9}
	// changedKey has an empty record, whose revision is that of the last change.
	changedKey = fsm.Key{byte(txn.SpaceIncident), 10}
)

// The scope of a fingerprint says where its value counts as leaked.
const (
	// Everywhere is the scope of a recognized credential.
	Everywhere = ""
	// inIncident is the scope of any other value: all fields of the incident's secrets. Other secrets have the same host names
	// without having leaked.
	inIncident = "incident"

	// MinCopy is the minimum length at which a leaked value counts in another field that is not a credential. If the password was
	// "postgres", the user name need not change.
	MinCopy = 9
)

// Scopes returns those of a value that is no recognized credential, in one of an incident's secrets. A new fingerprint gets
// the first. A short value counts only in its own field, as did all in the fingerprints of 0.6.0.
func Scopes(mountID, name string, v credential.Value) []string {
	field := mountID + "/" + name + "#" + v.Name
	if len(v.Text) < MinCopy {
		return []string{field}
	}
	return []string{inIncident, field}
}

// Fingerprint returns the keyed hash of a value.
func Fingerprint(t *txn.Tx, scope, text string) (string, error) {
	id, err := t.Barrier.ID("incident", []byte(scope+"\x00"+text))
	if err != nil {
		return "", err
	}
	return hex.EncodeToString(id[:10]), nil
}

// Keep stages an incident, or without fingerprints its removal.
func Keep(t *txn.Tx, i Incident) error {
	if t.View.FeatureLevel() < levels.Outliving {
		return nil
	}
	stored, err := incidents.Get(t, strconv.Itoa(i.ID))
	if err != nil || stored == nil && len(i.Prints) == 0 || reflect.DeepEqual(stored, &i) {
		return err
	}
	if err := t.Put(changedKey, nil, nil); err != nil {
		return err
	}
	if len(i.Prints) == 0 {
		return incidents.Delete(t, strconv.Itoa(i.ID))
	}
	return incidents.Put(t, strconv.Itoa(i.ID), &i)
}

// A Cache is a node's index of the incidents. It is safe for concurrent use.
type Cache struct{ index atomic.Pointer[index] }

type index struct {
	revision fsm.Revision
	byName   map[string][]int
}

func (c *Cache) concerning(t *txn.Tx, name engine.Path) ([]int, error) {
	changed, err := t.View.Record(changedKey)
	if err != nil || changed == nil {
		return nil, err
	}
	x := c.index.Load()
	if x == nil || x.revision != changed.Revision {
		x = &index{changed.Revision, map[string][]int{}}
		err := incidents.Each(t, func(i *Incident) error {
			for _, name := range i.Names {
				x.byName[name] = append(x.byName[name], i.ID)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		c.index.Store(x)
	}
	return x.byName[name.String()], nil
}

// CheckUndeleted is Check for stored versions. It decrypts them only if an incident concerns the secret.
func (c *Cache) CheckUndeleted(t *txn.Tx, call *engine.Call, m *mounts.Mount, op fsm.Operation) (warnings []string, _ error) {
	segments, err := t.Barrier.Unblind(txn.SpaceSecret, op.Key)
	if err != nil {
		return nil, err
	}
	if ids, err := c.concerning(t, segments[1:]); err != nil || ids == nil {
		return nil, err
	}
	for _, n := range op.Numbers {
		v, err := t.View.Version(op.Key, n)
		if err != nil || v == nil {
			return nil, err
		}
		value, err := t.OpenSealed(seal.TableVersion, op.Key, n, v.Value)
		if err != nil {
			return nil, err
		}
		found, err := c.Check(t, call, m, segments[1:], value)
		if err != nil {
			return nil, err
		} else if found != nil { // the caller may be unable to read the names of its fields
			warnings = append(warnings, fmt.Sprintf("version %d has a value that leaked in an incident: write a new one", n))
		}
	}
	return warnings, nil
}

// Check returns a warning for each leaked credential in a version of a secret, and for each other leaked value that the
// version brings back. call is for the secret's mount.
func (c *Cache) Check(t *txn.Tx, call *engine.Call, m *mounts.Mount, name engine.Path, version []byte) (warnings []string, _ error) {
	ids, err := c.concerning(t, name)
	if err != nil || ids == nil || m.Manifest.Keeper == nil {
		return nil, err
	}
	values, err := valuesOf(m, version)
	if err != nil {
		return nil, err
	}
	current, err := currentValues(call, m, name)
	if err != nil {
		return nil, err
	}
	marked, err := Marked(call, m, name, values)
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		i, err := incidents.Peek(t, strconv.Itoa(id))
		if err != nil {
			return nil, err
		}
		for _, v := range values {
			scopes := []string{Everywhere}
			if !marked[v.Field] && !slices.Contains(current, v) {
				scopes = append(scopes, Scopes(m.ID, name.String(), v)...)
			}
			for _, scope := range scopes {
				print, err := Fingerprint(t, scope, v.Text)
				if err != nil {
					return nil, err
				}
				if slices.Contains(i.Prints, print) {
					warnings = append(warnings, fmt.Sprintf("%s has a value that leaked in incident %d: write a new one", v.Name, id))
					break
				}
			}
		}
	}
	return warnings, nil
}

func valuesOf(m *mounts.Mount, version []byte) ([]credential.Value, error) {
	fields := map[string][]byte{}
	err := m.Manifest.Keeper.Values(version, func(field string, value []byte) { fields[field] = value })
	return credential.SplitAll(fields), err
}

// currentValues returns those of the version that was current before the request.
func currentValues(c *engine.Call, m *mounts.Mount, name engine.Path) ([]credential.Value, error) {
	head, err := c.Head(name)
	if err != nil || head == nil {
		return nil, err
	}
	v, err := c.Version(name, head.Current)
	if err != nil || v == nil {
		return nil, err
	}
	return valuesOf(m, v.Value)
}

// Marked returns the fields of a secret that are marked as not secret. A mark does not apply to a field that contains a
// recognized credential.
func Marked(c *engine.Call, m *mounts.Mount, name engine.Path, values []credential.Value) (map[string]bool, error) {
	if !m.Manifest.Versioned {
		return nil, nil
	}
	var notes struct{ Fields map[string]kvapi.Marks }
	if _, err := engine.GetJSON(c, kvapi.NotesPath(name), &notes); err != nil {
		return nil, err
	}
	marked := map[string]bool{}
	for field, marks := range notes.Fields {
		marked[field] = marks.Public
	}
	for _, v := range values {
		if v.IsCredential() {
			delete(marked, v.Field)
		}
	}
	return marked, nil
}
