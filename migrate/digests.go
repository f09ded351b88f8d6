package migrate

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/conclave-secrets/conclave/client"
)

// A digest stands for a text, under a key that is never on this machine's disk.
type digest [16]byte

// digests remembers what each version of the source holds. A version never changes, so no comparison need read it
// again, which spares the source most of its load. It is safe for concurrent use.
type digests struct {
	key string

	mu       sync.Mutex        // guards what follows
	versions map[digest]digest // of the data, by that of the version's name
	notes    *notes            // gets what is new in versions; nil: it is only in memory
	equal    map[digest]bool   // paths of secrets that this run has found equal in the cluster
}

func newDigests() *digests {
	return &digests{key: rand.Text(), versions: map[digest]digest{}, equal: map[digest]bool{}}
}

func (d *digests) sum(text []byte) digest {
	sum := sha256.Sum256(append([]byte(d.key), text...))
	return digest(sum[:len(digest{})])
}

// of is equal for data that a client of the HTTP API would find equal.
func (d *digests) of(data client.Data) digest {
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(data)) {
		kind, value := data[name].Kind(), data[name].Reveal()
		if kind == client.KindJSON {
			value = canonical(value)
		}
		text = fmt.Appendf(text, "%d %d %d %s%s", kind, len(name), len(value), name, value)
	}
	return d.sum(text)
}

// canonical spells JSON in one way. What it cannot read stays as it is.
func canonical(raw []byte) []byte {
	var value any
	if decodeJSON(raw, &value) == nil {
		if spelled, err := json.Marshal(value); err == nil {
			return spelled
		}
	}
	return raw
}

func (d *digests) recall(version string) (digest, bool) {
	key := d.sum([]byte(version))
	d.mu.Lock()
	defer d.mu.Unlock()
	known, there := d.versions[key]
	return known, there
}

func (d *digests) remember(version string, data client.Data) digest {
	key, sum := d.sum([]byte(version)), d.of(data)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.notes != nil && d.versions[key] != sum {
		d.notes.add(key, sum)
	}
	d.versions[key] = sum
	return sum
}

func (d *digests) wasEqual(path string) bool {
	key := d.sum([]byte(path))
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.equal[key]
}

func (d *digests) foundEqual(path string) {
	key := d.sum([]byte(path))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.equal[key] = true
}
