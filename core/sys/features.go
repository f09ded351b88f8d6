package sys

import (
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/secretsync"
	"github.com/conclave-secrets/conclave/core/internal/workspace"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/jobs"
	"github.com/conclave-secrets/conclave/internal/manifest"
)

// This file has the manifests of the core's own features. Together they declare each key space and each route of sys/.

// Manifest implements manifest.Declarer.
func (Backend) Manifest(map[string]string) manifest.Manifest {
	m := manifest.Join(clusterFeature(), backupFeature(), mountFeature(), policyFeature(), tokenFeature(), identityFeature(), quotaFeature(),
		auditFeature(), insightFeature(), ruleFeature(), alertFeature(), incidentFeature(), approvalFeature(), partnerFeature(), connectionFeature(),
		deviceLoginFeature(), syncFeature(), reviewFeature(), environmentFeature())
	m.Shortcuts = shortcuts()
	return m
}

// Outward implements engine.Outward.
func (b Backend) Outward() []engine.Staying { return manifest.Outward(b) }

// spaces declares key spaces.
func spaces(name string, class manifest.Class, all ...fsm.Space) manifest.Data {
	d := manifest.Data{Name: name, Class: class}
	for _, s := range all {
		d.Spaces = append(d.Spaces, byte(s))
	}
	return d
}

// countedSpace declares a key space that has one record for each thing of a kind, so that a restore can count those that are lost.
func countedSpace(name, kind string, class manifest.Class, space fsm.Space) manifest.Data {
	d := spaces(name, class, space)
	d.Kind = kind
	return d
}

func clusterFeature() manifest.Manifest {
	return manifest.Manifest{
		Name: "cluster and keys",
		Credentials: []manifest.Credential{
			{Name: "root token", Routes: []string{"generate-root", "generate-root-token"},
				Cause: manifest.Unrecorded, Expiry: manifest.NoExpiry, Revocation: manifest.ByCore, Storage: manifest.NotStored},
			{Name: "unseal key share", Cause: manifest.Unrecorded, Expiry: manifest.NoExpiry, Revocation: manifest.ByHand, Storage: manifest.NotStored,
				Advice: "run 'conclave operator rekey'"},
			{Name: "join token", Cause: manifest.Unrecorded, Expiry: manifest.AfterTTL, Revocation: manifest.ByHand, Storage: manifest.NotStored,
				Advice: "remove any member that has joined with it"},
		},
		Data: []manifest.Data{
			spaces("data keys, the cluster's CA, the gossip key, adoptions and drills", manifest.External, txn.SpaceAuthority, txn.SpaceCeremony),
			spaces("join tokens", manifest.Access, txn.SpaceAdmission),
			spaces("idempotency records", manifest.Content, txn.SpaceReceipt),
		},
		Routes: manifest.Routes{
			manifest.Configures:                         {"adopt", "config/names", "members", "rewrap", "rotate"},
			manifest.Configures | manifest.CallsMembers: {"rekey", "rotate/root", "peer-unseal"},
			manifest.Issues:                             {"generate-root", "generate-root-token"},
			manifest.Other:                              {"config", "internal", "key-status", "locked-users", "namespaces", "plugins", "tools", "version-history"},
		},
		Jobs:  []manifest.Job{jobs.DataKey, jobs.Rewrap, jobs.GossipKey, jobs.ClusterCA, jobs.Version},
		Paths: []manifest.Path{},
	}
}

func backupFeature() manifest.Manifest {
	return manifest.Manifest{
		Name:        "backups",
		Credentials: []manifest.Credential{manifest.Configured("access key of a bucket", manifest.Reconfigure, scheduleKeys)},
		Data: []manifest.Data{
			spaces("backup schedules", manifest.External, txn.SpaceSchedule),
			spaces("the chunks of a restore", manifest.Content, txn.SpaceRestore, txn.SpaceBackup),
		},
		Routes: manifest.Routes{manifest.Configures | manifest.Calls: {"storage/raft/snapshot-auto"}},
		Jobs:   []manifest.Job{jobs.Snapshots},
		Paths:  []manifest.Path{},
	}
}

