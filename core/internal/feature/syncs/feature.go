// Package syncs is the feature that copies secrets to other platforms. Package secretsync implements it.
package syncs

import (
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/internal/feature/syncs/secretsync"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{secretsync.Routes},
		Manifest: manifest.Manifest{
			Name: "syncs",
			Credentials: []manifest.Credential{
				{Name: issued.Sync, Cause: manifest.Service, Expiry: manifest.NoExpiry, Revocation: manifest.ByStopping, Storage: manifest.NotStored,
					Advice: "its copies stay: check the destination, and write the sync again or delete it"},
			},
			Data:       []manifest.Data{{Name: "syncs and their deliveries", Class: manifest.External, Dir: engine.Path{secretsync.Dir}, Reconcile: true}},
			Routes:     manifest.Routes{manifest.Configures | manifest.Calls: {"syncs"}},
			Leftovers:  []manifest.Leftover{secretsync.Leftover()},
			Safeguards: secretsync.Safeguards(),
			Jobs: []manifest.Job{
				{Name: "sync", Reach: manifest.Outside, When: "when a secret changes, and at the interval of each sync",
					Does: "delivers secrets, and checks destinations for drift"},
			},
			Paths: []manifest.Path{
				{Name: "the sources of syncs", OnMove: manifest.Follows, OnDisable: manifest.Named,
					Disabled: secretsync.From},
				{Name: "syncs whose permissions must cover the new path", OnMove: manifest.Named, OnDisable: manifest.Unaffected, Moved: secretsync.From},
				{Name: "the logins of the owners and authors of syncs", OnMove: manifest.Follows, OnDisable: manifest.Named,
					Disabled: secretsync.OfAuthMethod},
			},
			Shortcuts:     []manifest.Shortcut{feature.Reports("syncs")},
			SourceChanged: secretsync.Changed,
			Undelivered:   secretsync.Undelivered,
			LoginDeleted:  secretsync.OfLogin,
		},
		Waker:  waker{},
		Issued: secretsync.EachIssued,
	}
}

type waker struct{}

// Wake implements engine.Waker: a sync has work to do.
func (waker) Wake(c *engine.Call, reason string) error { return secretsync.Wake(c, reason) }

// WakeFailed implements engine.Waker.
func (waker) WakeFailed(c *engine.Call, reason, why string) error {
	return secretsync.WakeFailed(c, reason, why)
}
