package incident

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file finds the secrets that a suspect knows.

// addReads adds the secrets that an identity has read or was sent, except for the known ones.
func (p *planner) addReads(b *Bearer, known func(secret string) bool) error {
	did, err := p.identity(b.Who)
	if err != nil && !p.api.Missing(err) {
		return err
	}
	p.Scope.Who = b.Who
	p.Scope.LogName = cmp.Or(b.LogName, did.Name)
	if err == nil {
		p.noteSpan(did.Basis)
	}
	if b.Promoted {
		p.gap("A site was promoted by force, so recorded reads may be lost. The plan adds those that it finds in the audit logs of current members.")
	}
	secrets, err := p.withAuditedReads(p.readSince(did, p.Since))
	if err != nil {
		return err
	}
	for _, path := range append(secrets, b.Sent...) {
		if err := p.addRead(path, known); err != nil {
			return err
		}
	}
	p.coverage.Examined(readsOf(b.Who))
	// A secret that the cluster rotates needs no manual step, even if it is listed as another secret's copy.
	p.Steps = slices.DeleteFunc(p.Steps, func(s Step) bool {
		return s.Kind == Replace && slices.ContainsFunc(p.Scope.Secrets, func(x insight.Secret) bool { return x.Path == s.Target && x.Rotate != "" })
	})
	return nil
}

// addRead adds a secret, or those that it has become.
func (p *planner) addRead(path string, known func(secret string) bool) error {
	if known(path) || p.knows(path) {
		return nil
	}
	if len(p.Scope.Secrets) >= MaxSecrets {
		p.omit(subjectReads, "The suspects have read more than the %d secrets that an incident holds. 'conclave audit query' lists the others.", MaxSecrets)
		return nil
	}
	d, err := detailOf(p.ctx, p.api, path)
	if err == nil {
		return p.addSecret(d)
	}
	if !p.api.Missing(err) {
		return err
	}
	successors, err := p.successorsOf(path)
	if err != nil {
		return err
	}
	const deleted = "%s was read, and is deleted. Its values may still be valid where they were used, so revoke them at their providers."
	switch {
	case successors == nil && p.earlier == nil: // a step may bring it back before the recheck
		p.gap(deleted, path)
	case successors == nil:
		p.omit(path, deleted, path)
	}
	for _, d := range successors {
		p.gap("%s was read, and is now %s.", path, d.Secret.Path)
		if known(d.Secret.Path) || p.knows(d.Secret.Path) {
			continue
		}
		if err := p.addSecret(d); err != nil {
			return err
		}
	}
	return nil
}

// withAuditedReads adds the secrets that the identity has read according to the audit logs. Recorded usage lacks the most recent
// reads, and those of a node that has crashed since.
func (p *planner) withAuditedReads(secrets []string) ([]string, error) {
	query := map[string]any{"who": cmp.Or(p.Scope.LogName, p.Scope.Who), "summary": true}
	var e Evidence
	Runner{API: p.api}.search(p.ctx, &e, p.Since, query)
	for _, gap := range e.Gaps {
		p.omit(readsOf(p.Scope.Who), "%s", gap)
	}
	slices.SortFunc(e.Uses, func(a, b audit.Use) int { return strings.Compare(a.Path, b.Path) }) // a confirmed plan must equal its preview
	for _, u := range e.Uses {
		if u.Outcome != string(audit.OutcomeOK) || u.Operation != "read" && !u.Reveals || u.NoSecret {
			continue
		}
		secret, err := p.secretAt(u)
		if err != nil {
			return nil, err
		}
		if secret != "" {
			secrets = sliceops.AppendNew(secrets, secret)
		}
	}
	return secrets, nil
}

// secretAt returns the secret that a request has returned, which may be deleted. It returns "" for other responses: the secrets of
// an environment have records of their own, and what an identity has issued is revoked with it.
func (p *planner) secretAt(u audit.Use) (string, error) {
	if sliceops.HasAnyPrefix(u.Path, []string{"sys/", "auth/", "identity/", "cubbyhole/"}) {
		return "", nil
	}
	path := u.Path
	if p.moved != nil {
		path = p.moved.currentPath(path, u.Last)
	}
	d, err := detailOf(p.ctx, p.api, path)
	switch {
	case !p.api.Missing(err):
		return d.Secret.Path, err
	case u.Operation != "read":
		return "", nil
	}
	return strings.Replace(path, "/"+kvapi.Data, "/", 1), nil
}
