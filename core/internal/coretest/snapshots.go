package coretest

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/alerting"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/storage/state"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// BecomeCopy turns the cluster into a copy that was initialized from a snapshot.
func (o *Harness) BecomeCopy() {
	o.T.Helper()
	view, err := o.Ledger.View()
	if err != nil {
		o.T.Fatal(err)
	}
	cfg, _, err := custody.ReadSealConfig(view)
	var f *core.Founding
	if err = errors.Join(err, view.Close()); err == nil {
		f, err = core.Refound(rand.Reader, time.Now(), cfg)
	}
	if err == nil {
		err = o.Pipeline.TakeOver(context.Background(), f, "n1", time.Now())
	}
	if err != nil {
		o.T.Fatal(err)
	}
}

// LoseWritesAfter makes the cluster a copy with the state of a snapshot, and nothing newer.
func (o *Harness) LoseWritesAfter(image []byte) {
	o.T.Helper()
	if err := o.State().Machine.Restore(bytes.NewReader(image)); err != nil {
		o.T.Fatal(err)
	}
	o.Advance(time.Second)
	o.BecomeCopy()
}

// Adopt adopts a copy.
func (o *Harness) Adopt() {
	o.T.Helper()
	done, err := core.Send[*conclavev1.AdoptResponse](o.T.Context(), o.Pipeline, o.Root, &conclavev1.AdoptRequest{})
	if err != nil || !done.WasQuarantined {
		o.T.Fatalf("adopting: %v, %v", done, err)
	}
}

// Findings returns the open alerts of adoptions.
func (o *Harness) Findings() []alerts.Alert {
	o.T.Helper()
	var found struct{ Alerts []alerts.Alert }
	if err := json.Unmarshal([]byte(DataJSON(o.T, o.Must(o.Root, engine.VerbRead, "sys/alerts/search", ""))), &found); err != nil {
		o.T.Fatal(err)
	}
	return slices.DeleteFunc(found.Alerts, func(a alerts.Alert) bool { return a.Kind != alerting.Adoption })
}

// Snapshot returns a snapshot of the state.
func (o *Harness) Snapshot() []byte {
	o.T.Helper()
	s, err := o.State().Snapshot()
	if err != nil {
		o.T.Fatal(err)
	}
	var b bytes.Buffer
	_, err = s.WriteTo(&b)
	if err := errors.Join(err, s.Close()); err != nil {
		o.T.Fatal(err)
	}
	return b.Bytes()
}

// Restore restores a snapshot as root.
func (o *Harness) Restore(image []byte) {
	o.T.Helper()
	if err := o.RestoreAs(o.Root, image); err != nil {
		o.T.Fatal(err)
	}
	o.State().Advance(time.Second)
}

// RestoreAs restores a snapshot as the given caller.
func (o *Harness) RestoreAs(c core.Caller, image []byte) error {
	o.T.Helper()
	_, err := o.RestoreWith(c, image, core.RestoreOptions{})
	return err
}

func (o *Harness) RestoreWith(c core.Caller, image []byte, options core.RestoreOptions) ([]*conclavev1.AccessChange, error) {
	o.T.Helper()
	done, err := o.RestoreAndReport(c, image, options)
	return done.GetAccessChanges(), err
}

// RestoreAndReport restores a snapshot, and returns all that the cluster says about it.
func (o *Harness) RestoreAndReport(c core.Caller, image []byte, options core.RestoreOptions) (*conclavev1.RestoreSnapshotResponse, error) {
	o.T.Helper()
	aside, closeAside := o.load(image)
	defer closeAside()
	return o.Pipeline.RestoreAndReport(o.T.Context(), c, aside, options)
}

// load returns a separate state machine with the contents of a snapshot, and the function that closes it.
func (o *Harness) load(image []byte) (*fsm.Machine, func()) {
	o.T.Helper()
	store, err := state.Open("aside", vfs.NewMem(), state.Options{})
	if err != nil {
		o.T.Fatal(err)
	}
	aside, err := fsm.Open(store)
	if err != nil {
		o.T.Fatal(err)
	}
	if err = aside.Restore(bytes.NewReader(image)); err != nil {
		o.T.Fatal(err)
	}
	return aside, func() {
		if err := errors.Join(aside.Close(), store.Close()); err != nil {
			o.T.Error(err)
		}
	}
}

