package migrate

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/client"
)

// Keys and passwords stay at the source, so the operator replaces them here, and changes the settings that go with them. No run may
// undo that, with or without Options.Overwrite.

// A keeper names fields of a record that keep the cluster's values, because the source's could not work here.
type keeper struct {
	fields []string
	why    string
	// when is called only if one of the fields differs.
	when func(ctx context.Context, v versus) (bool, error)
}

// versus is a record on both sides.
type versus struct {
	*pass
	mount, path string
	from, to    fields
}

// keep removes the kept fields from v.from, and reports them. Each such record takes a write of only some of its fields.
func (v versus) keep(ctx context.Context, keepers []keeper) error {
	for _, k := range keepers {
		differs := differences(v.from.only(k.fields...), v.to)
		if differs == "" {
			continue
		}
		if applies, err := k.when(ctx, v); err != nil {
			return err
		} else if !applies {
			continue
		}
		for _, name := range k.fields {
			delete(v.from, name)
		}
		v.leave(v.path, "the cluster keeps its own "+differs+", because "+k.why,
			"--overwrite does not replace this. If you want the source's value, write it here yourself.")
	}
	return nil
}

// login keeps the address and the account of a connection that has the field sign set here.
func login(sign string, names ...string) keeper {
	return keeper{names, "the credential that is stored here belongs to its own address and account",
		func(_ context.Context, v versus) (bool, error) { return meaning(sign, v.to[sign]) != "", nil }}
}

// unlessUnset keeps a field that is set here from being erased.
func unlessUnset(name, why string) keeper {
	return keeper{[]string{name}, why, func(_ context.Context, v versus) (bool, error) { return meaning(name, v.from[name]) == "", nil }}
}

var (
	databaseLogin = []keeper{login("plugin_name", "plugin_name", "connection_url", "username", "host", "port", "tls", "ca_cert", "tls_ca",
		"tls_certificate", "tls_server_name", "disable_escaping")}
	ldapLogin = []keeper{login("binddn", "binddn", "upndomain", "url", "starttls", "certificate", "insecure_tls", "client_tls_cert"),
		unlessUnset("certificate", "the source trusts the CAs of its own machine")}
	oidcLogin = []keeper{login("oidc_client_id", "oidc_client_id", "oidc_discovery_url", "oidc_discovery_ca_pem"),
		unlessUnset("oidc_discovery_ca_pem", "the source trusts the CAs of its own machine"),
		unlessUnset("jwks_ca_pem", "the source trusts the CAs of its own machine")}
	kubernetesServer = []string{"kubernetes_host", "kubernetes_ca_cert", "disable_local_ca_jwt"}
	kubernetesLogin  = []keeper{login("kubernetes_host", kubernetesServer...), login("connection", kubernetesServer...)}
	reviewerLogin    = []keeper{login("token_reviewer_jwt_set", kubernetesServer...),
		{kubernetesServer, "the source uses the CA and the token of its own pod", func(_ context.Context, v versus) (bool, error) {
			return v.from["disable_local_ca_jwt"] == false && v.from.text("kubernetes_ca_cert") == "" && v.to.text("kubernetes_ca_cert") != "", nil
		}}}
	awsAccount = []string{"role_arn", "identity_token_audience", "iam_endpoint", "sts_endpoint", "sts_region"}
	awsLogin   = []keeper{login("access_key", awsAccount...), login("identity_token_audience", awsAccount...),
		login("connection", append([]string{"region"}, awsAccount...)...)}

	tokenIssuer = []keeper{{[]string{"issuer"}, "verifiers fetch the cluster's keys from there",
		func(_ context.Context, v versus) (bool, error) { return v.to.text("issuer") != "", nil }}}

	sshPrincipals = []keeper{{[]string{"default_user", "default_user_template", "allowed_users", "allowed_users_template"},
		"the source's role signs certificates without principals", func(ctx context.Context, v versus) (bool, error) {
			var role fields // v.from has the setting turned off
			err := v.Source.read(ctx, v.path, &role)
			return role["allow_empty_principals"] == true && role.text("default_user") == "" && v.to.text("default_user") != "", err
		}}}
)

const issuingUsage = "issuing-certificates"

// signs reports whether one of the references leads to an issuer that issues certificates in the cluster.
func (v versus) signs(ctx context.Context, refs ...string) (bool, error) {
	for _, ref := range refs {
		i, err := v.issuerHere(ctx, v.mount, ref)
		if err != nil || i.text("key_id") != "" && strings.Contains(i.text("usage"), issuingUsage) {
			return err == nil, err
		}
	}
	return false, nil
}

// issuerHere reads an issuer of the cluster; nil: there is none.
func (p *pass) issuerHere(ctx context.Context, mount, ref string) (i fields, err error) {
	if ref != "" {
		_, err = p.target.has(ctx, mount+"issuer/"+ref, &i)
	}
	if errors.Is(err, client.ErrInvalid) { // the status for an unknown issuer
		err = nil
	}
	return i, err
}

// signer keeps a field that refers to issuers.
func signer(name string) []keeper {
	refs := func(f fields) []string {
		return strings.Split(strings.ReplaceAll(meaning(name, f[name]), "*", "default"), ",")
	}
	return []keeper{{[]string{name}, "the source's issuer cannot sign here", func(ctx context.Context, v versus) (bool, error) {
		if works, err := v.signs(ctx, refs(v.from)...); err != nil || works {
			return false, err
		}
		return v.signs(ctx, refs(v.to)...)
	}}}
}

const ownURLs = "its certificates must name the cluster's CRL and OCSP responder"

var urlFields = []string{"issuing_certificates", "crl_distribution_points", "ocsp_servers", "enable_templating"}

// mountURLs keeps the URLs of a mount that issues certificates. In one that does not yet, it keeps them from being erased, or pointed
// at the source.
func mountURLs(names ...string) []keeper {
	return []keeper{{names, ownURLs, func(ctx context.Context, v versus) (bool, error) {
		here, err := v.target.list(ctx, v.mount+"issuers/")
		if err != nil {
			return false, err
		}
		if blank(v.to.only(names...)) { // a CA of the source needs the source's URLs, and any other must not get them
			there, err := v.Source.list(ctx, v.mount+"issuers/")
			if err != nil {
				return false, err
			}
			return v.signs(ctx, slices.DeleteFunc(here.Keys, func(id string) bool { return slices.Contains(there.Keys, id) })...)
		}
		namesSource := func(f fields) bool {
			return strings.Contains(meaning("", map[string]any(f.only(names...))), "//"+v.Source.Address.Hostname())
		}
		if blank(v.from.only(names...)) || namesSource(v.from) && !namesSource(v.to) {
			return true, nil
		}
		return v.signs(ctx, here.Keys...)
	}}}
}

var issuerKeepers = []keeper{
	{[]string{"issuer_name"}, "another issuer here has the source's name", func(ctx context.Context, v versus) (bool, error) {
		other, err := v.issuerHere(ctx, v.mount, v.from.text("issuer_name"))
		return other != nil, err
	}},
	{urlFields, ownURLs, func(_ context.Context, v versus) (bool, error) { return v.to.text("key_id") != "", nil }},
	{[]string{"usage"}, "the issuer signs here, or is revoked here", func(_ context.Context, v versus) (bool, error) {
		lacking := slices.ContainsFunc(strings.Split(v.to.text("usage"), ","), func(usage string) bool {
			return !strings.Contains(v.from.text("usage"), usage)
		})
		return v.to["revoked"] == true || v.to.text("key_id") != "" && lacking, nil
	}},
}
