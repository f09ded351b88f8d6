package transit

import (
	"bytes"
	"cmp"
	"crypto/subtle"
	"encoding/base64"
	"encoding/json"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// maxBackup bounds a backup after its base64 is decoded.
const maxBackup = 16 << 20

// A backupFile is Vault's format of a backup, so each can restore those of the other.
type backupFile struct {
	Policy struct {
		Name string `json:"name"`
		// Keys has the versions that may decrypt.
		Keys              map[int64]backupVersion `json:"keys"`
		Type              int                     `json:"type"`
		ParameterSet      string                  `json:"ParameterSet"`
		Size              int64                   `json:"key_size,omitempty"`
		Derived           bool                    `json:"derived"`
		KDF               int                     `json:"kdf"`
		Convergent        bool                    `json:"convergent_encryption"`
		ConvergentVersion int                     `json:"convergent_version"` // -1: each version has its own
		Exportable        bool                    `json:"exportable"`
		PlaintextBackup   bool                    `json:"allow_plaintext_backup"`
		MinDecryption     int64                   `json:"min_decryption_version"`
		MinEncryption     int64                   `json:"min_encryption_version"`
		MinAvailable      int64                   `json:"min_available_version"`
		Latest            int64                   `json:"latest_version"`
		ArchiveLatest     int64                   `json:"archive_version"`
		ArchiveMin        int64                   `json:"archive_min_version"`
		DeletionAllowed   bool                    `json:"deletion_allowed"`
		RotatePeriod      time.Duration           `json:"auto_rotate_period"`
		Imported          bool                    `json:"Imported"`
		AllowRotation     bool                    `json:"AllowImportedKeyRotation"`
		VersionTemplate   string                  `json:"version_template"`

		RotateAfter int64 `json:"auto_rotate_encryptions,omitempty"` // Vault ignores these two
		Encryptions int64 `json:"estimated_encryptions,omitempty"`
	} `json:"policy"`
	Archive struct {
		// Keys has all versions from MinAvailable on. If that is 0, the first is blank.
		Keys []backupVersion `json:"keys"`
	} `json:"archived_keys"`
}

// Vault's numbers for the only algorithms that it has used for new keys since 2018.
const (
	vaultHKDF       = 1
	vaultConvergent = 3
)

type backupResponse struct {
	Backup secret `json:"backup" secret:"true" doc:"the key with all its versions, in base64; it is not encrypted"`
}

func backUp(c *engine.Call, r *named) (*backupResponse, error) {
	k, err := r.usable(c)
	switch {
	case err != nil:
		return nil, err
	case !k.Exportable:
		return nil, errNotExportable
	case !k.PlaintextBackup:
		return nil, engine.Invalid("plaintext backup is disallowed on the policy: first set allow_plaintext_backup in keys/NAME/config, which cannot be undone")
	}
	encoded, err := k.encodeBackup(r.Name)
	return &backupResponse{encoded}, err
}

func (k *key) encodeBackup(name string) ([]byte, error) {
	var file backupFile
	p := &file.Policy
	p.Name, p.Type, p.Size, p.Keys = name, k.kind().number, k.Size, map[int64]backupVersion{}
	_, p.ParameterSet = k.vaultType()
	p.Derived, p.Convergent, p.DeletionAllowed = k.Derived, k.Convergent, k.DeletionAllowed
	p.Exportable, p.PlaintextBackup = k.Exportable, k.PlaintextBackup
	p.MinDecryption, p.MinEncryption, p.MinAvailable, p.Latest = k.MinDecryption, k.MinEncryption, k.MinAvailable, k.latest()
	p.ArchiveMin, p.ArchiveLatest, p.Imported, p.AllowRotation = k.MinAvailable, k.latest(), k.Imported, k.AllowRotation
	p.RotatePeriod, p.RotateAfter, p.Encryptions = time.Duration(k.RotatePeriod), k.RotateAfter, k.Encryptions
	if k.Derived {
		p.KDF = vaultHKDF
	}
	if k.Convergent {
		p.ConvergentVersion = -1
	}
	file.Archive.Keys = make([]backupVersion, k.first()-k.MinAvailable)
	for n := k.first(); n <= k.latest(); n++ {
		v, err := k.backupVersion(n)
		if err != nil {
			return nil, err
		}
		file.Archive.Keys = append(file.Archive.Keys, v)
		if n >= k.MinDecryption {
			p.Keys[n] = v
		}
	}
	return json.Marshal(file)
}

var errBackup = engine.Invalid("backup is not a whole backup of a transit key: send the field backup of the response from backup/NAME unchanged")

func parseBackup(text string) (name string, k *key, err error) {
	var file backupFile
	encoded, err := base64.StdEncoding.DecodeString(textfile.Line(text))
	if err != nil || len(encoded) > maxBackup || bytes.Count(encoded, []byte(",")) > 100*maxVersions || json.Unmarshal(encoded, &file) != nil {
		return "", nil, errBackup
	}
	p := &file.Policy
	k = &key{Size: p.Size, Derived: p.Derived, Convergent: p.Convergent, Exportable: p.Exportable, PlaintextBackup: p.PlaintextBackup,
		MinAvailable: p.MinAvailable, MinDecryption: p.MinDecryption, MinEncryption: p.MinEncryption, DeletionAllowed: p.DeletionAllowed,
		Imported: p.Imported, AllowRotation: p.AllowRotation, RotatePeriod: engine.Duration(p.RotatePeriod), RotateAfter: p.RotateAfter,
		Encryptions: min(max(p.Encryptions, 0), maxRotateAfter)}
	for name, t := range kinds {
		if t.number == p.Type && (t.lattice == nil || name == mldsaKind+"-"+p.ParameterSet) {
			k.Type = name
		}
	}
	switch {
	case p.MinAvailable < 0 || p.Latest < k.first() || p.Latest > 1<<31:
		return "", nil, errBackup
	case p.Latest-k.first() >= maxVersions:
		return "", nil, engine.Invalid("the key has more than %d versions: trim it at the source", maxVersions)
	case p.Derived && p.KDF != vaultHKDF, p.VersionTemplate != "" && p.VersionTemplate != prefix+"{{version}}:":
		return "", nil, errOutdated
	}
	if err := k.checkType(); err != nil {
		return "", nil, err
	}
	if err := k.checkRotation(); err != nil {
		return "", nil, err
	}
	for n := k.first(); n <= p.Latest; n++ {
		from, found := p.Keys[n]
		if i := n - p.MinAvailable; !found && i < int64(len(file.Archive.Keys)) {
			from = file.Archive.Keys[i]
		}
		if k.Convergent && cmp.Or(from.ConvergentVersion, p.ConvergentVersion) != vaultConvergent {
			return "", nil, errOutdated
		}
		v, err := from.version(k)
		if err != nil {
			return "", nil, engine.Invalid("version %d in the backup is missing or damaged: make the backup again", n)
		}
		if len(k.Versions) > 0 && k.full() {
			return "", nil, engine.Invalid("the key has more than %d versions, which is the limit for its type: trim it at the source", len(k.Versions))
		}
		k.Versions = append(k.Versions, v)
	}
	k.Size = 0
	if k.Type == hmacKind {
		k.Size = int64(len(k.at(k.latest()).Material))
	}
	return p.Name, k, k.checkMinimums()
}

var errOutdated = engine.Invalid("the key uses a format of Vault before 0.11: decrypt its data with Vault, and encrypt it with a new key")

type restoreRequest struct {
	Name   string        `path:"name" doc:"name of the key; default: its name in the backup"`
	Backup engine.Secret `json:"backup" secret:"true" limit:"32MiB" doc:"as backup/NAME of Conclave or Vault has returned it"`
	Force  engine.Bool   `json:"force" doc:"restore even if the name is reserved, or the key exists; it keeps the versions that the backup lacks"`
}

func restore(c *engine.Call, r *restoreRequest) (*struct{}, error) {
	name, k, err := parseBackup(string(r.Backup))
	if err != nil {
		return nil, err
	}
	target := named{cmp.Or(r.Name, name)}
	old, err := keys.Get(c, target.Name)
	switch {
	case err != nil:
		return nil, err
	case !target.mayCreate(c):
		return nil, &engine.DeniedError{Why: "restoring a key also needs the capability update on " + c.Mount.Path + "keys/NAME"}
	case old == nil:
		if err := target.takeReservation(c, k, bool(r.Force)); err != nil {
			return nil, err
		}
	case !bool(r.Force):
		return nil, engine.Invalid("the key already exists: restore it under another name, or send force=true")
	case !k.continues(old):
		return nil, engine.Invalid("another key has this name, and its ciphertexts would be lost: restore under another name, or delete that key first")
	default:
		k.keepVersionsOf(old)
	}
	_, err = target.putNew(c, k)
	return nil, err
}

// mayCreate keeps a wildcard policy that excludes keys/ from creating keys by another path. Outside a node there are no policies.
func (r named) mayCreate(c *engine.Call) bool {
	_, hasPolicies := services.Of[engine.Rights](c)
	return !hasPolicies || c.Could("keys/"+r.Name, engine.VerbWrite)
}

// continues reports whether both are copies of one key: they have a version in common, and agree on all that they share.
func (k *key) continues(old *key) bool {
	from, to := max(k.first(), old.first()), min(k.latest(), old.latest())
	// A public key proves nothing, and the backup could make the other versions exportable.
	proven := false
	for n := from; n <= to; n++ {
		a, b := k.at(n), old.at(n)
		if !bytes.Equal(a.Public, b.Public) || b.Material != nil && subtle.ConstantTimeCompare(a.Material, b.Material) != 1 {
			return false
		}
		proven = proven || b.Material != nil
	}
	return (proven || from == old.first() && to == old.latest()) && k.Type == old.Type && k.Derived == old.Derived && k.Convergent == old.Convergent
}

// keepVersionsOf adds the versions that only old has. The shared ones stay as they are in old, with their HMAC keys.
func (k *key) keepVersionsOf(old *key) {
	for n := max(k.first(), old.first()); n <= min(k.latest(), old.latest()); n++ {
		if old.at(n).Material != nil {
			*k.at(n) = *old.at(n)
		}
	}
	if old.latest() >= k.latest() {
		k.Encryptions, k.Imported = max(k.Encryptions, old.Encryptions), k.Imported && old.Imported
		k.Versions = append(k.Versions, old.Versions[k.latest()+1-old.first():]...)
	}
	if old.first() < k.first() {
		k.Versions, k.MinAvailable = slices.Concat(old.Versions[:k.first()-old.first()], k.Versions), old.MinAvailable
	}
	k.Exportable, k.PlaintextBackup = k.Exportable || old.Exportable, k.PlaintextBackup || old.PlaintextBackup
}