// Promote makes the cluster a promoted standby that had replicated a snapshot. It returns the site with the later writes.
func (o *Harness) Promote(image []byte) core.OldSite {
	o.T.Helper()
	old, closeOld := o.load(o.Snapshot())
	o.T.Cleanup(closeOld)
	barrier, err := o.Gate.Barrier()
	machine := o.State().Machine
	if err := errors.Join(err, machine.Restore(bytes.NewReader(image))); err != nil {
		o.T.Fatal(err)
	}
	site := core.OldSite{State: old, Barrier: barrier, Replicated: machine.Time(), Promoted: old.Time()}
	o.State().SkipTo(epoch.First(epoch.Of(o.Index()) + 1))
	o.Advance(time.Second)
	return site
}

// AsOriginal returns the current state, for a later copy that recovers what it lacks.
func (o *Harness) AsOriginal() core.OldSite {
	o.T.Helper()
	state, closeState := o.load(o.Snapshot())
	o.T.Cleanup(closeState)
	barrier, err := o.Gate.Barrier()
	if err != nil {
		o.T.Fatal(err)
	}
	return core.OldSite{State: state, Barrier: barrier}
}

// Recover repeats the lost writes that it selects, as root, and returns the list with one on each line.
func (o *Harness) Recover(old core.OldSite, revoke bool, names ...string) (list string) {
	o.T.Helper()
	done, err := o.Pipeline.RecoverLostWrites(o.T.Context(), o.Root, old, &conclavev1.RecoverLostWritesRequest{Revoke: revoke, Names: names})
	if err != nil {
		o.T.Fatal(err)
	}
	for _, w := range done.Writes {
		list += strings.TrimSpace(fmt.Sprintln(w.Status, w.Kind, w.Name, w.Detail, w.Error)) + "\n"
	}
	return list
}

// RestoreChanges restores a snapshot, and returns the access changes as lines.
func (o *Harness) RestoreChanges(image []byte, options core.RestoreOptions) (lines []string) {
	o.T.Helper()
	changes, err := o.RestoreWith(o.Root, image, options)
	if err != nil {
		o.T.Fatal(err)
	}
	for _, c := range changes {
		lines = append(lines, c.Kind+" "+c.Name+": "+c.Detail)
	}
	return lines
}

// StartRewrap writes secrets, rotates the data key, and requests a rewrap.
func (o *Harness) StartRewrap(secrets int) {
	o.T.Helper()
	for i := range secrets {
		o.Must(o.Root, engine.VerbWrite, fmt.Sprintf("secret/data/%d", i), `{"data": {"k": "v"}}`)
	}
	o.Must(o.Root, engine.VerbWrite, "sys/rotate", "")
	o.Must(o.Root, engine.VerbWrite, "sys/rewrap", "")
}

// RewrapAll runs the leader's rewrap job.
func (o *Harness) RewrapAll() {
	o.T.Helper()
	if err := duties.New(o.Pipeline, time.Now, slog.New(slog.DiscardHandler)).RewrapAll(o.T.Context()); err != nil {
		o.T.Error(err)
	}
}

// SealedBefore lists the rows that are encrypted with a data key older than the given one.
func (o *Harness) SealedBefore(oldest uint32) (found []string) {
	o.T.Helper()
	look := func(kind string, key fsm.Key, sealed []byte) error {
		if len(sealed) == 0 || txn.Legible(key) {
			return nil
		}
		has, err := seal.KeyVersion(sealed)
		if has < oldest {
			found = append(found, fmt.Sprintf("%s %x with key %d", kind, key, has))
		}
		return err
	}
	_, err := fsm.ReadSnapshot(bytes.NewReader(o.Snapshot()), fsm.Visitor{
		Record:  func(k fsm.Key, r *fsm.Record) error { return look("record", k, r.Value) },
		Version: func(k fsm.Key, _ uint64, v *fsm.Version) error { return look("version", k, v.Value) },
		Lease:   func(k fsm.Key, l *fsm.Lease) error { return look("lease", k, l.Value) },
	})
	if err != nil {
		o.T.Fatal(err)
	}
	return found
}

// RewrapStatus returns the response of sys/rewrap.
func (o *Harness) RewrapStatus() string {
	o.T.Helper()
	return fmt.Sprintf("%s", o.Must(o.Root, engine.VerbRead, "sys/rewrap", "").Data)
}

const SnapshotConfigPath, SnapshotStatusPath = "sys/storage/raft/snapshot-auto/config/", "sys/storage/raft/snapshot-auto/status/"
