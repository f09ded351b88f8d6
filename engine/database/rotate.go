package database

import (
	"context"

	"github.com/conclave-secrets/conclave/engine"
)

// maxFormer limits how many former values of config.Next are kept.
const maxFormer = 8

// rotateRoot takes two commits. The first stores the new password beside the old one. From then on logins try both, so it does
// not matter which one the database has. Then the database gets the new password, and a login verifies it. The second commit
// makes it the config's password and discards the old one.
//
// If an earlier rotation was interrupted, rotateRoot finishes it with the same password. It generates a new one only if the
// password policy has changed, for example because the database rejected the password. It then keeps the other in Former, because
// an interrupted request may still set it.
func (b *Backend) rotateRoot(c *engine.Call, q *configName) (*struct{}, error) {
	found, err := existingConfig(c, q.Name)
	if err != nil {
		return nil, err
	}
	if found.Password == "" {
		return nil, engine.Invalid("the config has no password that could be replaced")
	}
	policy, err := found.policy(c)
	if err != nil {
		return nil, err
	}
	if found.Next != "" && !policy.Satisfied(found.Next.Bytes()) {
		found.Former = append(found.Former[max(0, len(found.Former)-maxFormer+1):], found.Next)
		found.Next = ""
	}
	if found.Next == "" {
		next, err := policy.Generate(c.Rand)
		if err != nil {
			return nil, err
		}
		found.Next = engine.Secret(next.Expose())
		c.Again()
		return nil, configs.Put(c, q.Name, found)
	}
	p, err := b.plugin(found.Plugin)
	if err != nil {
		return nil, err
	}
	before := *found
	c.Before(func(ctx context.Context) error {
		return b.login(ctx, &before, func(ctx context.Context, _ Plugin, old Settings) error {
			return p.Rotate(ctx, old, before.Next.Bytes(), before.Rotation)
		})
	})
	found.Password, found.Next, found.Former = found.Next, "", nil
	if found.Generated, err = c.Hash(string(found.Password)); err != nil {
		return nil, err
	}
	if _, err := engine.EncodeRecord(c, found); err != nil { // the feature level does not allow the field yet
		found.Generated = ""
	}
	return nil, configs.Put(c, q.Name, found)
}
