package guides

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/access/users"
)

// The method and the enforcement are those of "conclave user mfa enable".
const (
	mfaName         = "second-factor"
	methodsPath     = "identity/mfa/method/totp"
	enforcementPath = "identity/mfa/login-enforcement/"
)

var mfa = &Guide{Name: "mfa", Title: "MFA enforcement", Task: taskProtect, Page: "/ui/users/", PageLabel: "See who has enrolled",
	Summary: "Require an authenticator app or a passkey at sign-in",
	Example: "--logins userpass",
	Fields: []Field{
		{Name: "for", Label: "Require MFA of", Kind: Choice, Default: "logins",
			options: options("logins", "All users of some auth methods", "groups", "Some groups")},
		{Name: "logins", Label: "Auth methods", Kind: Choices, When: when("for", "logins"), from: loginOptions("userpass", "ldap", "oidc")},
		{Name: "groups", Label: "Groups", Kind: Choices, When: when("for", "groups"), from: groupOptions},
		uiField,
	},
	Configured: keysOf(enforcementPath),
	check:      checkMFA,
	apply: func(r *run) error {
		if err := ensureMethod(r); err != nil {
			return err
		}
		var old struct {
			Methods []string `json:"mfa_method_ids"`
			Logins  []string `json:"auth_method_accessors"`
			Groups  []string `json:"identity_group_ids"`
		}
		const at = enforcementPath + mfaName
		if err := r.Read(at, &old); err != nil && !r.Missing(err) {
			return err
		}
		lists := func(methods, logins, groups []string) object { // never null, which would leave a list unchanged
			return object{"mfa_method_ids": append(methods, old.Methods...), "auth_method_accessors": append(append([]string{}, logins...), old.Logins...),
				"identity_group_ids": append(append([]string{}, groups...), old.Groups...)}
		}
		r.changed("Sign-ins of %s now require MFA. Those that required it before still do.", listed(slices.Concat(r.in["logins"], r.in["groups"])))
		r.next("Current sessions stay valid. If a user loses their device, reset their MFA in the list of users.")
		return r.Change(at, lists([]string{mfaName}, r.in["logins"], r.in["groups"]), nil, func(api steps.API) error {
			if old.Methods == nil {
				return api.Delete(at)
			}
			return api.Write(at, lists(nil, nil, nil), nil)
		})
	},
}

// ensureMethod leaves an existing method as it is.
func ensureMethod(r *run) error {
	if err := r.Read(methodsPath+"/"+mfaName, &struct{}{}); !r.Missing(err) {
		return err
	}
	method := object{"method_name": mfaName, "enable_self_enrollment": true}
	if u, err := url.Parse(strings.ToLower(r.get("ui-url"))); err == nil && u.Scheme == "https" {
		if _, err := netip.ParseAddr(u.Hostname()); err != nil { // browsers bind passkeys to host names
			method["passkey_origins"] = "https://" + strings.TrimSuffix(u.Host, ":443")
		}
	}
	return r.Change(methodsPath, method, nil, func(api steps.API) error { return api.Delete(methodsPath + "/" + mfaName) })
}

func checkMFA(r *run) error {
	d, err := users.Read(r)
	if err != nil {
		return err
	}
	var enrolled, lacking []string
	admins, adminsLacking := 0, 0
	for _, u := range d.Users {
		groups := d.WithParents(u.Groups)
		covered := slices.ContainsFunc(u.Logins, func(l users.Login) bool { return slices.Contains(r.in["logins"], l.Mount) }) ||
			slices.ContainsFunc(groups, func(g users.Group) bool { return slices.Contains(r.in["groups"], g.Name) })
		admin := slices.Contains(u.Policies, projects.AdminPolicy) ||
			slices.ContainsFunc(u.Logins, func(l users.Login) bool { return slices.Contains(l.Policies, projects.AdminPolicy) }) ||
			slices.ContainsFunc(groups, func(g users.Group) bool { return slices.Contains(g.Policies, projects.AdminPolicy) })
		if admin = admin && u.Status == users.Active; admin {
			admins++
		}
		switch {
		case !covered || u.Status == users.Offboarded || u.Status == users.Deleted:
		case u.MFA == users.MFAEnrolled:
			enrolled = append(enrolled, u.Name)
		default:
			lacking = append(lacking, u.Name)
			if admin {
				adminsLacking++
			}
		}
	}
	r.passed("Already enrolled: %s.", listed(enrolled))
	warnOfMachines(r, d)
	method := struct {
		SelfEnrol bool `json:"enable_self_enrollment"`
	}{true}
	if err := r.Read(methodsPath+"/"+mfaName, &method); err != nil && !r.Missing(err) {
		return err
	}
	if method.SelfEnrol {
		r.passed("No user is locked out. These enrol at their next sign-in: %s.", listed(lacking))
		return nil
	}
	if lacking != nil {
		r.warn("The MFA method does not let users enrol themselves. Locked out until an administrator enrols them: %s.", listed(lacking))
	}
	const next = "Enrol an administrator with 'conclave user mfa enroll WHO', or allow self-enrolment with 'conclave user mfa enable --self-enroll'."
	if safe, err := ownFactor(r); err != nil {
		return err
	} else if !safe {
		return reject(next, "you could lock yourself out: you have no second factor, and the MFA method does not let users enrol themselves")
	}
	if admins > 0 && admins == adminsLacking {
		return reject(next, "every administrator would be locked out: none has a second factor, and the MFA method does not let users enrol themselves")
	}
	return nil
}

// warnOfMachines finds members that the directory does not list as users.
func warnOfMachines(r *run, d users.Directory) {
	for _, g := range d.Groups {
		if !slices.ContainsFunc(d.WithParents([]string{g.Name}), func(p users.Group) bool { return slices.Contains(r.in["groups"], p.Name) }) {
			continue
		}
		others := g.Members
		for _, u := range d.Users {
			if slices.Contains(u.Groups, g.Name) {
				others--
			}
		}
		if others > 0 {
			r.warn("Applications cannot enter a code, and would be locked out. The group %s has %d.", g.Name, others)
		}
	}
}

// ownFactor reports whether the caller has enrolled, or has a token that no login issued.
func ownFactor(r *run) (bool, error) {
	var token struct {
		Entity string `json:"entity_id"`
	}
	if err := r.Read("auth/token/lookup-self", &token); err != nil || token.Entity == "" {
		return true, err
	}
	var own struct {
		Methods []struct {
			Name  string
			Codes bool `json:"has_codes"`
		}
	}
	err := r.Read("sys/mfa/self", &own)
	for _, m := range own.Methods {
		if m.Name == mfaName && m.Codes {
			return true, nil
		}
	}
	return false, err
}
