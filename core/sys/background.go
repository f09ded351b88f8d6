package sys

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/internal/secretsync"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Wake implements engine.Waker: a sync has work to do.
func (Backend) Wake(c *engine.Call, reason string) error { return secretsync.Wake(c, reason) }

// WakeFailed implements engine.Waker.
func (Backend) WakeFailed(c *engine.Call, reason, why string) error {
	return secretsync.WakeFailed(c, reason, why)
}

// usersOfConnection returns the syncs, rotators and mounts that depend on a connection.
func usersOfConnection(c *engine.Call, name string) ([]connection.Use, error) {
	t := services.Must[secretsync.Host](c).TokensTx().Mounts
	table, err := t.Table()
	if err != nil {
		return nil, err
	}
	defer unguarded.Read(t.Tx, unguarded.TooMany)()
	all, err := secretsync.Using(c, name)
	for _, id := range table.IDs() {
		m := table.ByID[id]
		if m.Manifest.Connections == nil || err != nil {
			continue
		}
		var uses []connection.Use
		uses, err = m.Manifest.Connections.ConnectionUses(t.Call(c.Context, m), name)
		active := len(uses) > 0
		if active && m.Row.Ending && err == nil {
			active, err = stillRevokes(c, t, m)
		}
		if active {
			all = append(all, uses...)
		}
	}
	return all, err
}

// stillRevokes reports whether a disabled mount has leases or previous credentials left.
func stillRevokes(c *engine.Call, t *mounts.Tx, m *mounts.Mount) (bool, error) {
	leases, err := t.CountOf(m.ID, false)
	left := leases > 0 && m.Manifest.Effects != nil
	for _, p := range m.Manifest.Paths {
		if p.Disabled != nil && !left && err == nil {
			var found []manifest.Reference
			found, err = p.Disabled(t.Call(c.Context, m), manifest.Change{MountID: m.ID, From: m.Path})
			left = slices.ContainsFunc(found, func(r manifest.Reference) bool { return r.Carried })
		}
	}
	return left, err
}

// EachIssued implements issued.Lister.
func (Backend) EachIssued(c *engine.Call, visit func(issued.Credential) error) error {
	if err := secretsync.EachIssued(c, visit); err != nil {
		return err
	}
	return connection.EachIssued(c, visit)
}

func scheduleKeys(c *engine.Call, visit func(path, field, value string)) error {
	t := services.Must[secretsync.Host](c).TokensTx().Mounts
	names, err := t.NamesIn(txn.SpaceSchedule)
	for i := 0; err == nil && i < len(names); i++ {
		s, path := &storev1.SnapshotSchedule{}, "storage/raft/snapshot-auto/config/"+names[i]
		_, err = t.Named(txn.SpaceSchedule, s, names[i])
		visit(path, "aws_secret_access_key", s.Target.GetAwsSecretAccessKey())
		visit(path, "aws_session_token", s.Target.GetAwsSessionToken())
	}
	return err
}

func channelCredentials(c *engine.Call, visit func(path, field, value string)) error {
	all, err := alerts.Channels(services.Must[secretsync.Host](c).TokensTx().Mounts.Tx)
	for _, ch := range all {
		path, to := "alerts/channels/"+ch.Name, ch.Target
		if strings.HasPrefix(string(to.URL), "http") && to.RoutingKey == "" { // other URLs are no secret
			visit(path, "url", string(to.URL))
		}
		visit(path, "signing_key", string(to.SigningKey))
		visit(path, "password", string(to.Password))
		visit(path, "oauth_client_secret", string(to.ClientSecret))
		visit(path, "routing_key", string(to.RoutingKey))
	}
	return err
}
