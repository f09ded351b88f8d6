package externalca

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// The path that returns a private key is an item, so that usage and incidents know of it, and scans match the key.
func TestPrivateKeysAreDeclared(t *testing.T) {
	s := enginetest.NewStore(time.Unix(1_767_225_600, 0))
	stock(t, s)
	m, c := manifest.Of(New(time.Now), nil, nil), &engine.Call{Tx: s.Begin(enginetest.Mount)}
	for path, want := range map[string]bool{"data/web/shop": true, "data/web/none": false, "data/web": false, "certificates/web/shop": false} {
		item, err := m.Inventory.Item(c, m.Inventory.ItemAt(nil, path))
		must(t, err)
		if (item != nil) != want || want && (item.Version != 1 || item.Read != path) {
			t.Errorf("%s: got %+v", path, item)
		}
	}
	keys := map[string]string{}
	must(t, m.Exported().Values(c, func(path, _, value string) { keys[path] = value }))
	if len(keys) != 1 || !strings.Contains(keys["data/web/shop"], "PRIVATE KEY") {
		t.Errorf("scans get %d keys, want that of data/web/shop", len(keys))
	}
}
