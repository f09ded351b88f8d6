package transit

import (
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/cutover"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// Manifest implements manifest.Declarer.
func (Backend) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Credentials: []manifest.Credential{
			{Name: "exported transit key", Routes: []string{"export", "backup"},
				Cause: manifest.Reader, Expiry: manifest.NoExpiry, Revocation: manifest.ByHand, Storage: manifest.Unmatched,
				Advice: "rotate the key, rewrap or sign its data again, and raise min_decryption_version; whoever has the old versions can still decrypt old ciphertexts",
				Items:  &manifest.Items{Dirs: []string{"backup/", "export/encryption-key/", "export/signing-key/", "export/hmac-key/"}, Describe: describeExport}},
			cutover.Credential(),
		},
		Data: []manifest.Data{
			manifest.Records(keys, manifest.Access|manifest.External).WithLost(lostKey),
			manifest.In("reserved names", manifest.External, reservations.Dir),
			cutover.SourceData(),
			manifest.In("settings", manifest.External, settingsPath...),
			manifest.In("the wrapping key", manifest.External, wrappingPath...),
			manifest.Marks("retired key versions", retiredDir),
		},
		RevocationsMatter: manifest.IfRecords(engine.Path{retiredDir}),
		Leftovers: []manifest.Leftover{manifest.Unsearchable("keys and key versions", keys.Dir,
			"Data that they have encrypted cannot be decrypted here, and a rotation uses their version numbers again. "+
				"Keep the original's disks. After a promotion, 'conclave backup recover' recovers them.")},
		Routes: manifest.Routes{
			manifest.Configures:                  {"keys", "config", "cache-config", "restore", "reservations"},
			manifest.Configures | manifest.Calls: {"cutover", "reservations/+/replace"},
			manifest.ReadsSecret:                 {"export", "backup"},
			manifest.Other:                       {"hash", "random", "wrapping_key"},
			manifest.Other | manifest.Calls:      {"encrypt", "decrypt", "rewrap", "datakey", "sign", "verify", "hmac", "read keys/+"},
		},
		Shortcuts:  shortcuts,
		Changes:    manifest.Changes{Harmless: []string{"keys/+/rotate"}},
		Safeguards: []safeguard.Safeguard{},
		Jobs: []manifest.Job{
			{Name: "transit-rotation", Reach: manifest.Inside, When: "when a rotation is due",
				Does: "rotates keys that have auto_rotate_period"},
		},
		Paths: []manifest.Path{{Name: "keys that do not allow their deletion", OnMove: manifest.Unaffected, OnDisable: manifest.Named, Disabled: protectedKeys}},
	}
}

var shortcuts = []manifest.Shortcut{
	{Routes: []string{"write reservations"}, Scope: manifest.Granted,
		Operations: []manifest.Operation{{Verb: engine.VerbWrite, Path: "keys/{name}", Forwards: true}}},
	{Routes: []string{"delete reservations"}, Scope: manifest.Granted, Operations: []manifest.Operation{{Verb: engine.VerbDelete, Path: "keys/{name}"}}},
	{Routes: []string{"read reservations"}, Operations: []manifest.Operation{{Verb: engine.VerbRead, Path: "keys/{name}"}}},
	{Routes: []string{"list reservations"}, Operations: []manifest.Operation{{Verb: engine.VerbList, Path: "keys"}}},
	// Whoever chooses the source sees the plaintexts, and decides what is valid.
	{Routes: []string{"write cutover"}, Scope: manifest.Granted,
		Operations: []manifest.Operation{{Verb: engine.VerbWrite, Path: "keys/+"}, {Verb: engine.VerbWrite, Path: "decrypt/+"}}},
}

// Outward implements engine.Outward.
func (b Backend) Outward() []engine.Staying { return manifest.Outward(b) }

// describeExport describes the key in NAME or NAME/VERSION.
func describeExport(c *engine.Call, rest string) (*engine.Item, error) {
	name, _, _ := strings.Cut(rest, "/")
	if engine.CheckName(keys.What, name) != nil {
		return nil, nil
	}
	k, err := keys.Get(c, name)
	if err != nil || k == nil {
		return nil, err
	}
	return &engine.Item{Version: uint64(k.latest()), Changed: time.Unix(k.at(k.latest()).Created, 0)}, nil
}

func protectedKeys(c *engine.Call, _ manifest.Change) (all []manifest.Reference, _ error) {
	for name, err := range engine.RecordsIn(c, engine.Path{keys.Dir}) {
		if err != nil {
			return nil, err
		}
		if k, err := keys.Get(c, name); err != nil {
			return nil, err
		} else if k != nil && !k.DeletionAllowed {
			all = append(all, manifest.Reference{Kind: "key", Path: keys.Path + "/" + name,
				Detail: "is destroyed although it does not allow its deletion, so what it has encrypted is lost"})
		}
	}
	return all, nil
}