func mountFeature() manifest.Manifest {
	return manifest.Manifest{
		Name:        "mounts and leases",
		Credentials: []manifest.Credential{},
		Data: []manifest.Data{
			spaces("the mount table", manifest.Content, txn.SpaceMount, txn.SpaceSecret),
			spaces("leases and wake-ups", manifest.Content, txn.SpaceLease, txn.SpaceExpiry, txn.SpaceWake),
			countedSpace("password policies", "password-policy", manifest.Content, txn.SpacePassword),
		},
		Routes: manifest.Routes{
			manifest.Configures:             {"mounts", "auth", "remount", "policies/password"},
			manifest.Other:                  {"leases", "revoke", "revoke-force", "revoke-prefix"},
			manifest.Other | manifest.Calls: {"leases/renew", "renew"},
		},
		Jobs: []manifest.Job{jobs.Revocation, jobs.DisabledMounts, jobs.RevokedTokens},
		Paths: []manifest.Path{
			{Name: "leases", OnMove: manifest.Follows, OnDisable: manifest.Revoked},
		},
	}
}

func policyFeature() manifest.Manifest {
	return manifest.Manifest{
		Name:        "policies and projects",
		Credentials: []manifest.Credential{},
		Data:        []manifest.Data{countedSpace("policies", "policy", manifest.Access, txn.SpacePolicy)},
		Routes: manifest.Routes{
			manifest.Configures: {"policies/acl", "policies/role-overrides", "policy", "projects"},
			manifest.Other:      {"capabilities", "capabilities-accessor", "capabilities-self", "controls", "policies/explain"},
		},
		Jobs: []manifest.Job{},
		Paths: []manifest.Path{
			{Name: "policy rules that deny or set conditions", OnMove: manifest.Rewritten, OnDisable: manifest.Named},
			{Name: "policy rules that grant", OnMove: manifest.Named, OnDisable: manifest.Unaffected},
		},
	}
}

func tokenFeature() manifest.Manifest {
	return manifest.Manifest{
		Name: "tokens and share links",
		Credentials: []manifest.Credential{
			{Name: issued.Link, Cause: manifest.Personal, Expiry: manifest.AfterTTL, Revocation: manifest.ByCore, Storage: manifest.Unmatched},
		},
		Data: []manifest.Data{
			spaces("tokens", manifest.Access, txn.SpaceToken, txn.SpaceShared, txn.SpaceBatch),
			spaces("wrapped responses", manifest.Access, txn.SpaceWrapping),
		},
		Routes: manifest.Routes{manifest.Other: {"wrapping"}},
		Jobs:   []manifest.Job{},
		Paths: []manifest.Path{
			{Name: "the tokens of an auth method", OnMove: manifest.Follows, OnDisable: manifest.Revoked},
		},
	}
}

// deviceLoginFeature issues no token: it hands over the approver's.
func deviceLoginFeature() manifest.Manifest {
	return manifest.Manifest{
		Name: "logins through a browser",
		Credentials: []manifest.Credential{
			{Name: "device code", Routes: []string{"device-login/start"},
				Cause: manifest.Unrecorded, Expiry: manifest.AfterTTL, Revocation: manifest.ByCore, Storage: manifest.NotStored},
		},
		Data:   []manifest.Data{manifest.In("logins that wait for a browser", manifest.External, deviceLoginDir)},
		Routes: manifest.Routes{manifest.Issues: {"device-login/start"}, manifest.Other: {"device-login"}},
		Jobs:   []manifest.Job{},
		Paths:  []manifest.Path{},
	}
}

