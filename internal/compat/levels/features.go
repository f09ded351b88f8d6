package levels

// Current is the highest level that this source supports. Raise it for the first new format after a release, and describe the new level
// in fsm/level.go.
const Current uint64 = 11

// Code that behaves differently from some level on compares the cluster's level with one of these constants.
const (
	First uint64 = 1
	// Pieces is the first level at which a large entry may be split into chunks.
	Pieces uint64 = 2
	// Notes is the first level at which a node's own snapshots are markers without contents.
	Notes uint64 = 2
	// Signed is the first level at which the state machine can require signatures.
	Signed uint64 = 3
	// GossipKeys is the first level at which the gossip key is rotated.
	GossipKeys uint64 = 4
	// RestoreFor is the first level at which OpUndeleteVersions may have a TTL.
	RestoreFor uint64 = 4
	// Reseal is the first level at which values are re-encrypted in place.
	Reseal uint64 = 5
	// Rekey is the first level at which unsealed members follow a rekey.
	Rekey uint64 = 5
	// Authorities is the first level at which the CA can be rotated.
	Authorities uint64 = 5
	// Made is the first level at which Version.Made is stored.
	Made uint64 = 6
	// Vouch is the first level at which voters attest their newest term.
	Vouch uint64 = 6
	// Present is the first level at which OpRestore says which current data is kept.
	Present uint64 = 7
	// TrustOnly is the first level with OpTrustOnly.
	TrustOnly uint64 = 7
	// Readers is the first level at which no leader promotes a read replica.
	Readers uint64 = 7
	// People is the first level at which all nodes apply entities and groups.
	People uint64 = 7
	// Journal is the first level at which no node can be downgraded to a release that ignores the Raft log's journal.
	Journal uint64 = 7
	// IAMRole is the first level at which a snapshot schedule may have no access key.
	IAMRole uint64 = 8
	// Revocation is the first level at which credentials record their issuer, and secrets the fingerprints of their fields.
	Revocation uint64 = 8
	// Handover is the first level at which a rekey adds a data key, and its root key is not stored in the log.
	Handover uint64 = 8
	// Authors stores who wrote a version, and the reason of a wrapped response.
	Authors uint64 = 8
	// RecordTallies is the first level at which OpPutRecord counts a record's size towards a tally.
	RecordTallies uint64 = 8
	// FastSums is the first level at which large versions and log entries are not hashed with SHA-256.
	FastSums uint64 = 8
	// LegacyForm is the first level at which all members can restore the legacy form.
	LegacyForm uint64 = 8
	// RestoreOptions is the first level at which no node ignores the options of a restore.
	RestoreOptions uint64 = 8
	// EnforcementEdits is the first level with the add and remove fields of MFA enforcements; older nodes replace the lists.
	EnforcementEdits uint64 = 8
	// Migration is the first level that accepts a migration from Vault.
	Migration uint64 = 8
	// AdvanceTime is the first level at which every possible leader advances log time on request.
	AdvanceTime uint64 = 8
	// WrittenType is the first level at which a mount stores the type as it was written.
	WrittenType uint64 = 8
	// KeptSecrets is the first level with Staying.Secrets and Staying.Exact.
	KeptSecrets uint64 = 9
	// Requesters is the first level at which TLS certificates, ACME accounts and connections record their issuer.
	Requesters uint64 = 9
	// ShownAliases is the first level with Alias.Shown.
	ShownAliases uint64 = 9
	// Backlog is the first level with a backlog of revocations.
	Backlog uint64 = 9
	// Reuse is the first level at which fingerprints record whether a credential was replaced.
	Reuse uint64 = 9
	// GroupJournal is the first level with a journal of group changes.
	GroupJournal uint64 = 9
	// RolesOnlyAdd is the first level at which every node knows that built-in roles only add capabilities.
	RolesOnlyAdd uint64 = 9
	// Reservations is the first level with reservations, and imports of certificates.
	Reservations uint64 = 9
	// Sites is the first level at which no leader promotes a standby.
	Sites uint64 = 9
	// FormerPaths is the first level with the former paths of mounts.
	FormerPaths uint64 = 9
	// Environments is the first level at which environments are protected and synced.
	Environments uint64 = 9
	// SyncFormats is the first level at which a sync has a value format.
	SyncFormats uint64 = 9
	// SyncProgress is the first level at which a sync records its progress, its deletions and restores.
	SyncProgress uint64 = 9

	// Changes is the first level at which incidents have steps for changes, and approvals and overrides record their token.
	Changes uint64 = 10
	// Outliving is the first level at which revocations and leaked values outlive their mount, issuer or incident.
	Outliving uint64 = 10
	// Services is the first level at which environments have services and short references.
	Services uint64 = 10
	// CompressedAudit is the first level at which nodes compress their closed audit files.
	CompressedAudit uint64 = 10
	// Safeguards is the first level with a security profile, the strength of passwords, and the names of key holders.
	Safeguards uint64 = 10

	// ScopedTokens is the first level at which a token can have an identity without the policies of that identity.
	ScopedTokens uint64 = 11
	// AllValues is the first level at which an incident records that it has fingerprints of all leaked values.
	AllValues uint64 = 11
	// Roster is the first level at which the state lists the removed nodes, and records how its terms began.
	Roster uint64 = 11
	// CommittedIndex is the first level at which a log entry names an index that is committed.
	CommittedIndex uint64 = 11
	// JournalVotes is the first level at which the journal of a node's log may have its term and its vote.
	JournalVotes uint64 = 11
	// VariableHistory is the first level at which an environment records the variables of its deleted secrets, and the effects of its changes.
	VariableHistory uint64 = 11
	// Decisions is the first level at which a step of an incident can wait for an approval, or revoke the credentials of a login.
	Decisions uint64 = 11
	// ApprovedNotices is the first level at which a channel records that it has announced the approval of a change request.
	ApprovedNotices uint64 = 11
	// Confirmations is the first level at which a rotation records the hosts of its consumers, and waits for their confirmations.
	Confirmations uint64 = 11
	// JoinIssuers is the first level at which a join token records who has created it.
	JoinIssuers uint64 = 11
	// KeyedRevisions is the first level at which a sync sends a webhook revisions that reveal nothing about the values.
	KeyedRevisions uint64 = 11
	// ObservedUse is the first level at which a rotation records what its target reports about a credential's use, and can be undone.
	ObservedUse uint64 = 11
	// RoleReferences is the first level at which a variable can refer to the credential of a static role.
	RoleReferences uint64 = 11
	// RevokedSecrets is the first level at which a static role remembers the secrets that it has revoked.
	RevokedSecrets uint64 = 11
	// InventoryUpdates is the first level at which the leader stores figures on secrets between two inventory scans.
	InventoryUpdates uint64 = 11
	// RestoreTime is the first level at which the state records when it was last restored.
	RestoreTime uint64 = 11
)
