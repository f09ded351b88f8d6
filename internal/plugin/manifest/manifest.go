// Package manifest is how a secrets engine, an auth method or a feature of sys/ tells the core what it is. The core derives from
// that what a restore, a restored copy, a move, a suspension and an incident do to it, and never asks for a mount's type.
//
// Invariant: a manifest has no defaults. testmanifest.Check fails for a missing part, and builds with invariants panic on a record or an
// external call that is not declared.
//
// Start at Manifest. engine/DESIGN.md has an example.
package manifest

import (
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// A Declarer is a backend with a manifest. Every backend in the catalogue is one.
type Declarer interface {
	// Manifest describes a mount with these options.
	Manifest(options map[string]string) Manifest
}

// A Manifest describes one feature. An empty list says that the feature has none of its kind, and nil is an omission.
type Manifest struct {
	// Name is that of a feature of sys/, as in the manual. A backend has its type instead.
	Name string
	// Credentials has every kind that the feature issues, stores or lets someone read.
	Credentials []Credential
	// Data has every kind of record.
	Data []Data
	// Routes classifies every route.
	Routes Routes
	// Shortcuts has the routes that amount to other operations. It may be nil.
	Shortcuts []Shortcut
	// Safeguards has the protections that need an operator's action. A backend's mounts count as not examined if it is nil.
	Safeguards []safeguard.Safeguard
	// Audit refines the events in the audit log. It may be empty.
	Audit Audit
	// Changes says which changes of configuration an incident can revert. It may be empty.
	Changes Changes
	// Jobs has all background work.
	Jobs []Job
	// Paths has what a move or a disable of a mount affects.
	Paths []Path
	// Leftovers has what a lost history may have left in external systems. A secrets engine with leases or External data needs it.
	Leftovers []Leftover
	// RevocationsMatter returns for how long a disabled mount needs its Data with Outlives.
	RevocationsMatter func(*engine.Call) (time.Duration, error)
	// Violations, if set, finds where the secrets break an invariant of a feature of sys/. content returns those of a mount, which are a
	// snapshot's before a restore that keeps access.
	Violations func(c *engine.Call, content func(mountID string) engine.Tx) ([]Reference, error)
	// Restoring, if set, names what a feature of sys/ loses in a restore. It stages nothing: the restore calls Reference.Write afterwards.
	Restoring func(c *engine.Call, state RestoredState) ([]Reference, error)
	// SecretsChanged, if set, returns the warnings of a feature of sys/ about what a request to a kv version 2 mount has staged. An error
	// rejects the request. It is called for each deletion, and for any other change of a secret for which DependsOn is true.
	// In a mount with Credential.Referable, it is called for a deletion that may have removed a role for which DependsOn is true.
	SecretsChanged func(c *engine.Call, change StagedSecrets) ([]string, error)
	// DependsOn reports whether the feature may depend on a secret. It runs for every kv write, so it must be fast. Its reads are neither
	// guarded nor confirmed by a quorum.
	DependsOn func(c *engine.Call, mountID string, secret engine.Path) (bool, error)
	// Written is not called.
	//
	// Deprecated: use SecretsChanged, which also covers deletions.
	Written func(c *engine.Call, mountID string, secret engine.Path, version []byte) ([]string, error)
	// SourceChanged, if set, stages what a feature of sys/ must deliver after the versions of a secret have changed, and returns its
	// wake-ups. It is called only for the mounts that the feature has marked as Synced. tx is that of the system mount.
	SourceChanged func(tx engine.Tx, mountID string, secret engine.Path, change SourceChange) ([]engine.Wake, error)
	// Undelivered, if set, names the copies of a feature of sys/ that lacked the current version of a secret at a time.
	Undelivered func(tx engine.Tx, mountID string, secret engine.Path, at time.Time) ([]string, error)
	// LoginDeleted, if set, names what a feature of sys/ can no longer do without a user or role of an auth method. It stages nothing.
	LoginDeleted func(c *engine.Call, mountID, name string) ([]Reference, error)
	// Suspended, if set, stages the removal of what a feature of sys/ keeps for entities that are being suspended.
	// For a preview, it only warns.
	Suspended func(c *engine.Call, entities []string, preview bool) error
	Traits
	// Hooks are set by Of.
	Hooks
	// Parts are the features that Join has combined.
	Parts []Manifest

	classes   map[routeKey]RouteClass
	shortcuts map[routeKey][]*Shortcut
}

// Audit says what the events of a mount show beyond what the core derives.
type Audit struct {
	// Public are request fields whose text is never secret. The tag secret overrides it.
	Public []string
	// ByHandler are the paths of routes that serve several kinds of requests. They have only the events of issued.Audit.
	ByHandler []string
}

// Traits are the properties on which the core's treatment of a whole mount depends.
type Traits struct {
	// Login describes an auth method. A secrets engine has the zero value.
	Login Login
	// KeyValue means that users write secrets at paths of their choice. With Versioned, those paths are below data/.
	KeyValue, Versioned bool
	// CheckOptions, if set, validates the options of a request that creates or tunes a mount, and may warn. A new mount has nil as
	// its current options. Backend.Routes cannot do that, because it must accept what earlier releases have stored.
	CheckOptions func(c *engine.Call, current, sent map[string]string) error
}

// Login describes who logs in at an auth method.
type Login struct {
	Users Users
	// ForPeople, if set, reports whether a role is for people although Users is not. See UsersOf.
	ForPeople func(tx engine.Tx, role string) (bool, error)
	// Machine describes a role, or returns nil if it does not exist or is for people. A method with Accounts needs it, unless only
	// people log in with them. See DescribeMachines.
	Machine func(tx engine.Tx, role string) (*Machine, error)
	// Accounts is the path of the users or roles, such as "role/"; "": it has none.
	Accounts string
	// Local means that only a stored account can log in. Otherwise an identity provider supplies the names.
	Local bool
	// Passwords means that the mount stores passwords, and locks out users who fail to log in.
	Passwords bool
	// Locked, if set, lists the users who are locked out. Writing Accounts + "NAME/unlock" unlocks one.
	Locked func(*engine.Call) ([]string, error)
	// ByRole means that a login is known by the name of its role, because its alias is a credential.
	ByRole bool
	// OtherNames, if set, returns further names of a login from its metadata. mount is the mount's name, such as "kubernetes/".
	OtherNames func(mount string, metadata map[string]string) []string
	// Stored, if set, is for a method that stores what its logins present. Otherwise an incident has a person replace that at the provider.
	Stored *StoredLogins
}

// Users says what kind of identity logs in.
type Users uint8

const (
	People   Users = iota + 1
	Machines       // applications
	Mixed          // people if the login has an e-mail address, otherwise machines
	Tokens         // nobody: this is the token store
)

// Join combines the features of one mount.
func Join(parts ...Manifest) Manifest {
	m := Manifest{Credentials: []Credential{}, Data: []Data{}, Routes: Routes{}, Jobs: []Job{}, Paths: []Path{}, Leftovers: []Leftover{}, Parts: parts}
	for _, p := range parts {
		m.Credentials = append(m.Credentials, p.Credentials...)
		m.Data, m.Leftovers = append(m.Data, p.Data...), append(m.Leftovers, p.Leftovers...)
		m.Jobs, m.Paths = append(m.Jobs, p.Jobs...), append(m.Paths, p.Paths...)
		m.Audit = Audit{append(m.Audit.Public, p.Audit.Public...), append(m.Audit.ByHandler, p.Audit.ByHandler...)}
		m.Changes.add(p.Changes)
		m.Safeguards = append(m.Safeguards, p.Safeguards...)
		m.Shortcuts = append(m.Shortcuts, p.Shortcuts...)
		for class, patterns := range p.Routes {
			m.Routes[class] = slices.Concat(m.Routes[class], patterns)
		}
	}
	return m
}

// Of returns the manifest of a mount with these options and routes. A backend without one, such as a third party's, gets what its
// optional interfaces imply.
func Of(b engine.Backend, options map[string]string, routes []engine.Route) Manifest {
	var m Manifest
	if d, ok := b.(Declarer); ok {
		m = d.Manifest(options)
	} else {
		m.Data = impliedData(b)
	}
	m.Hooks, m.classes, m.shortcuts = hooksOf(b), m.Routes.classify(routes), shortcutsByRoute(m.Shortcuts, routes)
	if c := m.Exported(); c != nil {
		m.Inventory = c.Items
	}
	return m
}

// StagedSecrets describes the secrets whose versions a request is about to change.
type StagedSecrets struct {
	MountID string
	Paths   []engine.Path
	Deletes bool // it deletes or destroys versions
	// After reads the mount as it will be. Its listings do not include the change.
	After engine.Tx
}

// A SourceChange is what a request has done to a secret.
type SourceChange struct {
	// Offered is the creation time of the current version, if the request has made that readable. Otherwise it is zero.
	Offered time.Time
	// Purged means that the secret is removed with all its versions.
	Purged bool
}
