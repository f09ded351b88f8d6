package tokens

import (
	"bytes"
	"slices"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

func errIssuer() error {
	return fault.Denied("permission denied: whoever issued this credential is suspended, disabled or revoked")
}

// Issuers returns the issuer chain for a credential that this request issues. It is nil without a caller, and before feature
// level 8. A caller that a revocation is about to reach cannot issue anything, so a revocation finds everything in one pass.
func Issuers(t *Tx, purpose issued.Purpose) ([]*storev1.Issuer, error) {
	if t.Who == nil || !issuer.Recorded(t.Tx) {
		return nil, nil
	}
	chain := issuer.Extend(t.Tx, t.Who.Key, t.Who.Token.Token)
	if revoked, err := issuer.Revoked(t.Rights.People, chain); err != nil {
		return nil, err
	} else if revoked {
		return nil, errIssuer()
	}
	return issuer.For(t.Tx, chain, purpose), nil
}

// recordOrigin sets the issuer chain of a new token.
func recordOrigin(t *Tx, s *TokenSpec, token *storev1.Token) (err error) {
	if !issuer.Recorded(t.Tx) {
		return nil
	}
	if s.login == nil {
		// A batch token is never a service credential, because a suspension could not list it.
		token.Issuers, err = Issuers(t, issued.Purpose(s.Service && s.Parent == nil && !s.Batch))
		return err
	}
	token.LoginBy = s.By
	if len(s.login.Email) <= issuer.MaxEmailBytes {
		token.Email = s.login.Email
	}
	if token.Issuers, err = issuer.Decode(s.login.Issuers); err != nil {
		return err
	}
	// The auth method has checked them, but the login may have waited for MFA since.
	if invalid, err := issuer.Invalid(t.Rights.People, token.Issuers); err != nil {
		return err
	} else if invalid {
		return errIssuer()
	}
	return nil
}

// checkEntities denies a token whose entity, or whose issuer's entity, currently has no access. A suspension revokes the stored
// tokens that it finds, but a login can join a suspended entity later, for example through a restore.
func checkEntities(t *Tx, token *Token) error {
	if revoked, err := awaitsRemoval(t, token); err != nil {
		return err
	} else if revoked {
		if err := noteLeft(t, token); err != nil {
			return err
		}
		return errBadToken()
	}
	if p := token.Person; p != nil && p.Disabled {
		return fault.Denied("permission denied: the entity of this token is disabled")
	} else if p != nil && p.Stored {
		if off, err := t.Off.Any(token.names()); err != nil {
			return err
		} else if off {
			if err := noteLeft(t, token); err != nil {
				return err
			}
			return errBadToken()
		}
	}
	if blocked, err := issuer.Blocked(t.Rights.People, token.Issuers); err != nil {
		return err
	} else if blocked {
		return errIssuer()
	}
	return nil
}

// awaitsRemoval reports whether a stored token is revoked, although its record is still there. See issuer.Backlog.
func awaitsRemoval(t *Tx, token *Token) (bool, error) {
	if token.Batch() || token.Alias == nil && len(token.Issuers) == 0 { // only its own revocation covers the latter, and removes it at once
		return false, nil
	}
	b, err := issuer.ReadBacklog(t.Tx)
	if err != nil {
		return true, err
	}
	b = slices.DeleteFunc(b, func(r issuer.Removal) bool { return bytes.Equal(r.Caller, token.Key) })
	return b.Covers(t.Rights.People, token.Key, token.Token)
}

// batchRevoked reports whether a batch token was revoked through its identity, its user or role, or its issuers.
func batchRevoked(t *Tx, token *Token) (bool, error) {
	if token.Alias != nil {
		self := issuer.Of(nil, token.Token)
		keys := append(issuer.Keys(self, token.Person.Entity), issuer.SessionsKey(token.Mount, self.LoginBy))
		if ended, err := issuer.RevokedSince(t.Tx, keys, self.At); err != nil || ended {
			return true, err
		}
	}
	return issuer.Revoked(t.Rights.People, token.Issuers)
}