func identityFeature() manifest.Manifest {
	return manifest.Manifest{
		Name:        "users, MFA and suspensions",
		Credentials: []manifest.Credential{manifest.LoginToken("mfa/validate")},
		Data: []manifest.Data{
			spaces("entities", manifest.Access, txn.SpaceEntity),
			spaces("groups", manifest.Access, txn.SpaceGroup),
			spaces("MFA methods and enrollments", manifest.Access, txn.SpaceFactor),
			spaces("used MFA codes", manifest.External, txn.SpaceSpent),
			spaces("suspensions and revocations", manifest.External, txn.SpaceOff, txn.SpaceEnded, txn.SpaceRevoked),
		},
		Routes: manifest.Routes{
			manifest.Configures:              {"identity", "mfa/self"},
			manifest.Issues | manifest.Calls: {"mfa/validate"},
			manifest.Other:                   {"mfa/prove"},
			manifest.Other | manifest.Calls:  {"invitations"},
		},
		Jobs: []manifest.Job{},
		Paths: []manifest.Path{
			{Name: "MFA enforcements, and the aliases of entities and groups", OnMove: manifest.Follows, OnDisable: manifest.Named},
		},
	}
}

func quotaFeature() manifest.Manifest {
	return manifest.Manifest{
		Name:        "quotas",
		Credentials: []manifest.Credential{},
		Data: []manifest.Data{
			spaces("quotas", manifest.Access, txn.SpaceQuota),
			spaces("the usage of quotas", manifest.Content, txn.SpacePlace, txn.SpaceRate),
		},
		Routes: manifest.Routes{manifest.Configures: {"quotas"}},
		Jobs:   []manifest.Job{},
		Paths: []manifest.Path{
			{Name: "the paths of quotas", OnMove: manifest.Rewritten, OnDisable: manifest.Named},
		},
	}
}

func auditFeature() manifest.Manifest {
	return manifest.Manifest{
		Name:        "audit log",
		Credentials: []manifest.Credential{},
		Data: []manifest.Data{
			spaces("the anchors of audit logs", manifest.External, txn.SpaceAnchor),
			spaces("audit devices that were enabled through the API", manifest.Content, txn.SpaceDevice),
		},
		Routes: manifest.Routes{manifest.Configures: {"audit", "config/auditing"}, manifest.Other: {"audit-hash"}},
		Jobs:   []manifest.Job{},
		Paths:  []manifest.Path{},
	}
}

func insightFeature() manifest.Manifest {
	return manifest.Manifest{
		Name:        "insight and leak matching",
		Credentials: []manifest.Credential{},
		Data: []manifest.Data{
			spaces("usage", manifest.External, txn.SpaceUse),
			spaces("the last inventory, and the owners of secrets", manifest.Content, txn.SpaceInsight),
			manifest.In("the settings and budgets of leak matching", manifest.Content, matchConfigPath[0]),
		},
		Routes: manifest.Routes{manifest.Configures: {"insight/owners", "match/config"}, manifest.Other: {"insight", "match"}},
		Jobs:   []manifest.Job{jobs.Usage, jobs.Inventory, jobs.Expiry},
		Paths: []manifest.Path{
			{Name: "usage and baselines", OnMove: manifest.Follows, OnDisable: manifest.Unaffected},
			{Name: "the owners of secrets", OnMove: manifest.Rewritten, OnDisable: manifest.Unaffected},
		},
	}
}

func reviewFeature() manifest.Manifest {
	return manifest.Manifest{
		Name:        "access reviews",
		Credentials: []manifest.Credential{},
		Data:        []manifest.Data{spaces("the decisions of reviewers", manifest.External, txn.SpaceReview)},
		Routes: manifest.Routes{
			manifest.Configures:                         {"access-review"},
			manifest.Configures | manifest.CallsMembers: {"access-review/revoke", "access-review/projects/+/revoke"},
		},
		Jobs:  []manifest.Job{},
		Paths: []manifest.Path{{Name: "the confirmations of users and roles", OnMove: manifest.Follows, OnDisable: manifest.Unaffected}},
	}
}

