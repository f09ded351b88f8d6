package manifest

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// A Class says what a restore does with a kind of record.
//
//	class             full restore                             restore that keeps access
//	Content           rolled back                              rolled back
//	Access            rolled back, and listed                  unchanged
//	External          unchanged                                unchanged
//	Access|External   unchanged; deleted ones return, listed   unchanged
type Class uint8

const (
	Content  Class = 1 << iota // what users store
	Access                     // it lets someone in: roles, issuers, keys, connections, rotators
	External                   // it mirrors what the cluster cannot roll back: rotated passwords, deliveries, revocations
)

// Data is one kind of record.
type Data struct {
	// Name describes the records in the manual, such as "issuers".
	Name  string
	Class Class

	// One of the next three fields says where the records are.

	// Dir has them at and below it, except for those that a longer Dir declares. Empty: the paths that users choose.
	Dir engine.Path
	// Spaces are key spaces of the state machine, for features of the core.
	Spaces []byte
	// Counted is the prefix of the keys in Spaces that Kind refers to, if that is not all of them.
	Counted []byte
	// Select visits the paths of single secrets and records that are External in a directory of Content.
	Select func(now, snapshot engine.Tx, visit func(engine.Path)) error

	// Kind, such as "role", makes a restore report each record that returns and count those that are lost. Path is where the API has
	// them in the mount. Records that only support others have neither.
	Kind, Path string
	// Needs has the records without which one of these stops working: by each field that names one, the Path of that kind. A leading
	// slash means that the system mount has it. Deletions, restores and diagnose follow these references.
	Needs map[string]string
	// Resolve, if set, returns the name under which one of these is stored, given a name by which a field of Needs may refer to it, such
	// as "default". It returns "" if there is none.
	Resolve func(tx engine.Tx, reference string) (string, error)
	// Outlives means that they stay for Manifest.RevocationsMatter after their mount is disabled, so that no restore undoes a
	// revocation. They contain no secret, and have their top-level directory to themselves.
	Outlives bool
	// OnReturn says what the operator must do about a record that returns.
	OnReturn string
	// DormantIf is a record that says which of these are in use. While the mount has it, one that returns grants no access.
	DormantIf engine.Path

	// Cumulative records are External, and the snapshot's always return too, because a missing one would grant access.
	Cumulative bool
	// OnlyCurrent records are External, and do not even return with a disabled mount, because acting on an old copy would do harm.
	OnlyCurrent bool
	// Reconcile calls the Waker with engine.WentBack after each restore that leaves such records.
	Reconcile bool

	// Lost says how to repeat a change that a forced promotion has lost. Without it, records with a Kind are listed, and others counted.
	Lost func(Divergence) ([]LostWrite, error)
}

// Records declares the records of an engine.Records.
func Records[R any](r engine.Records[R], class Class) Data {
	return Data{Name: r.What + "s", Class: class, Dir: strings.Split(r.Dir, "/"), Kind: r.What, Path: r.Path}
}

// In declares the records in a directory, which a restore does not report.
func In(name string, class Class, dir ...string) Data {
	return Data{Name: name, Class: class, Dir: dir}
}

// PasswordPolicies is a kind for Data.Needs.
const PasswordPolicies = "/policies/password"

// Needing returns d with a further reference.
func Needing(d Data, field, kind string) Data {
	d.Needs = maps.Collect(maps.All(d.Needs))
	d.Needs[field] = kind
	return d
}

// Outliving returns d with Outlives.
func Outliving(d Data) Data {
	d.Outlives = true
	return d
}

// Marks declares records that repeat a revocation which is stored in another record. They outlive that record and the mount, and the
// backend applies them when a restore brings it back.
func Marks(name, dir string) Data {
	return Data{Name: name, Class: External, Dir: engine.Path{dir}, Outlives: true, Lost: Implied}
}

// IfRecords returns a Manifest.RevocationsMatter for revocations that never expire. It is ten years if one of the directories has a record.
func IfRecords(dirs ...engine.Path) func(*engine.Call) (time.Duration, error) {
	return func(c *engine.Call) (time.Duration, error) {
		for _, dir := range dirs {
			if names, _, err := c.Records(dir, "", 1); err != nil || len(names) > 0 {
				return 3653 * 24 * time.Hour, err
			}
		}
		return 0, nil
	}
}

// NameOf returns the path of a record in the API. Engines store the slashes of a name as control characters.
func (d Data) NameOf(record engine.Path) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' {
			return '/'
		}
		return r
	}, strings.Join(slices.Concat([]string{d.Path}, record[len(d.Dir):]), "/"))
}

// InDir reports whether Dir says where the records are.
func (d Data) InDir() bool { return d.Spaces == nil && d.Select == nil }

// Kept reports whether a restore leaves the current records, and whether it then brings back deleted ones.
func (d Data) Kept(keepAccess bool) (kept, deletedReturn bool) {
	if d.Class&Access != 0 && keepAccess {
		return true, false
	}
	return d.Class&External != 0, d.Cumulative || d.Class == Access|External
}

// DataAt returns the declaration of a record in the mount, or nil.
func (m *Manifest) DataAt(p engine.Path) (found *Data) {
	for i := range m.Data {
		d := &m.Data[i]
		switch n := len(d.Dir); {
		case !d.InDir() || n > len(p) || !slices.Equal(d.Dir, p[:n]):
		case n == 0 && len(p) > 0 && p[0] < " " && d.Name != "": // users cannot choose control characters
		case found == nil || n > len(found.Dir):
			found = d
		}
	}
	return found
}

// Has reports whether the mount declares data of a class.
func (m *Manifest) Has(c Class) bool {
	return slices.ContainsFunc(m.Data, func(d Data) bool { return d.Class&c != 0 })
}

// Irreplaceable reports whether a restore keeps a secrets engine that is newer than the snapshot, whatever it has stored.
func (m *Manifest) Irreplaceable() bool {
	return m.Effects != nil || m.Has(External) && !m.Has(Content)
}

// Outward implements engine.Outward for a Declarer whose released API has that method. The core does not use it.
func Outward(b Declarer) (all []engine.Staying) {
	for _, d := range b.Manifest(nil).Data {
		if kept, deleted := d.Kept(false); kept && d.InDir() {
			all = append(all, engine.Staying{Dir: d.Dir, Deleted: deleted, Wake: d.Reconcile})
		}
	}
	return all
}

// impliedData is the data of a backend without a manifest.
func impliedData(b engine.Backend) []Data {
	all := []Data{{Class: Content}}
	if outward, ok := b.(engine.Outward); ok {
		for _, s := range outward.Outward() {
			if len(s.Dir) == 0 {
				all = slices.DeleteFunc(all, func(d Data) bool { return d.Class == Content })
			}
			all = append(all, Data{Class: External, Dir: s.Dir, Cumulative: s.Deleted, Reconcile: s.Wake})
		}
	}
	return all
}
