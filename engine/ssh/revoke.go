package ssh

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"io"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/plugin/cleanup"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

var (
	revokedDir    = engine.Path{"revoked"}     // by serial: a revocation
	revokedKeyDir = engine.Path{"revoked-key"} // by fingerprint: the key in wire format; never deleted
	revokedIDDir  = engine.Path{"revoked-id"}  // by hash: a revokedID; never deleted
	// revisionPath gets a new random value with each revocation. It guards listings of these directories, and keys the KRL's cache.
	revisionPath = engine.Path{"revision"}
)

// A revocation is the record of a certificate that was revoked by its serial number.
type revocation struct {
	Issuer string `json:"issuer_id"`
}

// A revokedID is the record of a revoked key id.
type revokedID struct {
	KeyID string `json:"key_id"`
}

func revokedIDPath(id string) engine.Path {
	hash := sha256.Sum256([]byte(id))
	return engine.Path{revokedIDDir[0], hex.EncodeToString(hash[:])}
}

func revokedPath(s serial) engine.Path { return engine.Path{revokedDir[0], s.name()} }

// revokedKeyPath replaces the slashes that a fingerprint's base64 may have.
func revokedKeyPath(fingerprint string) engine.Path {
	return engine.Path{revokedKeyDir[0], strings.ReplaceAll(fingerprint, "/", "_")}
}

func (b *Backend) revocationRoutes() []engine.Route {
	return []engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "revoke", Writes: true,
			Summary: "revoke a certificate, or a key or key id with all its certificates"}, revoke),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "krl", Open: true, Public: true, ContentTypes: []string{"application/octet-stream"},
			Summary: "download the key revocation list, without a token"},
			func(c *engine.Call, _ *struct{}) (*engine.Raw, error) {
				list, err := b.krl(c)
				return &engine.Raw{Body: list}, err
			}),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "trust",
			Summary: "read the trusted CA keys and the key revocation list, in a form that the agent can watch"}, b.readTrust),
	}
}

type revokeRequest struct {
	Serial    engine.Text `json:"serial_number" doc:"the certificate to revoke, in hexadecimal or as sshd logs it"`
	PublicKey engine.Text `json:"public_key" doc:"the key to revoke permanently, or a certificate of it; hosts then reject it in authorized_keys too"`
	KeyID     engine.Text `json:"key_id" doc:"the key id to revoke permanently, as sshd logs it; it covers all certificates with that id, also those of roles with no_store"`
}

func revoke(c *engine.Call, q *revokeRequest) (_ *struct{}, err error) {
	switch {
	case len(sliceops.Remove([]engine.Text{q.Serial, q.PublicKey, q.KeyID}, "")) != 1:
		err = engine.Invalid("send either serial_number, public_key or key_id")
	case q.KeyID != "":
		err = revokeKeyID(c, string(q.KeyID))
	case q.Serial != "":
		err = revokeSerial(c, string(q.Serial))
	default:
		err = revokeKey(c, string(q.PublicKey))
	}
	if err != nil {
		return nil, err
	}
	var revision [16]byte
	if _, err := io.ReadFull(c.Rand, revision[:]); err != nil {
		return nil, err
	}
	return nil, put(c, revisionPath, hex.EncodeToString(revision[:]))
}

func revokeSerial(c *engine.Call, text string) error {
	s, err := parseSerial(text)
	if err != nil {
		return err
	}
	cert, err := loadCertificate(c, s)
	if err != nil {
		return err
	}
	if cert == nil {
		return engine.Invalid("this mount has no certificate with that serial number: " +
			"if its role has no_store, or it was signed elsewhere, send public_key or key_id")
	}
	if err := deleteOldRevocations(c, s); err != nil {
		return err
	}
	cert.audit(c, auditevent.CredentialRevoke, s)
	return put(c, revokedPath(s), revocation{cert.Issuer})
}

// maxDeleted is how many old revocations a new one deletes.
const maxDeleted = 100

