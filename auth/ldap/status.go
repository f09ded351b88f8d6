package ldap

import (
	"slices"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/auth/ldap/wire"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A status is what an entry says about whether its password would still bind. A renewal needs it, because it does not bind.
type status struct {
	disabled    bool
	blocked     bool      // locked out, or the password has expired
	expires     time.Time // zero: never
	passwordSet time.Time // zero: the directory does not say
}

// statusAttributes are those of Active Directory, OpenLDAP's ppolicy overlay and 389 Directory Server.
var statusAttributes = []string{"userAccountControl", "msDS-User-Account-Control-Computed", "accountExpires", "pwdLastSet",
	"pwdAccountLockedTime", "pwdEndTime", "pwdChangedTime", "nsAccountLock", "pwdUpdateTime"}

// Flags of Active Directory's account control attributes.
const (
	accountDisabled = 0x2
	lockedOut       = 0x10
	passwordExpired = 0x800000
)

func statusOf(e *wire.Entry) status {
	flagged := func(attribute string, mask int64) bool {
		return slices.ContainsFunc(e.Values(attribute), func(text string) bool {
			flags, err := strconv.ParseInt(text, 10, 64)
			return err != nil || flags&mask != 0
		})
	}
	s := status{
		disabled: flagged("userAccountControl", accountDisabled) || slices.Contains(e.Values("pwdAccountLockedTime"), "000001010000Z") ||
			sliceops.ContainsFold(e.Values("nsAccountLock"), "true"),
		blocked:     flagged("msDS-User-Account-Control-Computed", lockedOut|passwordExpired),
		passwordSet: timeIn(e, "pwdLastSet", "pwdChangedTime", "pwdUpdateTime"),
	}
	if !slices.Contains(e.Values("accountExpires"), "0") { // the other value for "never" is in the year 30828
		s.expires = timeIn(e, "accountExpires", "pwdEndTime")
	}
	return s
}

// timeIn returns the first of the attributes that holds a time, as a Windows FILETIME or a GeneralizedTime; zero: none does.
func timeIn(e *wire.Entry, attributes ...string) time.Time {
	const ticksPerSecond, secondsBefore1970 = 10_000_000, 11_644_473_600
	for _, attribute := range attributes {
		for _, text := range e.Values(attribute) {
			if ticks, err := strconv.ParseInt(text, 10, 64); err == nil {
				return time.Unix(ticks/ticksPerSecond-secondsBefore1970, ticks%ticksPerSecond*100)
			}
			if at, err := time.Parse("20060102150405Z0700", text); err == nil {
				return at
			}
		}
	}
	return time.Time{}
}

// stamp changes with the password. It is kept in the token's metadata.
func (s status) stamp() string {
	if s.passwordSet.IsZero() {
		return "unknown"
	}
	return s.passwordSet.UTC().Format(time.RFC3339Nano)
}

// lapsed returns why the password of a login would not bind now, or "". Tokens of earlier releases have no stamp, so their age
// is compared with the password's.
func (s status) lapsed(now time.Time, stamp string, age time.Duration) string {
	switch {
	case s.blocked:
		return "the account is locked, or its password has expired"
	case !s.expires.IsZero() && now.After(s.expires):
		return "the account has expired"
	case s.passwordSet.IsZero():
		return ""
	case stamp == "" && now.Sub(s.passwordSet) < age, stamp != "" && stamp != s.stamp():
		return "the password has changed since the login"
	}
	return ""
}
