package guides

import (
	"regexp"
	"slices"

	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

var ldap = &Guide{Name: "ldap", Title: "LDAP and Active Directory", Task: taskUsers, Page: "/ui/groups/", PageLabel: "See the groups",
	Summary: "Sign in with the passwords and groups of your directory",
	Example: "--url ldaps://ldap.example.com --bind-dn cn=conclave,dc=example,dc=com --bind-password @password.txt \\\n" +
		"      --user-dn ou=people,dc=example,dc=com --group-dn ou=groups,dc=example,dc=com --test-user alice",
	Fields: []Field{
		{Name: "directory", Label: "Directory", Kind: Choice, Default: "openldap", options: options("openldap", "OpenLDAP", "ad", "Active Directory")},
		{Kind: Note,
			When: when("directory", "ad"), Help: "Add the service account to the group Windows Authorization Access, so that it can read users' groups."},
		{Name: "url", Label: "Server URL", Help: "ldap:// uses StartTLS. Separate several servers with commas.", Example: "ldaps://ldap.example.com",
			format: matching(regexp.MustCompile(`^ldaps?://`), "an address that starts with ldaps:// or ldap://")},
		{Name: "bind-dn", Label: "Service account", Help: "It searches for users and groups.", Example: "cn=conclave,dc=example,dc=com"},
		{Name: "bind-password", Label: "Password", Kind: Secret},
		{Name: "user-dn", Label: "Base DN of users", Example: "ou=people,dc=example,dc=com"},
		{Name: "group-dn", Label: "Base DN of groups", Example: "ou=groups,dc=example,dc=com", When: when("directory", "openldap")},
		{Name: "test-user", Label: "User to look up", Help: "The test shows this user's groups."},
		mappingField,
		{Name: "title", Label: "Name on the sign-in form", Default: "Company directory", Advanced: true},
		caField("the server", When{}), mountField("ldap"),
	},
	Single: true, open: openLDAP,
	Configured: func(api steps.API) ([]string, error) {
		all, err := loginOptions("ldap")(api)
		return valuesOf(all), err
	},
	check: func(r *run) error {
		if _, err := r.mounted("auth/" + r.get("path")); err != nil {
			return err
		}
		if err := r.checkMappings(r.get("path")); err != nil {
			return err
		}
		return testDirectory(r, func(test object, out any) error { return r.tryLogin("ldap", ldapConfig(r), test, out) })
	},
	apply: func(r *run) error {
		if err := r.newLogin("auth/"+r.get("path"), "ldap", r.get("title"), ldapConfig(r)); err != nil {
			return err
		}
		r.next("The sign-in form now offers “%s”. Try it in a private window.", r.get("title"))
		return r.mapGroups(r.get("path"))
	},
}

func ldapConfig(r *run) object {
	config := object{"url": r.get("url"), "starttls": true, "certificate": r.get("ca"), "binddn": r.get("bind-dn"), "bindpass": r.get("bind-password"),
		"userdn": r.get("user-dn"), "connection_timeout": "5s", "token_ttl": "12h"}
	if r.get("directory") == "ad" {
		config["userattr"], config["use_token_groups"] = "sAMAccountName", true
	} else {
		config["userattr"], config["groupdn"], config["nested_groups"] = "uid", r.get("group-dn"), 4
	}
	return config
}

// testDirectory sends a test to an auth method, and reports its result.
func testDirectory(r *run, send func(test object, out any) error) error {
	var user struct {
		Alias  string
		Groups []string
	}
	if err := send(object{"username": r.get("test-user")}, &user); err != nil {
		return during("looking the user up", err, "Check the URL and its CA certificate, the service account and its password, and the base DNs.")
	}
	r.passed("Connected, and bound as %s.", r.get("bind-dn"))
	r.passed("Found the user %s. Groups: %s.", user.Alias, listed(slices.Sorted(slices.Values(user.Groups))))
	var roles []string
	for _, m := range r.mappings("") {
		if sliceops.ContainsFold(user.Groups, m.alias) {
			roles = append(roles, m.roles...)
		}
	}
	if roles == nil {
		r.warn("%s would get no role. Give one of their groups a role.", user.Alias)
	} else {
		r.passed("%s would get %s.", user.Alias, listed(roles))
	}
	return nil
}

func openLDAP(e *edit) {
	mount := "auth/" + e.Name
	e.title(mount)
	e.mappings(e.Name)
	config := e.record(mount+"/config", partial).
		bind("url", "url", "bind-dn", "binddn", "bind-password", "bindpass", "user-dn", "userdn", "group-dn", "groupdn", "ca", "certificate")
	config.tested = true
	e.testInput = "test-user"
	e.ask("test-user").Help = "Needed to test the connection, and to change its settings."
	e.verify = func(r *run) error {
		return testDirectory(r, func(test object, out any) error { return r.Write(mount+"/config/test", test, out) })
	}
	e.try = func(r *run) error {
		return testDirectory(r, func(test object, out any) error { return r.tryLogin("ldap", config.next(), test, out) })
	}
}