// deleteOldRevocations deletes the revocations of certificates that expired more than retention ago, except that of keep. A
// revocation has no TTL, because a start with wrong clocks would expire it while hosts still accept the certificate.
func deleteOldRevocations(c *engine.Call, keep serial) error {
	names, _, err := c.Records(revokedDir, "", maxDeleted)
	oldAt := func(now time.Time) []string { // names sort by expiry
		n, _ := slices.BinarySearch(names, firstSerial(now.Add(-retention)).name())
		return slices.DeleteFunc(slices.Clone(names[:n]), func(name string) bool { return name == keep.name() })
	}
	if err != nil || len(oldAt(c.Wall(c.Now))) == 0 {
		return err
	}
	what := "revocations of expired certificates of " + c.Mount.Path
	now, ok := cleanup.Time(cleanup.Of(c.Tx), what, c.Wall(c.Now))
	if !ok {
		return nil
	}
	old := oldAt(now)
	for _, name := range old {
		if err := c.DeleteRecord(engine.Path{revokedDir[0], name}); err != nil {
			return err
		}
	}
	cleanup.Deleted(cleanup.Of(c.Tx), what, old)
	return nil
}

func revokeKey(c *engine.Call, text string) error {
	key, err := parsePublicKey(text)
	if err != nil {
		return err
	}
	if cert, ok := key.(*ssh.Certificate); ok {
		key = cert.Key
	}
	config, err := loadConfig(c)
	if err != nil {
		return err
	}
	if slices.Contains(config.Trusted, issuerID(key)) {
		return engine.Invalid("this is a CA key of the mount, so every login would fail: rotate it and delete it first")
	}
	fingerprint := ssh.FingerprintSHA256(key)
	issued.Audit(c, auditevent.CredentialRevoke, "revoke", map[string]string{auditevent.FieldFingerprint: fingerprint})
	return put(c, revokedKeyPath(fingerprint), key.Marshal())
}

func revokeKeyID(c *engine.Call, id string) error {
	if err := checkKeyID(id); err != nil {
		return err
	}
	if !strings.HasPrefix(id, "vault-") {
		c.Warn("This covers only certificates with exactly this key id. Those of roles without a key_id_format have ids that start with vault-, " +
			"and stay valid: find them with 'conclave ssh cert list --search'.")
	}
	return put(c, revokedIDPath(id), revokedID{id})
}

func checkKeyIDNotRevoked(c *engine.Call, id string) error {
	revoked, err := exists(c, revokedIDPath(id))
	if revoked {
		return engine.Invalid("the key id %q is revoked, so hosts would reject the certificate: it needs another key, key_id or key_id_format", id)
	}
	return err
}

func checkNotRevoked(c *engine.Call, key ssh.PublicKey) error {
	revoked, err := exists(c, revokedKeyPath(ssh.FingerprintSHA256(key)))
	if revoked {
		return engine.Invalid("this key is revoked: create a new one with 'ssh-keygen -t ed25519'")
	}
	return err
}

// revokedByRequest reports whether the route revoke has revoked a certificate, its key id or its key.
func revokedByRequest(c *engine.Call, s serial, cert *certificate) (bool, error) {
	if revoked, err := exists(c, revokedPath(s)); err != nil || revoked {
		return revoked, err
	}
	if revoked, err := exists(c, revokedIDPath(cert.KeyID)); err != nil || revoked {
		return revoked, err
	}
	return exists(c, revokedKeyPath(cert.Fingerprint))
}

// isRevoked reports whether a certificate is revoked, by request or through its requester.
func isRevoked(c *engine.Call, s serial, cert *certificate) (bool, error) {
	if revoked, err := revokedByRequest(c, s, cert); err != nil || revoked {
		return revoked, err
	}
	return issued.Withdrawn(c, cert.Chain)
}

type trustResponse struct {
	Keys string `json:"trusted_keys" doc:"the CA keys, for sshd's TrustedUserCAKeys"`
	KRL  string `json:"krl" doc:"the key revocation list in base64, for sshd's RevokedKeys"`
}

func (b *Backend) readTrust(c *engine.Call, _ *struct{}) (*trustResponse, error) {
	keys, err := trustedKeys(c)
	if err != nil {
		return nil, err
	}
	list, err := b.krl(c)
	return &trustResponse{keys, base64.StdEncoding.EncodeToString(list)}, err
}
