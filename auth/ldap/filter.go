package ldap

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth/ldap/wire"
	"github.com/conclave-secrets/conclave/engine"
)

const (
	defaultUserFilter  = "({{.UserAttr}}={{.Username}})"
	defaultGroupFilter = "(|(memberUid={{.Username}})(member={{.UserDN}})(uniqueMember={{.UserDN}}))"

	upnAttribute = "userPrincipalName"
	samAttribute = "sAMAccountName"
)

// userFilter returns the filter that finds the entry of a typed name.
func (f *config) userFilter(name string) string {
	if f.UPNDomain == "" {
		return f.userFilterBy(string(f.UserAttr), name)
	}
	filter, named := f.userFilterBy(upnAttribute, f.principal(name)), equals(upnAttribute, f.principal(name))
	if f.SAMLogin {
		named = "(|" + named + equals(samAttribute, name) + ")"
		// Vault's search before the bind ignores the setting.
		if !bool(f.VaultNames) || !f.searches() {
			filter = "(|" + filter + f.userFilterBy(samAttribute, name) + ")"
		}
	}
	if f.VaultNames { // Vault demands the name in these attributes, whatever userfilter finds
		return "(&" + filter + named + ")"
	}
	return filter
}

func (f *config) userFilterBy(attribute, name string) string {
	return fill(cmp.Or(f.UserFilter, defaultUserFilter), map[string]string{"UserAttr": attribute, "Username": name})
}

func equals(attribute, value string) string { return "(" + attribute + "=" + wire.Escape(value) + ")" }

// groupFilter returns the filter that finds the groups of an entry.
func (f *config) groupFilter(name, dn string) string {
	return fill(cmp.Or(f.GroupFilter, defaultGroupFilter), map[string]string{"Username": name, "UserDN": dn})
}

var comparison = regexp.MustCompile(`\(([\w-]+)=\{\{ *\.Username *\}\}\)`)

// groupFilterOfUser is groupFilter for a user whose name in userattr is own. The typed name counts only in comparisons that
// userfilter has made too. In any other it could be another user's: anyone who may edit their own mail address could type "admin".
func (f *config) groupFilterOfUser(own, typed, dn string) string {
	if bool(f.VaultNames) || f.UPNDomain != "" {
		return f.groupFilter(typed, dn)
	}
	compared := map[string]bool{}
	for _, m := range comparison.FindAllStringSubmatch(string(f.UserFilter), -1) {
		compared[strings.ToLower(m[1])] = true
	}
	compared["memberuid"] = compared["uid"] || compared[strings.ToLower(samAttribute)]
	filter := comparison.ReplaceAllStringFunc(string(f.GroupFilter), func(found string) string {
		attribute := comparison.FindStringSubmatch(found)[1]
		if strings.EqualFold(own, typed) || !compared[strings.ToLower(attribute)] {
			return found
		}
		return "(|" + found + "(" + attribute + "={{.Typed}}))"
	})
	return fill(cmp.Or(engine.Text(filter), defaultGroupFilter), map[string]string{"Username": own, "Typed": typed, "UserDN": dn})
}

var placeholder = regexp.MustCompile(`\{\{ *\.(\w+) *\}\}|\{\{`)

// fill puts escaped values into a filter, in one pass. Any other template becomes a parenthesis, which makes the filter invalid.
func fill(filter engine.Text, values map[string]string) string {
	return placeholder.ReplaceAllStringFunc(string(filter), func(found string) string {
		if value, ok := values[strings.Trim(found, "{ .}")]; ok {
			return wire.Escape(value)
		}
		return "("
	})
}

// ignoresUserAttr reports whether userfilter finds users only by other attributes than userattr, so that nobody logs in with their alias.
func (f *config) ignoresUserAttr() bool {
	compared := comparison.FindAllStringSubmatch(f.userFilterBy(string(f.UserAttr), "{{.Username}}"), -1)
	return f.UPNDomain == "" && !bool(f.TypedAlias) && !slices.ContainsFunc(compared, func(m []string) bool { return strings.EqualFold(m[1], string(f.UserAttr)) })
}

// namesUsersByLogin reports whether users/NAME means the typed name, and not the alias. Mounts of earlier releases keep the alias,
// because their records may be named so.
func (f *config) namesUsersByLogin() bool {
	return bool(f.VaultNames && !f.TypedAlias) || f.LoginNames && f.ignoresUserAttr()
}

func (f *config) warnOfUserNames(c *engine.Call) {
	if f != nil && f.misnamesUsers() {
		c.Warn("users/NAME means the value of userattr here, not the login name that userfilter finds: to change that, write vault_names=true to config")
	}
}
