package keys

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
	"github.com/conclave-secrets/conclave/rotation"
)

// This file finds the holders of a key: the other secrets and configurations in the cluster that store it.
//
// A rotation waits for them, and never writes the new key into one. Otherwise whoever had learned a key would get all later ones by
// storing it in a secret of their own.

// A Holder stores a key, or did so until recently.
type Holder struct {
	Path string // with its mount; "": the caller may not see it
	// Replaced is when a secret got another key; zero: it still has this one.
	Replaced time.Time
	// Late means that a reader or a sync of that secret may still have the key.
	Late bool
}

// A Search describes a key whose holders are wanted.
type Search struct {
	Value, Successor string // secret; Successor is "" if there is none
	// Own selects the paths in the caller's mount that belong to the rotation itself.
	Own func(engine.Path) bool
	// Delivered is the time by which a sync must have delivered a secret, or it is late.
	Delivered time.Time
}

// A PastReader is a valid token that has read a secret, according to the usage records.
type PastReader struct {
	Who   string // its identity
	Token string // the beginning of its engine.Caller.TokenID
	Last  time.Time
}

// A Host is a transaction that can see all mounts. It guards nothing that it reads for these methods.
type Host interface {
	// KeyHolders may call engine.Work. complete is false while the node still indexes the stored values.
	KeyHolders(c *engine.Call, s Search) (all []Holder, complete bool, err error)
	// PastReaders returns the readers of a path in the mount.
	PastReaders(path string) ([]PastReader, error)
	// UsageLag is how long after a read PastReaders may still lack it.
	UsageLag() time.Duration
}

// secretField returns the field by which a key is recognised: the longest of its credentials, or else of its values. It ignores
// values that the successor has too, such as a client's ID. The result is "" if none is left.
func secretField(k, successor Key) (longest string) {
	values := map[string][]byte{}
	for field, value := range Values(k) {
		if value != successor[field] {
			values[field] = []byte(value)
		}
	}
	var fields []string
	for _, v := range credential.Find(values) {
		fields = append(fields, v.Field)
	}
	if fields == nil {
		fields = slices.Sorted(maps.Keys(values))
	}
	for _, field := range fields {
		if len(values[field]) >= len(values[longest]) {
			longest = field
		}
	}
	return longest
}

// Holders finds the holders of a rotation's keys. It is Search.Own, and implements rotation.Shared.
type Holders func(engine.Path) bool

func (own Holders) search(c *engine.Call, k, successor Key, grace time.Duration) (all []Holder, complete bool, err error) {
	host, ok := services.Of[Host](c)
	field := secretField(k, successor)
	if !ok || field == "" {
		return nil, true, nil
	}
	return host.KeyHolders(c, Search{string(k[field]), string(successor[field]), own, c.Now().Add(-grace)})
}

// named returns the sorted paths of those that still store the key, and the number of those that the caller may not see.
func named(all []Holder) (paths []string, hidden int) {
	for _, h := range all {
		if h.Replaced.IsZero() && h.Path == "" {
			hidden++
		} else if h.Replaced.IsZero() {
			paths = append(paths, h.Path)
		}
	}
	slices.Sort(paths)
	return paths, hidden
}

// Of returns the holders of a key, which may be nil: the paths that the caller may see, and the number of the others.
func (own Holders) Of(c *engine.Call, k *Key) (paths []string, hidden int, err error) {
	if k == nil {
		return nil, 0, nil
	}
	all, complete, err := own.search(c, *k, nil, 0)
	if err == nil && !complete {
		c.Warn("This node is still indexing the stored values, so it cannot yet say where else the key is stored.")
	}
	paths, hidden = named(all)
	return paths, hidden, err
}

// Describe lists the result of Of for a sentence. It is "" if there is no holder.
func Describe(paths []string, hidden int) string {
	const most = 10
	if len(paths) > most {
		paths = append(paths[:most:most], fmt.Sprint(len(paths)-most, " more"))
	}
	if hidden > 0 {
		paths = append(slices.Clip(paths), fmt.Sprint(hidden, " that you may not see"))
	}
	return strings.Join(paths, ", ")
}

// CheckUnused returns an engine.InvalidError if a request would delete a key that has holders.
func (own Holders) CheckUnused(c *engine.Call, k Key) error {
	all, complete, err := own.search(c, k, nil, 0)
	switch holders := Describe(named(all)); {
	case err != nil:
		return err
	case !complete:
		return engine.Invalid("this node is still indexing the stored values, to find where else the key is stored: try again")
	case holders != "":
		return &engine.InvalidError{Why: "this would delete a key that is also stored in other places (" + holders + "): " +
			"replace it there first, or leave it valid with force=true"}
	}
	return nil
}

// AwaitHolders implements rotation.Shared. The wait for a holder has no deadline. Once a secret has another key, its own consumers
// get the same time as those of the rotated secret. The reasons name no path, because they are stored and sent in alerts.
func (own Holders) AwaitHolders(c *engine.Call, rule rotation.Rule, old Key, successor *Key, forced bool) (warning string, _ error) {
	if forced && c.Caller.TokenID == "" {
		return "", nil
	}
	var next Key
	if successor != nil {
		next = *successor
	}
	grace, patience := time.Duration(rule.Grace), time.Duration(rule.Patience)
	all, complete, err := own.search(c, old, next, grace)
	inGrace := func(h Holder) bool {
		return c.Now().Before(h.Replaced.Add(grace)) || h.Late && c.Now().Before(h.Replaced.Add(grace+patience))
	}
	switch holders := Describe(named(all)); {
	case err != nil:
		return "", err
	case forced && holders != "":
		return "The key that is being deleted is also stored in other places (" + holders + "): replace it there now.", nil
	case forced:
	case !complete:
		return "", &rotation.Waiting{For: "the search for other places that store the old key"}
	case holders != "":
		return "", &rotation.Waiting{Person: true, For: "a person to replace the old key in the other places that store it, which the status lists as holders"}
	case slices.ContainsFunc(all, inGrace):
		return "", &rotation.Waiting{For: "the consumers of another secret that had the old key"}
	}
	return "", nil
}
