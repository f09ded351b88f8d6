package txn

import (
	"bytes"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/seal"
)

// AuthoritiesKey is the record of the authorities that members trust. It is not sealed, so that sealed nodes
// can read it.
var AuthoritiesKey = fsm.Key{byte(SpaceAuthority), recordAuthorities}

// RewrapKey is the record that names the data key which all values have, or are about to get, and how far that is.
var RewrapKey = fsm.Key{byte(SpaceAuthority), recordRewrap}

// The spaces of the record, version and lease tables. The numbers are part of
// the format on disk.
const (
	SpaceSecret    fsm.Space = 0x10 // kv secrets and their settings
	SpaceLease     fsm.Space = 0x11 // lease ids
	SpaceToken     fsm.Space = 0x12 // tokens by keyed hash
	SpaceReceipt   fsm.Space = 0x13 // answers kept for idempotency keys
	SpaceAdmission fsm.Space = 0x14 // join tokens by keyed hash
	SpaceAuthority fsm.Space = 0x15 // the cluster's certificate authority
	SpaceMount     fsm.Space = 0x16 // the mount table
	SpacePolicy    fsm.Space = 0x17 // policies by blinded name
	// 0x18 was used before and stays free
	SpaceExpiry   fsm.Space = 0x19 // leases of records that vanish by themselves
	SpaceWrapping fsm.Space = 0x1a // wrapped answers by keyed hash of their token
	SpaceBatch    fsm.Space = 0x1b // no rows: what batch tokens are sealed to
	SpacePassword fsm.Space = 0x1c // password policies by blinded name
	SpaceWake     fsm.Space = 0x1d // leases of wake-ups
	SpaceQuota    fsm.Space = 0x1e // quotas by blinded kind and name
	SpaceAnchor   fsm.Space = 0x1f // anchors of the nodes' audit logs, by blinded node id
	SpacePlace    fsm.Space = 0x20 // leases: places in quotas, owned by what takes them
	SpaceRate     fsm.Space = 0x21 // what was drawn on rate limits, by keyed hash
	// 0x22 has no rows: the sums of snapshots are sealed to it (backup/contents)
	SpaceBackup   fsm.Space = 0x22
	SpaceCeremony fsm.Space = 0x23 // ceremonies by kind, and what a rekey leaves behind
	SpaceRestore  fsm.Space = 0x24 // pieces of a snapshot, and the lease that owns them
	SpaceSchedule fsm.Space = 0x25 // schedules of snapshots by blinded name
	SpaceOff      fsm.Space = 0x26 // names by which nobody may log in, blinded
	SpaceEnded    fsm.Space = 0x27 // until when the tokens of a name that is on again have ended, blinded
	SpaceEntity   fsm.Space = 0x28 // entities, and what leads to them, by keyed hash
	SpaceGroup    fsm.Space = 0x29 // groups by keyed hash
	SpaceShared   fsm.Space = 0x2a // texts of the tokens that equal logins share, by keyed hash
	SpaceFactor   fsm.Space = 0x2b // second factors: their rules, who has enrolled, logins that wait for one, and proofs
	SpaceUse      fsm.Space = 0x2c // who has used what: the journal, and tables by keyed hash
	SpaceInsight  fsm.Space = 0x2d // the last survey of all secrets, and their owners
	SpaceRule     fsm.Space = 0x2e // rules for secrets, and exceptions to them
	SpaceAlert    fsm.Space = 0x2f // what is usual for each identity, honey secrets, alerts and where they go
	SpaceApproval fsm.Space = 0x30 // requests that wait for approvals, and access that was given for a time
	SpacePartner  fsm.Space = 0x31 // partners
	SpaceIncident fsm.Space = 0x32 // incidents, with their evidence
	SpaceSpent    fsm.Space = 0x36 // MFA codes and passkey challenges that were used, by keyed hash
	SpaceRevoked  fsm.Space = 0x34 // periods in which what an identity or token issued is revoked
)

// The compiler refuses this table if two spaces have the same number.
var _ = map[fsm.Space]bool{
	SpaceSecret: true, SpaceLease: true, SpaceToken: true, SpaceReceipt: true, SpaceAdmission: true, SpaceAuthority: true, SpaceMount: true,
	SpacePolicy: true, SpaceExpiry: true, SpaceWrapping: true, SpaceBatch: true, SpacePassword: true, SpaceWake: true, SpaceQuota: true,
	SpaceAnchor: true, SpacePlace: true, SpaceRate: true, SpaceBackup: true, SpaceCeremony: true, SpaceRestore: true, SpaceSchedule: true,
	SpaceOff: true, SpaceEnded: true, SpaceEntity: true, SpaceGroup: true, SpaceShared: true, SpaceFactor: true,
	SpaceUse: true, SpaceInsight: true, SpaceRule: true, SpaceAlert: true, SpaceApproval: true, SpacePartner: true, SpaceIncident: true,
	SpaceSpent:   true,
	SpaceRevoked: true,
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
	recordAuthorities // not sealed
	RecordKeyRotation
	RecordNames
	RecordPeerUnseal
)

// Legible tells whether the value at key is stored as it is and not sealed by the barrier. These are the seal's
// configuration, the trusted authorities, and the pieces of a snapshot, whose contents are sealed already.
func Legible(key fsm.Key) bool {
	return bytes.Equal(key, seal.ConfigKey) || bytes.Equal(key, AuthoritiesKey) || key[0] == byte(SpaceRestore)
}
