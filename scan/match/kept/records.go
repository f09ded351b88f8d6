package kept

import (
	"context"
	"maps"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/secret/candidate"
)

// A recordValue is a value that an engine stores in a record; see engine.Holder and manifest.Values.
type recordValue struct {
	mountID string
	engine.Kept
	declared *manifest.Credential // nil: a Holder has it
	form     string
	prefix   uint64
}

// readRecords collects the values in the engines' records. There are few, so it reads them on each walk and caches only their
// outputs.
func (w *walk) readRecords(ctx context.Context) error {
	err := w.View(ctx, func(t *mounts.Tx) error {
		table, err := t.Table()
		if err != nil {
			return err
		}
		for _, m := range table.ByPath {
			if keeper := m.Manifest.Keeper; !m.Row.Ending && (keeper == nil || keeper.Matched(m.Options)) {
				if err == nil {
					err = w.readMount(t.Call(ctx, m), m)
				}
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	return w.matchRecords(ctx)
}

func (w *walk) readMount(c *engine.Call, m *mounts.Mount) (err error) {
	add := func(d *manifest.Credential, k engine.Kept, value []byte) {
		for _, form := range candidate.Within(value) {
			w.recordValues = append(w.recordValues, recordValue{mountID: m.ID, Kept: k, declared: d, form: string(form)})
		}
	}
	if holder := m.Manifest.Holder; holder != nil {
		err = holder.Held(c, func(k engine.Kept, value []byte) { add(nil, k, value) })
	}
	for _, d := range m.Manifest.Credentials {
		if d.Values != nil && err == nil {
			err = d.Values(c, func(path, field, value string) {
				add(&d, engine.Kept{Path: strings.Split(path, "/"), Field: field}, []byte(value))
			})
		}
	}
	return err
}

// matchRecords computes the outputs of the values in records.
func (w *walk) matchRecords(ctx context.Context) error {
	known := make(map[string]uint64, len(w.recordValues))
	var missing []string
	for _, v := range w.recordValues {
		if prefix, ok := w.records[w.name(fsm.Key(v.form))]; ok {
			known[v.form] = prefix
		} else {
			missing = append(missing, v.form)
		}
	}
	for missing = distinct(missing); len(missing) > 0 && !time.Now().After(w.until); {
		some := sliceops.First(missing, valuesAtOnce)
		found, err := w.outputs(ctx, some)
		if err != nil {
			return err
		}
		maps.Copy(known, found)
		missing = missing[len(some):]
	}
	w.waiting += len(missing)
	clear(w.records) // drop the entries of deleted values
	for form, prefix := range known {
		w.records[w.name(fsm.Key(form))] = prefix
	}
	for i := range w.recordValues {
		w.recordValues[i].prefix = known[w.recordValues[i].form]
	}
	return nil
}

// sightings returns the values in records that have the wanted outputs.
func (w *walk) sightings(whole map[string]bool) (found []Sighting, err error) {
	for _, v := range w.recordValues {
		if n, asked := w.wanted[v.prefix]; !asked || n >= maxLocations {
			continue
		}
		output, err := w.Barrier.Output([]byte(v.form))
		if err != nil {
			return nil, err
		}
		if whole[string(output)] {
			w.wanted[v.prefix]++
			found = append(found, Sighting{string(output), v.mountID, v.Kept, v.declared})
		}
	}
	return found, nil
}
