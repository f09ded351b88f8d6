package tokens

import (
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// A client that presents the token or password of a suspended user is denied like any unauthenticated one. But the cluster
// records whose credential it was, so that it can raise an alert. Nothing here affects authorization.

// AfterLeaving is the operation under which usage records a request with an offboarded user's credential.
const AfterLeaving = "after-leaving"

// A Former is a service token that was revoked by a suspension.
type Former struct {
	Bearer string `json:"bearer"`
	Name   string `json:"name"`
}

// Formers stores Former records under the tokens' keys. The leader removes old ones.
var Formers = txn.Table[Former]{Space: txn.SpaceAlert, Kind: 0x10}

// maxFormers bounds how many tokens one batch remembers.
const maxFormers = 100

// Remember stages records of the tokens that the suspension of a name revokes.
func Remember(t *Tx, name string, ending []*Token) error {
	table, err := t.Mounts.Table()
	if err != nil || t.View.FeatureLevel() < levels.People {
		return err
	}
	for _, token := range sliceops.First(ending, maxFormers) {
		if err := Formers.Put(t.Tx, string(token.Key), &Former{token.LoginName(table), name}); err != nil {
			return err
		}
	}
	return nil
}

// noteLeft records the owner of a denied token, if that identity is suspended.
func noteLeft(t *Tx, token *Token) error {
	if off, err := t.Off.Any(token.names()); err != nil || !off {
		return err
	}
	table, err := t.Mounts.Table()
	if err == nil {
		t.Left = token.LoginName(table)
	}
	return err
}

// noteFormer records the former owner of a revoked token, if that identity is still suspended.
func noteFormer(t *Tx, text redact.Bytes) error {
	if IsBatchToken(text) || text.Len() > MaxBytes {
		return nil
	}
	key, err := Key(t.Barrier, text)
	if err != nil {
		return err
	}
	former, err := Formers.Peek(t.Tx, string(key))
	if err != nil || former == nil {
		return err
	}
	since, err := t.Off.Since(former.Name)
	if !since.IsZero() {
		t.Left = former.Bearer
	}
	return err
}