func ruleFeature() manifest.Manifest {
	return manifest.Manifest{
		Name:        "compliance rules",
		Credentials: []manifest.Credential{},
		Data:        []manifest.Data{spaces("rules and exceptions", manifest.Access, txn.SpaceRule)},
		Routes:      manifest.Routes{manifest.Configures: {"rules"}},
		Jobs:        []manifest.Job{},
		Paths: []manifest.Path{
			{Name: "the paths of compliance rules", OnMove: manifest.Rewritten, OnDisable: manifest.Named},
			{Name: "exceptions", OnMove: manifest.Named, OnDisable: manifest.Unaffected},
		},
	}
}

func alertFeature() manifest.Manifest {
	return manifest.Manifest{
		Name:        "alerts",
		Credentials: []manifest.Credential{manifest.Configured("URL, password or key of a channel", manifest.Reconfigure, channelCredentials)},
		Data:        []manifest.Data{spaces("alerts, channels and honeytokens", manifest.External, txn.SpaceAlert)},
		Routes:      manifest.Routes{manifest.Configures: {"alerts"}, manifest.Configures | manifest.Calls: {"alerts/channels"}},
		Jobs:        []manifest.Job{jobs.Baselines, jobs.Freeze, jobs.Notifications},
		Paths: []manifest.Path{
			{Name: "honeytokens", OnMove: manifest.Follows, OnDisable: manifest.Named},
			{Name: "exemptions from automatic suspension", OnMove: manifest.Named, OnDisable: manifest.Unaffected},
		},
	}
}

func incidentFeature() manifest.Manifest {
	return manifest.Manifest{
		Name:        "incidents",
		Credentials: []manifest.Credential{},
		Data:        []manifest.Data{spaces("incidents, and the list of credentials that cannot be revoked", manifest.External, txn.SpaceIncident)},
		Routes:      manifest.Routes{manifest.Other: {"incidents"}},
		Jobs:        []manifest.Job{jobs.Incidents},
		Paths: []manifest.Path{
			{Name: "the steps of open incidents", OnMove: manifest.Follows, OnDisable: manifest.Unaffected},
		},
	}
}

func approvalFeature() manifest.Manifest {
	return manifest.Manifest{
		Name:        "approvals",
		Credentials: []manifest.Credential{},
		Data:        []manifest.Data{spaces("requests and temporary grants", manifest.External, txn.SpaceApproval)},
		Routes:      manifest.Routes{manifest.Configures: {"config/control-group", "control-group/offers"}, manifest.Other: {"control-group"}},
		Jobs:        []manifest.Job{},
		Paths:       []manifest.Path{},
	}
}

func partnerFeature() manifest.Manifest {
	return manifest.Manifest{
		Name: "partners",
		Credentials: []manifest.Credential{
			{Name: "partner token", Routes: []string{"partners/+/token"},
				Cause: manifest.Service, Expiry: manifest.AfterTTL, Revocation: manifest.ByCore, Storage: manifest.NotStored},
		},
		Data:   []manifest.Data{spaces("partners", manifest.External, txn.SpacePartner)},
		Routes: manifest.Routes{manifest.Configures: {"partners"}, manifest.Issues: {"partners/+/token"}},
		Jobs:   []manifest.Job{},
		Paths: []manifest.Path{
			{Name: "the paths of partners", OnMove: manifest.Named, OnDisable: manifest.Unaffected},
		},
	}
}

