package sys

import (
	"github.com/conclave-secrets/conclave/core/internal/secretsync"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
)

// Wake implements engine.Waker: a sync has work to do.
func (Backend) Wake(c *engine.Call, reason string) error { return secretsync.Wake(c, reason) }

// WakeFailed implements engine.Waker.
func (Backend) WakeFailed(c *engine.Call, reason, why string) error {
	return secretsync.WakeFailed(c, reason, why)
}

// usersOfConnection names the syncs and mounts that depend on a connection.
func usersOfConnection(c *engine.Call, name string) ([]string, error) {
	t := c.Tx.(secretsync.Host).MountsTx()
	table, err := t.Table()
	if err != nil {
		return nil, err
	}
	defer func(writes bool) { t.Writes = writes }(t.Writes)
	t.Writes = false // a guard on each record would not fit into a batch
	names, err := secretsync.Using(c, name)
	for _, m := range table.ByPath {
		if user := m.Manifest.Connections; user != nil && err == nil {
			var uses bool
			if uses, err = user.UsesConnection(t.Call(c.Context, m), name); uses {
				names = append(names, map[bool]string{true: "a rotator in ", false: "the mount "}[m.Manifest.KeyValue]+m.Path)
			}
		}
	}
	return names, err
}

// EachIssued implements issued.Lister.
func (Backend) EachIssued(c *engine.Call, visit func(issued.Credential) error) error {
	return secretsync.EachIssued(c, visit)
}
