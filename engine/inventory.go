package engine

import "time"

// An Inventory is a Backend whose mounts have secrets or roles that applications read. Insight, compliance rules and incidents
// use it. It lists no names, because core iterates over all versioned secrets itself. A backend that stores its items in records
// implements Roster.
type Inventory interface {
	// Item describes the item with a name; nil: there is none, or it is deleted.
	Item(c *Call, name string) (*Item, error)
	// ItemAt returns the name of the item that a read of a path returns; "" if none.
	ItemAt(options map[string]string, path string) string
	// ReadPath is the inverse: the path that reads the item with this name.
	ReadPath(options map[string]string, name string) string
}

// A Roster is an Inventory that lists its items. There must be few: thousands, not millions.
type Roster interface {
	Inventory
	ItemNames(c *Call) ([]string, error)
}

// ItemKind says where the values of an item come from.
type ItemKind string

const (
	KindStored  ItemKind = "stored"  // written by a user
	KindRotated ItemKind = "rotated" // the cluster replaces them
	KindDynamic ItemKind = "dynamic" // each reader gets its own, with a lease
)

// An Item is a secret or a role. Its paths are relative to the mount.
type Item struct {
	Kind    ItemKind
	Read    string    // the path that reads its values
	Version uint64    // 0: it has none
	Changed time.Time // when its values were written; zero for a dynamic one
	Ends    time.Time // when they expire; zero: never
	// Metadata is the custom metadata, such as the owner.
	Metadata map[string]string
	// Values are secret. A dynamic item has none.
	Values map[string][]byte

	// Rotate is the path at which a write replaces its values; "": it is not rotated.
	Rotate       string
	NextRotation time.Time
	Grace        time.Time // until when its previous values are valid; zero: they are not
	NoOverlap    bool      // a rotation revokes its previous values at once
	Failure      string    // why its rotation is stuck; "": it is not
	Waits        string    // what its rotation waits for; "": nothing
	Used         time.Time // when its external system has last shown a use of its values; zero: never
	// Unconfirmed names the consumers that have said that they still use its previous values, although they may have read the new ones.
	Unconfirmed []string
	// System names the external system in which its values are valid, as a path in the mount such as config/shop; "" if unknown.
	System string
}
