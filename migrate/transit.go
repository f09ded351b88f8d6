package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// transitSettings are compared between the two copies of a transit key.
var transitSettings = []string{"min_decryption_version", "min_encryption_version", "deletion_allowed"}

// transitKey copies a key through its backup. A later pass adds the versions that the source has gained.
func (p *pass) transitKey(ctx context.Context, mount, name string) (changed bool, err error) {
	path := mount + "keys/" + name
	var from, to, held fields
	if err := p.Source.read(ctx, path, &from); err != nil {
		return false, err
	}
	reserved, exists := false, false
	if p.level >= levels.Reservations {
		reserved, err = p.target.has(ctx, mount+"reservations/"+name, &held)
	}
	replaced := meaning("", held["first_version"]) != ""
	if err == nil && (!reserved || replaced) { // otherwise a cut-over would show the source's key
		exists, err = p.target.has(ctx, path, &to)
	}
	if err != nil {
		return false, err
	}
	if from["exportable"] != true || from["allow_plaintext_backup"] != true || replaced {
		return false, cmp.Or(p.transitStays(ctx, mount, name, from, to, reserved), errAbsent)
	}
	if meaning("", from["auto_rotate_period"]) != "" && meaning("", to["auto_rotate_period"]) == "" {
		p.leave(path, whyNoRotation, "Set it here when no application encrypts at the source any more.")
	}
	differs := ""
	if exists {
		behind, err := p.lacksVersions(ctx, mount+"export/hmac-key/"+name, to)
		if differs = differences(from.only(transitSettings...), to); err != nil || !behind && differs == "" {
			return false, err
		}
	}
	return p.settle(path, differs, func() error {
		var answer struct{ Backup []byte }
		if err := p.Source.read(ctx, mount+"backup/"+name, &answer); err != nil {
			return err
		}
		backup, err := withRotation(answer.Backup, to)
		if err != nil {
			return &Finding{State: Failed, Why: "the source's backup has an unknown format", Next: "Create a key here, and re-encrypt."}
		}
		return p.target.write(ctx, mount+"restore/"+name, fields{"backup": backup, "force": exists || reserved})
	})
}

// lacksVersions reports whether the source has a version that the cluster lacks. Each version has its own random HMAC key, which
// identifies it whatever the key's type.
func (p *pass) lacksVersions(ctx context.Context, export string, to fields) (behind bool, err error) {
	errOther := &Finding{State: Differs, Why: "the cluster has another key under this name, or has rotated its copy",
		Next: "Decrypt here what the cluster's key has encrypted, and encrypt it with the source's key or one of another name; rewrap does not change the key. " +
			"Only then delete the cluster's key, which makes its ciphertexts unreadable, and run the migration again. --overwrite never replaces a key."}
	if to["exportable"] != true {
		return false, errOther
	}
	var there, here struct{ Keys map[string]string }
	if err := p.Source.read(ctx, export, &there); err != nil {
		return false, err
	}
	if err := p.target.read(ctx, export, &here); err != nil {
		return false, err
	}
	for version, key := range there.Keys {
		own, has := here.Keys[version]
		behind = behind || !has
		if has && own != key {
			return false, errOther
		}
	}
	return behind, nil
}

// transitStays reserves the name of a key that cannot move. to is the cluster's key of that name, or nil.
func (p *pass) transitStays(ctx context.Context, mount, name string, from, to fields, reserved bool) error {
	path, why := mount+"keys/"+name, whyNoBackup
	switch {
	case to == nil:
		p.leave(path, whyReserved,
			"Set exportable and allow_plaintext_backup in its config at the source, which cannot be undone, and run the migration again. Or forward "+
				"requests with 'conclave setup migrate cutover start', create a new key with 'conclave transit reservation replace', and rewrap.")
	case to.number("min_available_version") > from.number("latest_version"):
		why = "the cluster has replaced this transit key, so its older versions stay at the source"
		if !reserved {
			p.leave(path, why, "Its reservation was deleted, so they are not forwarded. If data still needs them, write "+mount+"reservations/"+name+
				" with the key's source, type and latest_version, and run 'conclave setup migrate cutover start'.")
			return nil
		}
		p.leave(path, why, "Rewrap their ciphertexts during a cut-over, and then delete "+mount+"reservations/"+name+".")
	case p.accepts(path):
		p.leave(path, why+", and the cluster has its own", "You accepted this with --accept.")
		return nil
	default:
		return &Finding{State: Differs, Why: why + ", and the cluster has a key with the same name and version numbers",
			Next: "Decrypt what the cluster's key has encrypted, delete that key, and run the migration again. To keep it, use --accept PATH."}
	}
	want := from.only("type", "derived", "convergent_encryption", "latest_version")
	if set := from.text("parameter_set"); set != "" {
		want["type"] = from.text("type") + "-" + set
	}
	_, err := p.reserve(ctx, mount, "reservations/"+name, want)
	return err
}

// number returns 0 for a field that is not an integer.
func (f fields) number(name string) int64 {
	n, _ := strconv.ParseInt(meaning(name, f[name]), 10, 64)
	return n
}

// withRotation replaces the rotation settings in a backup with those of the cluster's key, which may be nil.
func withRotation(backup []byte, to fields) ([]byte, error) {
	var parts map[string]fields
	if err := decodeJSON(backup, &parts); err != nil || parts["policy"] == nil {
		return nil, cmp.Or[error](err, errGarbled)
	}
	parts["policy"]["auto_rotate_period"] = time.Duration(to.number("auto_rotate_period")) * time.Second
	parts["policy"]["auto_rotate_encryptions"] = to.number("auto_rotate_encryptions")
	return json.Marshal(parts)
}
