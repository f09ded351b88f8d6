package kubernetes

import (
	"cmp"
	"slices"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
)

// role is the record of a role.
type role struct {
	engine.TokenSettings
	Names      engine.Strings `json:"bound_service_account_names"`
	Namespaces engine.Strings `json:"bound_service_account_namespaces"`
	Selector   string         `json:"bound_service_account_namespace_selector"`
	Audience   string         `json:"audience,omitempty"`
	AliasFrom  string         `json:"alias_name_source"`
	Sharing    string         `json:"token_sharing"`
}

// Values of alias_name_source and of token_sharing.
const (
	aliasByUID  = "serviceaccount_uid"
	aliasByName = "serviceaccount_name"

	sharePod     = "pod"
	shareAccount = "account"
	shareNever   = "never"
)

var roles = platform.Roles[role]()

// writeRoleRequest has the fields that change a role; nil: not sent.
type writeRoleRequest struct {
	platform.RoleName
	auth.TokenFields
	Names      *engine.Strings `json:"bound_service_account_names" doc:"names of the accounts that may log in; a * stands for anything"`
	Namespaces *engine.Strings `json:"bound_service_account_namespaces" doc:"namespaces of these accounts; a * stands for anything"`
	Selector   *engine.Text    `json:"bound_service_account_namespace_selector" doc:"selects further namespaces by their labels: matchLabels and matchExpressions, in JSON or YAML"`
	Audience   *engine.Text    `json:"audience" doc:"the audience that a token must have"`
	AliasFrom  *engine.Text    `json:"alias_name_source" doc:"what identifies an account: serviceaccount_uid (default), or serviceaccount_name for NAMESPACE/NAME"`
	Sharing    *engine.Text    `json:"token_sharing" doc:"which logins get the same token: those of one pod, of one account, or never (default)"`
}

func showRole(_ *engine.Call, _ string, r *role) (*role, error) {
	r.TokenSettings = auth.Shown(r.TokenSettings)
	return r, nil
}

func updateRole(c *engine.Call, q *writeRoleRequest, name string, r *role) (*role, error) {
	if r == nil {
		if err := q.MayCreate(); err != nil {
			return nil, err
		}
		r = &role{}
	}
	engine.Set(&r.Names, q.Names)
	engine.Set(&r.Namespaces, q.Namespaces)
	engine.Set((*engine.Text)(&r.Selector), q.Selector)
	engine.Set((*engine.Text)(&r.Audience), q.Audience)
	engine.Set((*engine.Text)(&r.AliasFrom), q.AliasFrom)
	engine.Set((*engine.Text)(&r.Sharing), q.Sharing)
	r.AliasFrom, r.Sharing = cmp.Or(r.AliasFrom, aliasByUID), cmp.Or(r.Sharing, shareNever)
	if err := q.Apply(&r.TokenSettings); err != nil {
		return nil, err
	}
	if err := r.check(); err != nil {
		return nil, err
	}
	if r.Audience == "" {
		c.Warn("the role %s has no audience, so each service to which an account shows its token can log in as that account. Set audience", name)
	}
	return r, nil
}

func (r *role) check() error {
	switch {
	case len(r.Names) == 0:
		return platform.Invalid("missing bound_service_account_names; * accepts all")
	case len(r.Namespaces) == 0 && r.Selector == "":
		return platform.Invalid("missing bound_service_account_namespaces or bound_service_account_namespace_selector")
	case len(r.Names) > 1 && slices.Contains(r.Names, "*"), len(r.Namespaces) > 1 && slices.Contains(r.Namespaces, "*"):
		return platform.Invalid("a lone * accepts all, so it cannot be combined with other names")
	case r.AliasFrom != aliasByUID && r.AliasFrom != aliasByName:
		return platform.Invalid("the field \"alias_name_source\" must be serviceaccount_uid or serviceaccount_name")
	case r.Sharing != sharePod && r.Sharing != shareAccount && r.Sharing != shareNever:
		return platform.Invalid("the field \"token_sharing\" must be pod, account or never")
	case len(r.Audience) > 2048:
		return platform.Invalid("the field \"audience\" has more than 2048 bytes")
	case r.Selector != "":
		if _, err := parseSelector(r.Selector); err != nil {
			return err
		}
	}
	return platform.CheckBounds(r.Names, r.Namespaces)
}

// rejects returns why the role rejects an account, or "". It reads the namespace object only if the name does not decide.
func (r *role) rejects(who *account, read reader) (string, error) {
	switch {
	case !platform.Matches(r.Names, who.Name):
		return "the name of the service account is not in bound_service_account_names", nil
	case platform.Matches(r.Namespaces, who.Namespace):
		return "", nil
	case r.Selector == "":
		return "the namespace is not in bound_service_account_namespaces", nil
	}
	s, err := parseSelector(r.Selector)
	if err != nil {
		return "", err
	}
	found, err := read("namespaces/" + who.Namespace)
	switch {
	case err != nil:
		return "", err
	case found.Forbidden:
		return "the nodes lack permission to get namespaces, which the role's selector needs", nil
	case found.UID == "" || !s.selects(found.Labels):
		return "the labels of the namespace do not match bound_service_account_namespace_selector", nil
	}
	return "", nil
}
