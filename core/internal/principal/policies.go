package principal

import (
	"github.com/conclave-secrets/conclave/core/rights"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// OwnPolicies returns the policies of the login's account, or else those of its newest stored token.
func (l *Login) OwnPolicies() []string { return l.policies }

// NextToken returns what is known of the token that the login would get, assuming that it has the policy default.
func (l *Login) NextToken() *storev1.Token {
	return &storev1.Token{Policies: rights.Together(l.policies, []string{"default"}),
		Alias: &storev1.Alias{MountAccessor: l.MountAccessor, Name: l.Alias, Groups: l.Groups}}
}
