package txn

import (
	"bytes"
	"fmt"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/seal"
)

// AuthoritiesKey is the record of the CAs that members trust. It is not encrypted, so that sealed nodes can read it.
var AuthoritiesKey = fsm.Key{byte(SpaceAuthority), recordAuthorities}

// RewrapKey is the record of a rewrap: the data key to which all values are being moved, and the progress.
var RewrapKey = fsm.Key{byte(SpaceAuthority), recordRewrap}

// The spaces of the record, version and lease tables. The numbers are part of
// the format on disk.
const (
	SpaceSecret    fsm.Space = 0x10 // kv secrets and their settings
	SpaceLease     fsm.Space = 0x11 // lease ids
	SpaceToken     fsm.Space = 0x12 // tokens by keyed hash
	SpaceReceipt   fsm.Space = 0x13 // idempotency records
	SpaceAdmission fsm.Space = 0x14 // join tokens by keyed hash
	SpaceAuthority fsm.Space = 0x15 // the cluster's certificate authority
	SpaceMount     fsm.Space = 0x16 // the mount table
	SpacePolicy    fsm.Space = 0x17 // policies by blinded name
	// 0x18 was used before and stays free
	SpaceExpiry   fsm.Space = 0x19 // leases of expiring records
	SpaceWrapping fsm.Space = 0x1a // wrapped responses by keyed hash of their token
	SpaceBatch    fsm.Space = 0x1b // no rows: the encryption context of batch tokens
	SpacePassword fsm.Space = 0x1c // password policies by blinded name
	SpaceWake     fsm.Space = 0x1d // leases of wake-ups
	SpaceQuota    fsm.Space = 0x1e // quotas by blinded kind and name
	SpaceAnchor   fsm.Space = 0x1f // anchors of the nodes' audit logs, by blinded node id
	SpacePlace    fsm.Space = 0x20 // leases: quota slots, owned by the leases that use them
	SpaceRate     fsm.Space = 0x21 // usage of rate limits, by keyed hash
	// 0x22 has no rows: it is the encryption context of snapshot checksums (backup/contents)
	SpaceBackup   fsm.Space = 0x22
	SpaceCeremony fsm.Space = 0x23 // ceremonies by kind, and the legacy handover of a rekey
	SpaceRestore  fsm.Space = 0x24 // chunks of a snapshot being restored, and the lease that owns them
	SpaceSchedule fsm.Space = 0x25 // snapshot schedules by blinded name
	SpaceOff      fsm.Space = 0x26 // suspended names, blinded
	SpaceEnded    fsm.Space = 0x27 // lifted suspensions: up to when the name's tokens are revoked, blinded
	SpaceEntity   fsm.Space = 0x28 // entities and their indexes, by keyed hash
	SpaceGroup    fsm.Space = 0x29 // groups by keyed hash
	SpaceShared   fsm.Space = 0x2a // the tokens that identical logins share, by keyed hash
	SpaceFactor   fsm.Space = 0x2b // MFA: methods and enforcements, enrolments, pending logins, and verifications
	SpaceUse      fsm.Space = 0x2c // usage: the journal, and tables by keyed hash
	SpaceInsight  fsm.Space = 0x2d // the last inventory scan, and the owners of secrets
	SpaceRule     fsm.Space = 0x2e // compliance rules and their exceptions
	SpaceAlert    fsm.Space = 0x2f // baselines of identities, honeytokens, alerts and their channels
	SpaceApproval fsm.Space = 0x30 // approval requests, and temporary grants
	SpacePartner  fsm.Space = 0x31 // partners
	SpaceIncident fsm.Space = 0x32 // incidents, with their evidence
	SpaceSpent    fsm.Space = 0x36 // MFA codes and passkey challenges that were used, by keyed hash
	SpaceRevoked  fsm.Space = 0x34 // periods in which credentials issued by an identity or token are revoked
	SpaceReview   fsm.Space = 0x39 // decisions of access reviews, by keyed hash; feature level 9
	SpaceDevice   fsm.Space = 0x3a // audit devices that were enabled through the API, by keyed hash; feature level 9
)

// This table fails to compile if two spaces have the same number.
var _ = map[fsm.Space]bool{
	SpaceSecret: true, SpaceLease: true, SpaceToken: true, SpaceReceipt: true, SpaceAdmission: true, SpaceAuthority: true, SpaceMount: true,
	SpacePolicy: true, SpaceExpiry: true, SpaceWrapping: true, SpaceBatch: true, SpacePassword: true, SpaceWake: true, SpaceQuota: true,
	SpaceAnchor: true, SpacePlace: true, SpaceRate: true, SpaceBackup: true, SpaceCeremony: true, SpaceRestore: true, SpaceSchedule: true,
	SpaceOff: true, SpaceEnded: true, SpaceEntity: true, SpaceGroup: true, SpaceShared: true, SpaceFactor: true,
	SpaceUse: true, SpaceInsight: true, SpaceRule: true, SpaceAlert: true, SpaceApproval: true, SpacePartner: true, SpaceIncident: true,
	SpaceSpent:   true,
	SpaceRevoked: true,
	SpaceReview:  true,
	SpaceDevice:  true,
}

// The records of SpaceAuthority have fixed keys. The numbers are part of the format on disk, so a new one comes
// last.
const (
	RecordAuthority byte = iota + 1
	RecordGossipKeys
	RecordCopied
	RecordVersions
	recordRewrap
	RecordBackedUp
	recordAuthorities // not encrypted
	RecordKeyRotation
	RecordNames
	RecordPeerUnseal
	recordAdopted
	recordDrills
	RecordProfile    // feature level 10
	RecordKeyHolders // followed by the generation; feature level 10
)

// AdoptedKey is the empty record that is written when a restored copy or a promoted site is adopted; feature level 9.
var AdoptedKey = fsm.Key{byte(SpaceAuthority), recordAdopted}

// DrillKey returns the key of the empty record that is written when a site passes a drill with the key shares of a generation.
func DrillKey(site string, generation uint32) fsm.Key {
	return fmt.Appendf(fsm.Key{byte(SpaceAuthority), recordDrills}, "%s/%d", site, generation)
}

// Legible reports whether the value at key is stored without the barrier's encryption. That applies to the seal configuration,
// the trusted CAs, and the chunks of a snapshot, whose contents are already encrypted.
func Legible(key fsm.Key) bool {
	return bytes.Equal(key, seal.ConfigKey) || bytes.Equal(key, AuthoritiesKey) || key[0] == byte(SpaceRestore)
}
