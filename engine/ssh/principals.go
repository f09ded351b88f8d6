package ssh

import (
	"errors"
	"slices"
	"strings"
	"unicode"

	"github.com/conclave-secrets/conclave/engine"
)

// OpenSSH accepts 256 principals. A host name has at most 255 bytes.
const (
	maxPrincipals     = 256
	maxPrincipalBytes = 255
)

// expand returns the items of a role's list for the caller, and those among them that come from templates. It omits an item for
// which the caller has no value, such as the name of a group that they are not in.
func expand(c *engine.Call, list engine.Text, templated flag) (all, personal []string, _ error) {
	for _, item := range split(list) {
		if bool(templated) && isTemplate(item) {
			var err error
			if item, err = c.ExpandIdentity(item); errors.As(err, new(*engine.NoIdentityValueError)) {
				continue
			} else if err != nil {
				return nil, nil, err
			}
			personal = append(personal, item)
		}
		all = append(all, item)
	}
	return all, personal, nil
}

// userPrincipals returns the principals of a user certificate. Fixed items of allowed_users, such as root, are never a default,
// because a policy may restrict valid_principals to some of them.
func (r *role) userPrincipals(c *engine.Call, wanted []string) ([]string, error) {
	allowed, personal, err := expand(c, r.Users, r.UsersTemplate)
	switch {
	case err != nil:
		return nil, err
	case len(wanted) > 0:
	case r.DefaultUser == "":
		wanted = personal
	default:
		if wanted, _, err = expand(c, r.DefaultUser, r.DefaultUserTemplate); err != nil {
			return nil, err
		}
	}
	return checkPrincipals(wanted, func(name string) bool { return r.Users == "*" || slices.Contains(allowed, name) })
}

// hostPrincipals returns the principals of a host certificate. ssh treats * and ? in them as wildcards, which is safe only in
// front of an allowed domain.
func (r *role) hostPrincipals(c *engine.Call, wanted []string) ([]string, error) {
	domains, personal, err := expand(c, r.Domains, r.DomainsTemplate)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(personal, func(domain string) bool { return strings.Contains(domain, "?") }) {
		return nil, engine.Invalid("your identity gives a domain with a ?, which ssh treats as a wildcard: ask an administrator to change it")
	}
	if err := refuseWildcardHosts(c, wanted); err != nil {
		return nil, err
	}
	if len(wanted) == 0 && r.BareDomains {
		wanted = personal
	}
	return checkPrincipals(wanted, func(name string) bool {
		return r.Domains == "*" || slices.ContainsFunc(domains, func(domain string) bool {
			return bool(r.BareDomains) && name == domain || bool(r.Subdomains) && strings.HasSuffix(name, "."+domain)
		})
	})
}

// checkPrincipals returns the principals sorted, if there are any and all are allowed.
func checkPrincipals(wanted []string, allowed func(name string) bool) ([]string, error) {
	wanted = slices.Compact(slices.Sorted(slices.Values(wanted)))
	if len(wanted) == 0 {
		return nil, engine.Invalid("empty valid principals not allowed: send valid_principals, because the role has no default for you")
	}
	if len(wanted) > maxPrincipals {
		return nil, engine.Invalid("a certificate can have %d principals at most", maxPrincipals)
	}
	for _, name := range wanted {
		if len(name) > maxPrincipalBytes || strings.Contains(name, ",") || strings.ContainsFunc(name, unicode.IsControl) {
			return nil, engine.Invalid("a principal must have at most %d bytes, and no comma or control character", maxPrincipalBytes)
		}
		if !allowed(name) {
			return nil, engine.Invalid("a name is not a valid value for valid_principals: the role does not allow it for you")
		}
	}
	return wanted, nil
}
