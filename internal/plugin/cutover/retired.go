package cutover

import (
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// A Tombstone is the path of a record whose existence bars something from coming from the source. It is never deleted. It is
// keyed by the name of the user or role, so that it also applies after a later migration has recreated that name.
type Tombstone engine.Path

const retiredDir = "retired"

// Name is the tombstone of a user's password, or of all of a role's secret IDs.
func Name(name string) Tombstone { return Tombstone{retiredDir, "name", name} }

// SecretID is the tombstone of a secret ID, by its keyed hash.
func SecretID(role, hash string) Tombstone { return Tombstone{retiredDir, "secret", role, hash} }

// Accessor is the tombstone of a secret ID, by its accessor at the source.
func Accessor(role, accessor string) Tombstone { return Tombstone(append(Accessors(role), accessor)) }

// Accessors is the directory of a role's Accessor tombstones.
func Accessors(role string) engine.Path { return engine.Path{retiredDir, "accessor", role} }

// Put stages the tombstone.
func (t Tombstone) Put(tx engine.Tx) error { return engine.PutJSON(tx, engine.Path(t), true) }

// Exists reads and guards the tombstone.
func (t Tombstone) Exists(tx engine.Tx) (bool, error) {
	record, err := tx.Record(engine.Path(t))
	return record != nil, err
}

// Admit decides whether a new user or role takes part in a cut-over. sent is the request's field "cutover".
func Admit(c *engine.Call, name string, sent *engine.Bool) (bool, error) {
	if sent == nil || !*sent {
		return false, nil
	}
	retired, err := Name(name).Exists(c)
	if retired {
		c.Warn("This name was deleted or got its own credential here, so a cut-over does not apply to it: issue a new credential.")
	}
	return !retired, err
}

// Data declares the records of a cut-over. A restore neither removes a tombstone, nor restarts a cut-over that has ended.
func Data() []manifest.Data {
	return []manifest.Data{SourceData(),
		{Name: "what a cut-over no longer accepts", Class: manifest.External, Dir: engine.Path{retiredDir}, Cumulative: true}}
}

// SourceData is Data for a mount without tombstones.
func SourceData() manifest.Data {
	return manifest.In("a cut-over from Vault", manifest.External, sourcePath[0])
}

// Credential declares the token of a cut-over.
func Credential() manifest.Credential {
	return manifest.Configured("token for a cut-over from Vault", manifest.Reconfigure, manifest.Fields(sourcePath, "cutover", "token"))
}

// SingleUse returns the record that must not return when a restore brings back a disabled mount, because the tombstones since the
// snapshot were deleted with that mount.
func SingleUse(snapshot engine.Tx) ([]engine.Path, error) {
	if record, err := snapshot.Record(sourcePath); err != nil || record == nil {
		return nil, err
	}
	return []engine.Path{slices.Clone(sourcePath)}, nil
}
