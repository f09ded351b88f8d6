package sshcmd

import (
	"fmt"
	"time"

	"golang.org/x/crypto/cryptobyte"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/format/sshkey"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// warnOfLostRevocations warns if a KRL lacks revocations that its file has. A mount's KRLs have no version, so it compares their
// contents. It does not keep the old file, because that would hold back all later revocations.
func warnOfLostRevocations(inv *cli.Invocation, file string, krl []byte) {
	old, _ := bounded.Data.ReadFile(file) // a missing or damaged file is replaced
	if string(old) == string(krl) {
		return
	}
	now := time.Now()
	lost := revocationsIn(old, now)
	for r := range revocationsIn(krl, now) {
		delete(lost, r)
	}
	if len(lost) > 0 {
		inv.Warn([]string{fmt.Sprintf("the new KRL lacks %s that %s had: unless a disabled entity was enabled again, "+
			"check whether the mount was restored or replaced, and revoke again", show.Count(len(lost), "revocation"), file)})
	}
}

// A revocation is an entry of a KRL: a key, or a serial number or key id with its CA.
type revocation struct {
	kind      uint8
	ca, value string
}

// revocationsIn returns the entries of the kinds that a mount writes, up to any damage, without the serial numbers of expired
// certificates. The format is that of PROTOCOL.krl in OpenSSH.
func revocationsIn(krl cryptobyte.String, now time.Time) map[revocation]bool {
	const fixedHeader, certificates, keys, serials, keyIDs = 36, 1, 2, 0x20, 0x23
	all := map[revocation]bool{}
	add := func(kind uint8, ca, list cryptobyte.String) {
		for number := uint64(0); kind == serials && list.ReadUint64(&number); {
			if number >= sshkey.FirstSerial(now) {
				all[revocation{kind, string(ca), fmt.Sprint(number)}] = true
			}
		}
		for item := (cryptobyte.String{}); (kind == keys || kind == keyIDs) && readString(&list, &item); {
			all[revocation{kind, string(ca), string(item)}] = true
		}
	}
	var kind uint8
	var section, ca, list, unused cryptobyte.String
	if !krl.Skip(fixedHeader) || !readString(&krl, &unused) || !readString(&krl, &unused) {
		return all
	}
	for krl.ReadUint8(&kind) && readString(&krl, &section) {
		if kind != certificates {
			add(kind, nil, section)
		} else if readString(&section, &ca) && readString(&section, &unused) {
			for section.ReadUint8(&kind) && readString(&section, &list) {
				add(kind, ca, list)
			}
		}
	}
	return all
}

// readString reads a string of SSH's wire format.
func readString(from, to *cryptobyte.String) bool {
	var length uint32
	if !from.ReadUint32(&length) || int64(length) > int64(len(*from)) {
		return false
	}
	*to, *from = (*from)[:length], (*from)[length:]
	return true
}
