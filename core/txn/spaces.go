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

// The spaces of the record, version and lease tables. The numbers are part of the format on disk; 0x18 was used before, and stays free.
// Values are encrypted, except as Legible says. make generate copies these comments to core/DESIGN.md.
const (
	// SpaceSecret has the versions and records of engines and auth methods, by blinded mount id and path. A version of kv is a
	// store.v1.SecretData.
	SpaceSecret fsm.Space = 0x10
	// SpaceLease has leases by their blinded id, each with a store.v1.LeaseData.
	SpaceLease fsm.Space = 0x11
	// SpaceToken has a store.v1.Token and its lease, by the keyed hash of the token. Lease groups are by the hash of a user or role.
	SpaceToken fsm.Space = 0x12
	// SpaceReceipt has idempotency records (store.v1.Receipt) by keyed hash, and the leases that expire them, with random keys.
	SpaceReceipt fsm.Space = 0x13
	// SpaceAdmission has a store.v1.JoinToken by the keyed hash of its secret, and the lease with the same key that owns it.
	SpaceAdmission fsm.Space = 0x14
	// SpaceAuthority has records with fixed keys, such as store.v1.Authority, store.v1.GossipKeys, store.v1.PeerUnseal, and the version
	// history in JSON.
	SpaceAuthority fsm.Space = 0x15
	// SpaceMount has the store.v1.MountTable, and lease groups by the hash of the mount id.
	SpaceMount fsm.Space = 0x16
	// SpacePolicy has a store.v1.Policy by blinded name.
	SpacePolicy fsm.Space = 0x17
	// SpaceExpiry has the leases of expiring records, with random keys.
	SpaceExpiry fsm.Space = 0x19
	// SpaceWrapping has a store.v1.Wrapped and its lease, by the keyed hash of the wrapping token.
	SpaceWrapping fsm.Space = 0x1a
	// SpaceBatch has no rows. It is the encryption context of batch tokens.
	SpaceBatch fsm.Space = 0x1b
	// SpacePassword has password policies (store.v1.Policy) by blinded name.
	SpacePassword fsm.Space = 0x1c
	// SpaceWake has the leases of wake-ups, with random keys.
	SpaceWake fsm.Space = 0x1d
	// SpaceQuota has a store.v1.Quota by blinded kind and name.
	SpaceQuota fsm.Space = 0x1e
	// SpaceAnchor has the anchors of the nodes' audit logs, by blinded node id.
	SpaceAnchor fsm.Space = 0x1f
	// SpacePlace has the slots in quotas: empty leases with random keys, each owned by the lease that uses it.
	SpacePlace fsm.Space = 0x20
	// SpaceRate has the reservations of rate limits by the keyed hash of quota and group: when they are paid off, and the cost of each.
	// A lease expires them.
	SpaceRate fsm.Space = 0x21
	// SpaceBackup has no rows. It is the encryption context of snapshot checksums (backup/contents).
	SpaceBackup fsm.Space = 0x22
	// SpaceCeremony has a store.v1.Ceremony for each kind and the legacy store.v1.RootHandover, each owned by a lease, and the
	// store.v1.DataKeyAge.
	SpaceCeremony fsm.Space = 0x23
	// SpaceRestore has the chunks of a snapshot that is being restored, and the lease that owns them.
	SpaceRestore fsm.Space = 0x24
	// SpaceSchedule has a store.v1.SnapshotSchedule by blinded name.
	SpaceSchedule fsm.Space = 0x25
	// SpaceOff has the time of each suspension, by blinded name.
	SpaceOff fsm.Space = 0x26
	// SpaceEnded has the cutoff for the batch tokens of each lifted suspension, by blinded name.
	SpaceEnded fsm.Space = 0x27
	// SpaceEntity has entities and their indexes in JSON, by kind and the keyed hash of an id or name.
	SpaceEntity fsm.Space = 0x28
	// SpaceGroup has groups in JSON, by kind and the keyed hash of an id or name.
	SpaceGroup fsm.Space = 0x29
	// SpaceShared has the text of each token that identical logins share, by the keyed hash of their parameters. The token's lease owns
	// it.
	SpaceShared fsm.Space = 0x2a
	// SpaceFactor has MFA methods and enforcements with fixed keys, and enrolments, pending logins and proofs by keyed hash, in JSON.
	SpaceFactor fsm.Space = 0x2b
	// SpaceUse has the usage journal, repeated reads, readers by secret, and identities, all packed (core/usage/packed.go). The recorded
	// period and the progress of the aggregation are in JSON.
	SpaceUse fsm.Space = 0x2c
	// SpaceInsight has the last inventory scan, its updates and the owners of secrets, in JSON.
	SpaceInsight fsm.Space = 0x2d
	// SpaceRule has compliance rules in JSON, by kind and the keyed hash of a name. A lease owns each exception.
	SpaceRule fsm.Space = 0x2e
	// SpaceAlert has alerts, honeytoken marks, channels, baselines and the tokens of suspended identities in JSON, by kind and keyed
	// hash.
	SpaceAlert fsm.Space = 0x2f
	// SpaceApproval has just-in-time policies, offers and settings in JSON. Leases own its approval requests, their indexes, and the
	// plans of change requests.
	SpaceApproval fsm.Space = 0x30
	// SpacePartner has partners in JSON, by the keyed hash of the name, and an empty record that each partner's lease owns.
	SpacePartner fsm.Space = 0x31
	// SpaceIncident has incidents with their steps, evidence, fingerprints and confirmations in JSON, by kind and the keyed hash of the
	// number.
	SpaceIncident fsm.Space = 0x32
	// SpaceRevoked has the periods whose issued credentials are revoked, the names of suspended logins and the backlog of revocations in
	// JSON, by purpose and keyed hash.
	SpaceRevoked fsm.Space = 0x34
	// SpaceSpent has the last used step of each TOTP secret, owned by a lease, and the next round of passkey challenges, in JSON.
	SpaceSpent fsm.Space = 0x36
	// SpaceReview has the decisions of access reviews and the grants that were given again in JSON, by keyed hash. It needs feature
	// level 9.
	SpaceReview fsm.Space = 0x39
	// SpaceDevice has the audit devices that were enabled through the API, by keyed hash. It needs feature level 9.
	SpaceDevice fsm.Space = 0x3a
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
	recordRestored
)

// RestoredKey is the empty record that each restore of a running cluster writes; feature level 11.
var RestoredKey = fsm.Key{byte(SpaceAuthority), recordRestored}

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
