package ssh

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A cachedKRL is a node's last KRL of one mount. A new certificate is never revoked yet, so signing does not outdate it.
type cachedKRL struct {
	mu sync.Mutex // guards all fields; held while they are computed, so that many hosts cause one scan

	identities string    // the issued.RevocationState of withdrawn
	scanned    time.Time // when withdrawn was computed
	withdrawn  map[string][]serial

	revision string // the record at revisionPath when encoded was computed
	encoded  []byte // nil: it must be computed
}

const (
	// rescanAfter bounds how late the KRL shows what only time changes, such as the end of a partner's access.
	rescanAfter = 5 * time.Minute
	// clockSkew is how long the KRL lists a withdrawn certificate after its expiry, for hosts with slow clocks.
	clockSkew = 24 * time.Hour
)

// krl returns the mount's key revocation list. Callers must not modify it.
func (b *Backend) krl(c *engine.Call) ([]byte, error) {
	identities, err := issued.RevocationState(c)
	if err != nil {
		return nil, err
	}
	revision, err := c.Record(revisionPath)
	if err != nil {
		return nil, err
	}
	k, known := b.lists.Find(c.Mount.ID)
	if !known {
		k = new(cachedKRL)
		b.lists.Keep(c.Mount.ID, k, maxCached)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if now := c.Wall(c.Now); k.withdrawn == nil || k.identities != identities || now.Sub(k.scanned).Abs() > rescanAfter {
		withdrawn, err := withdrawnSerials(c, now)
		if err != nil {
			return nil, err
		}
		k.identities, k.scanned, k.withdrawn, k.encoded = identities, now, withdrawn, nil
	}
	if k.encoded == nil || k.revision != string(revision) {
		k.revision = string(revision)
		k.encoded, err = buildKRL(c, k.withdrawn)
	}
	return k.encoded, err
}

// withdrawnSerials returns the certificates that are revoked through their requesters, by issuer.
func withdrawnSerials(c *engine.Call, now time.Time) (map[string][]serial, error) {
	found := map[string][]serial{}
	return found, eachCertificate(c, firstSerial(now.Add(-clockSkew)), func(s serial, cert *certificate) error {
		withdrawn, err := issued.Withdrawn(c, cert.Chain)
		if withdrawn {
			found[cert.Issuer] = append(found[cert.Issuer], s)
		}
		return err
	})
}

// buildKRL adds what was revoked by request to the withdrawn certificates, and encodes the result.
func buildKRL(c *engine.Call, withdrawn map[string][]serial) ([]byte, error) {
	byIssuer := map[string][]serial{}
	for id, serials := range withdrawn {
		byIssuer[id] = slices.Clone(serials)
	}
	revoked, err := serialsIn(c, revokedDir)
	if err != nil {
		return nil, err
	}
	for _, s := range revoked {
		var r revocation
		if err := need(c, revokedPath(s), &r); err != nil {
			return nil, err
		}
		byIssuer[r.Issuer] = append(byIssuer[r.Issuer], s)
	}
	list := ssh.Marshal(krlHeader{Magic: krlMagic, Format: 1})
	for _, id := range slices.Sorted(maps.Keys(byIssuer)) {
		var ca []byte
		if err := need(c, publicPath(id), &ca); err != nil {
			return nil, err
		}
		list = append(list, serialsSection(ca, byIssuer[id])...)
	}
	for name, err := range engine.RecordsIn(c, revokedKeyDir) {
		var key []byte
		if err == nil {
			err = need(c, revokedKeyPath(name), &key)
		}
		if err != nil {
			return nil, err
		}
		list = append(list, section(sectionExplicitKeys, ssh.Marshal(struct{ Key []byte }{key}))...)
	}
	ids, err := keyIDsSection(c)
	if err != nil {
		return nil, err
	}
	return append(list, ids...), nil
}

// keyIDsSection returns the section with the revoked key ids, if there are any. It names no CA, so it applies to all of them.
func keyIDsSection(c *engine.Call) ([]byte, error) {
	var ids []byte
	for name, err := range engine.RecordsIn(c, revokedIDDir) {
		var r revokedID
		if err == nil {
			err = need(c, engine.Path{revokedIDDir[0], name}, &r)
		}
		if err != nil {
			return nil, err
		}
		ids = append(ids, ssh.Marshal(r)...)
	}
	if ids == nil {
		return nil, nil
	}
	return certificatesSection(nil, sectionKeyIDs, ids), nil
}

// need reads a record that must exist. A KRL that omits something must not be published.
func need(c *engine.Call, path engine.Path, v any) error {
	found, err := engine.GetJSON(c, path, v)
	if err == nil && !found {
		err = fmt.Errorf("building the KRL: a record in %s is missing", path[0])
	}
	return err
}

// The format is that of PROTOCOL.krl in OpenSSH. Version and date stay 0, so that all nodes return the same bytes.
type krlHeader struct {
	Magic                uint64
	Format               uint32
	Version, Date, Flags uint64
	Reserved, Comment    string
}

const (
	krlMagic            = 0x5353484b524c0a00 // "SSHKRL\n\x00"
	sectionCertificates = 1
	sectionExplicitKeys = 2
	sectionSerialList   = 0x20 // within sectionCertificates
	sectionKeyIDs       = 0x23 // likewise
)

func section(kind byte, data []byte) []byte {
	return append([]byte{kind}, ssh.Marshal(struct{ Data []byte }{data})...)
}

func serialsSection(ca []byte, serials []serial) []byte {
	var numbers []byte
	for _, s := range sliceops.SortedSet(serials) {
		numbers = binary.BigEndian.AppendUint64(numbers, uint64(s))
	}
	return certificatesSection(ca, sectionSerialList, numbers)
}

func certificatesSection(ca []byte, kind byte, data []byte) []byte {
	return section(sectionCertificates, append(ssh.Marshal(struct{ CA, Reserved []byte }{CA: ca}), section(kind, data)...))
}
