package rights

import "strings"

// forVault ends the release in a policy's ReviewedOn if the policy was written for Vault. It is the build metadata of a semantic
// version, which every release ignores when it compares versions.
const forVault = "+vault"

// WrittenForVault reports whether a policy's author knew only Vault's routes.
func (t *Tx) WrittenForVault(name string) (bool, error) {
	release, err := t.ReviewedOn(name)
	return strings.HasSuffix(release, forVault), err
}
