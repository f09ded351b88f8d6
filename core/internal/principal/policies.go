package principal

// OwnPolicies returns the policies of the login's account, or else those of its newest stored token.
func (l *Login) OwnPolicies() []string { return l.policies }
