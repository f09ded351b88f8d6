package lostwrites

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/format/pathname"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// spaces compares the key spaces of the core's own features, which the manifest of sys/ declares.
func (c *comparison) spaces(m *mounts.Mount) error {
	for _, data := range m.Manifest.Data {
		count := func(difference) error {
			c.add(m.Path, false, manifest.LostWrite{Detail: data.Name})
			return nil
		}
		for _, space := range data.Spaces {
			if visit := c.visitorOf(fsm.Space(space), count); visit != nil {
				if err := c.eachDifference(fsm.Records, fsm.Key{space}, sameKey, visit); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// visitorOf returns what reports a difference in a space, or nil if nothing does.
func (c *comparison) visitorOf(space fsm.Space, count func(difference) error) func(difference) error {
	switch space {
	case txn.SpaceMount, txn.SpaceSecret, txn.SpaceToken, txn.SpaceShared, txn.SpaceWrapping, txn.SpaceAdmission:
		return nil // mounts and leases cover these
	case txn.SpaceReceipt, txn.SpaceUse, txn.SpaceAnchor, txn.SpaceRate:
		return nil // every request may change these
	case txn.SpacePolicy:
		return c.policy
	case txn.SpaceOff:
		return c.suspension
	case txn.SpaceEnded:
		return c.liftedSuspension
	case txn.SpaceRevoked:
		return c.cutoff
	case txn.SpaceEntity, txn.SpaceGroup:
		return c.entityOrGroup
	}
	return count
}

func (c *comparison) policy(d difference) error {
	name, err := c.old.Barrier.Unblind(txn.SpacePolicy, d.key)
	if err != nil {
		return err
	}
	text, _, errOld := c.old.Rights.PolicyText(name[0])
	current, _, errLive := c.live.Rights.PolicyText(name[0])
	if err := errors.Join(errOld, errLive); err != nil || text == current {
		return err
	}
	w := manifest.LostWrite{Kind: "policy", Name: name[0], Detail: d.detail(), Repeat: manifest.Write(name[0], manifest.Body{"policy": text})}
	if d.deleted {
		w.Revocation, w.Repeat = true, manifest.Delete(name[0])
	} else if !d.created && !d.conflict {
		w.Revocation, w.Explicit, w.Detail = true, true, "was changed, which may have removed or granted access"
	}
	c.add("sys/policies/acl/", d.conflict, w)
	return nil
}

const suspensionPath = "sys/identity/off/"

func (c *comparison) suspension(d difference) error {
	key, err := c.old.Barrier.Unblind(txn.SpaceOff, d.key)
	if err != nil {
		return err
	}
	ended, err := c.live.Barrier.Blind(txn.SpaceEnded, key)
	if err != nil {
		return err
	}
	lifted, err := c.live.row(fsm.Records, ended)
	name := pathname.Escape(issuer.DisplayKey(c.live.table, key[0]))
	switch {
	case d.deleted:
		c.add(suspensionPath, false, manifest.LostWrite{Kind: "identity", Name: name, Detail: "was resumed", Explicit: true, Repeat: manifest.Delete(name)})
	case d.created:
		c.add(suspensionPath, c.sincePromotion(lifted.revision), manifest.LostWrite{Kind: "identity", Name: name, Detail: "was suspended",
			Revocation: true, Explicit: c.sincePromotion(lifted.revision), Repeat: manifest.Write(name, nil)})
	}
	return err
}

// liftedSuspension handles a suspension that was lost together with its end. What the identity issued before it stays revoked.
func (c *comparison) liftedSuspension(d difference) error {
	key, err := c.old.Barrier.Unblind(txn.SpaceEnded, d.key)
	if err != nil || d.deleted {
		return err
	}
	var at timestamppb.Timestamp
	if _, err := c.old.Peek(d.key, &at); err != nil {
		return err
	}
	if revoked, err := issuer.RevokedSince(c.live.Tx.Tx, key, at.AsTime().UnixNano()); err != nil || revoked {
		return err
	}
	c.addCutoff(suspensionPath+pathname.Escape(issuer.DisplayKey(c.live.table, key[0])), func(t *txn.Tx) error {
		if revoked, err := issuer.RevokedSince(t, key, at.AsTime().UnixNano()); err != nil || revoked {
			return err
		}
		return t.PutMessage(d.key, &at, nil)
	})
	return nil
}

func (c *comparison) cutoff(d difference) error {
	stage, err := issuer.LostCutoff(c.old.Tx.Tx, c.live.Tx.Tx, d.key)
	if stage != nil {
		c.addCutoff(fmt.Sprintf("sys/cutoffs/%x", d.key[1:9]), stage) // only a hash of the identity is stored
	}
	return err
}

func (c *comparison) addCutoff(name string, stage func(*txn.Tx) error) {
	c.found = append(c.found, &Write{Stage: stage, Kind: "cutoff", Name: name, Revocation: true,
		Detail: "revoked what an identity had issued, such as batch tokens"})
}
