package seal

import (
	"github.com/conclave-secrets/conclave/seal/shamir"
)

// Deprecated: Use [shamir.ParseShare], [Config.Verify] and [Unsealer.Take].
func (u *Unsealer) Submit(text string) (Progress, *Keyring, error) {
	share, err := shamir.ParseShare(text)
	if err != nil {
		return u.Progress(), nil, err
	}
	return u.SubmitShare(share)
}

// Deprecated: Use [Config.Verify] and [Unsealer.Take].
func (u *Unsealer) SubmitShare(share shamir.IssuedShare) (Progress, *Keyring, error) {
	if err := u.cfg.Verify(share); err != nil {
		share.Share.Wipe()
		return u.Progress(), nil, err
	}
	return u.Take(share)
}
