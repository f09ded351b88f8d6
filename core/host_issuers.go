package core

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/revoke"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/issued"
)

func (t *mounted) Issuers(purpose issued.Purpose) (issued.Chain, error) {
	chain, err := tokens.Issuers(&t.Tokens, purpose)
	if err != nil {
		return nil, err
	}
	return issuer.Encode(chain)
}

func (t *mounted) Revoked(stored issued.Chain) (bool, error) {
	chain, err := issuer.Decode(stored)
	if err != nil {
		return true, err
	}
	return issuer.Invalid(&t.People, chain)
}

func (t *mounted) CallerIs(alias string) bool {
	who := t.Tokens.Who
	return who != nil && who.Token.Mount == t.id && who.Token.Alias.GetName() == alias
}

func (t *mounted) LoginOf(stored issued.Chain) (string, error) {
	chain, err := issuer.Decode(stored)
	if err != nil || len(chain) == 0 {
		return "", err
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return "", err
	}
	for _, i := range slices.Backward(chain) {
		if i.Alias != "" {
			return issuer.Display(table, i), nil
		}
	}
	return issuer.Display(table, chain[len(chain)-1]), nil
}

func (t *mounted) Withdrawn(stored issued.Chain) (bool, error) {
	chain, err := issuer.Decode(stored)
	if err != nil {
		return true, err
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return true, err
	}
	return issuer.Withdrawn(&t.People, table, chain)
}

func (t *mounted) RevocationState() (string, error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return "", err
	}
	revisions := []fsm.Revision{table.Revision()}
	for _, space := range []fsm.Space{txn.SpaceOff, txn.SpaceEnded, txn.SpaceRevoked, txn.SpaceEntity, txn.SpacePartner} {
		revision, err := t.GuardSpace(space)
		if err != nil {
			return "", err
		}
		revisions = append(revisions, revision)
	}
	t.revoked = slices.Max(revisions)
	return fmt.Sprint(revisions), nil
}

func (t *mounted) IssueStateless() { t.stateless = true }

func (t *mounted) ServiceIssuers() (issued.Chain, error) {
	if !issuer.AllRecorded(&t.Tx) {
		return nil, nil
	}
	return t.Issuers(issued.Service)
}

func (t *mounted) Irrevocable(c *engine.Call, kind issued.Kind, ttl time.Duration) error {
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	return revoke.NoteIrrevocable(&t.Tokens, table.ByID[t.id], strings.TrimSuffix(c.Path, "/"), kind, ttl)
}

func (t *mounted) Stopped(a *engine.Author) (bool, error) {
	chain, err := issuer.OfAuthor(a)
	if err != nil {
		return true, err
	}
	return issuer.Revoked(&t.People, chain)
}

func (t *mounted) Certified(c *engine.Call, certificate *x509.Certificate) (by issued.Chain, revoked bool, err error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, false, err
	}
	defer unguarded.Read(&t.Tx, unguarded.TooMany)()
	for _, m := range table.ByPath {
		if m.Manifest.CA == nil {
			continue
		}
		chain, revoked, err := m.Manifest.CA.Certified(t.Mounts.Call(c.Context, m), certificate)
		if err != nil || revoked {
			return nil, true, err
		} else if chain != nil {
			by = chain
		}
	}
	return by, false, nil
}

func (t *mounted) SignatureOf(c *engine.Call, ca *x509.Certificate) (found issued.Signature, err error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return found, err
	}
	defer unguarded.Read(&t.Tx, unguarded.TooMany)()
	for _, m := range table.ByPath {
		if m.Manifest.CA == nil || m.ID == t.id {
			continue
		}
		// Several mounts may have the signer's key, and a revocation in any of them counts.
		if s, err := m.Manifest.CA.Signature(t.Mounts.Call(c.Context, m), ca); err != nil || s.Revoked {
			return s, err
		} else if s.Signer != nil {
			found = s
		}
	}
	return found, nil
}

// CallerName lets an engine record who did something under the name that the rest of the product shows.
func (t *mounted) CallerName() (string, error) {
	if t.Tokens.Who == nil {
		return "", nil
	}
	return t.Tokens.CallerName()
}
