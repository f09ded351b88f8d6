package core

import (
	"github.com/conclave-secrets/conclave/core/internal/accounts"
	"github.com/conclave-secrets/conclave/core/internal/profile"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
	"github.com/conclave-secrets/conclave/rule"
)

func (t *mounted) SecurityProfile() (safeguard.Profile, error) { return profile.Get(&t.Tx) }

func (t *mounted) Guessable(password, user string) bool { return rule.Guessable(password, user) }

// RefuseDeletion implements safeguard.Host. It never delays an incident.
func (t *mounted) RefuseDeletion(why string) error {
	if t.asked == nil || t.delegated {
		return nil
	}
	if t.asked.access.Capability != policy.CapabilityDelete && !t.deletesVersions() {
		return nil
	}
	return safeguard.Refuse(t, safeguard.Deletions, t.asked.access.Path, safeguard.InUse(why))
}

// applyProfile enforces the security profile on a record that is about to be written, by whichever route or job.
func (t *mounted) applyProfile(at engine.Path, value []byte) error {
	table := t.keys.directory.Mounts.Load()
	if table == nil || table.ByID[t.id] == nil {
		return nil
	}
	m := table.ByID[t.id]
	for _, s := range m.Manifest.Safeguards {
		if s.Record != nil && s.Strict != "" {
			if err := t.refuseRecord(m, s, at, value); err != nil {
				return err
			}
		}
	}
	return t.revokeIfDemoted(m, at, value)
}

// refuseRecord accepts a record that has lacked the safeguard before, as after a full restore. Otherwise its rotation would fail.
func (t *mounted) refuseRecord(m *mounts.Mount, s safeguard.Safeguard, at engine.Path, value []byte) error {
	item, err := s.Record(m.Mount, at, value)
	if err != nil || item == "" {
		return err
	}
	old, err := t.Record(at)
	if err != nil {
		return err
	}
	if before, err := s.Record(m.Mount, at, old); err != nil || before != "" {
		return err
	}
	return safeguard.Refuse(t, s.Name, item, s.Risk+" "+s.Fix)
}

// revokeIfDemoted revokes the tokens of a user or role that loses a policy.
func (t *mounted) revokeIfDemoted(m *mounts.Mount, at engine.Path, value []byte) error {
	if m.Manifest.Accounts == nil || at[0] != m.Manifest.Accounts.AccountDirs()[0].Dir {
		return nil
	}
	now, err := accounts.Of(m, at.String(), value)
	if err != nil {
		return err
	}
	if enforced, err := safeguard.Enforced(t, safeguard.RevokeTokens, m.Path); err != nil || !enforced {
		return err
	}
	old, err := t.Record(at)
	if err != nil {
		return err
	}
	was, err := accounts.Of(m, at.String(), old)
	if err != nil || sliceops.ContainsAll(now.Own(), was.Own()) {
		return err
	}
	return t.Tokens.EndTokens(m.ID, at[1:])
}