func connectionFeature() manifest.Manifest {
	return manifest.Manifest{
		Name: "connections",
		Credentials: []manifest.Credential{
			{Name: issued.Connection, Cause: manifest.Service, Expiry: manifest.NoExpiry, Revocation: manifest.ByStopping, Storage: manifest.Matched,
				Advice: "its author chose its address and its credential: check both, and write the connection again or delete it",
				Values: manifest.Fields(engine.Path{connection.Records.Dir}, connection.Records.Path+"/", "secret_access_key", "token", "password", "private_key")},
		},
		Data: []manifest.Data{manifest.Records(connection.Records, manifest.Access|manifest.External),
			manifest.In("the authors of connections", manifest.Access|manifest.External, connection.IssuersDir),
			manifest.In("the confirmed targets of connections", manifest.Access|manifest.External, connection.TargetsDir)},
		Routes: manifest.Routes{manifest.Configures | manifest.Calls: {"connections"}, manifest.Other | manifest.Calls: {"connections/+/read"}},
		Jobs:   []manifest.Job{},
		Paths:  []manifest.Path{},
	}
}

// environmentFeature has the personal overrides. Package kv declares what environments store in its mounts, and change requests are
// approval requests.
func environmentFeature() manifest.Manifest {
	return manifest.Manifest{
		Name:        "environments",
		Credentials: []manifest.Credential{},
		Data:        []manifest.Data{manifest.In("personal overrides", manifest.External, workspace.OverridesDir)},
		Routes:      manifest.Routes{manifest.Other: {"environments", "change-requests", "references"}},
		Jobs:        []manifest.Job{},
		Paths: []manifest.Path{
			{Name: "references within a mount", OnMove: manifest.Follows, OnDisable: manifest.Deleted},
			{Name: "projects, and references from other mounts", OnMove: manifest.Named, OnDisable: manifest.Named, Moved: workspace.Into, Disabled: workspace.Into},
		},
	}
}

func syncFeature() manifest.Manifest {
	return manifest.Manifest{
		Name: "syncs",
		Credentials: []manifest.Credential{
			{Name: issued.Sync, Cause: manifest.Service, Expiry: manifest.NoExpiry, Revocation: manifest.ByStopping, Storage: manifest.NotStored,
				Advice: "its copies stay: check the destination, and write the sync again or delete it"},
		},
		Data:      []manifest.Data{{Name: "syncs and their deliveries", Class: manifest.External, Dir: engine.Path{secretsync.Dir}, Reconcile: true}},
		Routes:    manifest.Routes{manifest.Configures | manifest.Calls: {"syncs"}},
		Leftovers: []manifest.Leftover{secretsync.Leftover()},
		Jobs: []manifest.Job{
			{Name: "sync", Reach: manifest.Outside, When: "when a secret changes, and at the interval of each sync",
				Does: "delivers secrets, and checks destinations for drift"},
		},
		Paths: []manifest.Path{
			{Name: "the sources of syncs", OnMove: manifest.Follows, OnDisable: manifest.Named,
				Moved: secretsync.From, Disabled: secretsync.From},
		},
	}
}

// Manifest implements manifest.Declarer. Tokens themselves are declared by tokenFeature.
func (Tokens) Manifest(map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Traits: manifest.Traits{Login: manifest.Login{Users: manifest.Tokens}},
		Credentials: []manifest.Credential{
			manifest.LoginToken("create", "create-orphan"),
			{Name: "orphan token created with sudo or a role", Routes: []string{"create", "create-orphan"},
				Cause: manifest.Service, Expiry: manifest.AfterTTL, Revocation: manifest.ByCore, Storage: manifest.NotStored},
		},
		Data: []manifest.Data{manifest.In("token roles", manifest.Access, tokenRoles.Dir)},
		Routes: manifest.Routes{
			manifest.Configures:             {"roles"},
			manifest.Issues:                 {"create", "create-orphan"},
			manifest.Other:                  {"accessors", "lookup", "lookup-accessor", "lookup-self", "revoke", "revoke-accessor", "revoke-orphan", "revoke-self", "tidy"},
			manifest.Other | manifest.Calls: {"renew", "renew-accessor", "renew-self"},
		},
		Shortcuts: []manifest.Shortcut{{Routes: []string{"revoke-accessor"}, Of: core.Operations(certificateRevocations)}},
		Jobs:      []manifest.Job{},
		Paths:     []manifest.Path{},
	}
}
