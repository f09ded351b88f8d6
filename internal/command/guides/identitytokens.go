package guides

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

const oidcPath = "identity/oidc/"

var identityTokens = &Guide{Name: "identity-tokens", Title: "Identity tokens", Task: taskIssue,
	Page: "/ui/identity-tokens", PageLabel: "See the roles and keys",
	Summary: "Let workloads and the cluster reach a cloud or Kubernetes without a stored key",
	Example: "--role deploy --verifier aws --groups platform",
	Fields: []Field{
		{Name: "role", Label: "Role", Help: "Its tokens have the subject role:NAME.", Example: "deploy", format: aName},
		{Name: "verifier", Label: "Tokens are for", Kind: Choice, Default: "aws",
			options: options("aws", "AWS", "azure", "Azure", "google", "Google Cloud", "kubernetes", "Kubernetes", "other", "Another service")},
		{Name: "audience", Label: "Audience", Help: "For Google Cloud, the provider's full resource name. The others have a default.", Optional: true,
			format: format{lazyregexp.New(`^[\w.:/@-]{1,256}$`), "up to 256 letters, digits and . : / @ _ -"}},
		{Name: "issuer", Label: "Public address", Help: "Verifiers fetch the keys there. An issuer that is already set is kept.", Default: "{api}",
			format: format{lazyregexp.New(`^https?://[^\s/?#@]+/?$`), "an address that starts with https://, without a path"}},
		groupsField("groups", "Groups that may get tokens", ""),
	},
	Configured: keysOf(oidcPath + "role"),
	check:      checkIdentityTokens,
	open: func(e *edit) {
		role := e.record(oidcPath+"role/"+e.Name, partial)
		role.custom("audience", []string{role.text("client_id")}, func(r *run, body object) error {
			body["client_id"] = r.get("audience")
			return checkAudience(r, role.text("key"), r.get("audience"))
		}).Optional = false
		e.grants("groups", "identity-token-"+e.Name)
	},
	apply: func(r *run) error {
		issuer, err := identityIssuer(r)
		if err != nil {
			return err
		}
		role, audience := r.get("role"), identityAudience(r)
		if err := r.Ensure(oidcPath+"key/default", object{"allowed_client_ids": "*"}); err != nil {
			return err
		}
		if err := r.Create(oidcPath+"role/"+role, identityRole(r, "default"), nil); err != nil {
			return err
		}
		r.changed("Created the role %s, whose tokens last 15 minutes. The key default signs them, and the cluster's own.", role)
		r.next("Make the verifier trust the issuer %s, the audience %s and the subject role:%s.", issuer, audience, role)
		r.next("If it cannot reach that address, publish the output of 'conclave token identity export' there.")
		r.snippet("Get a token", fmt.Sprintf("conclave token identity create %s --field token", role))
		return r.grant("identity-token-"+role, "read", r.in["groups"], oidcPath+"token/"+role)
	},
}

func identityAudience(r *run) string {
	usual := map[string]string{"aws": "sts.amazonaws.com", "azure": "api://AzureADTokenExchange", "kubernetes": "kubernetes"}
	return cmp.Or(r.get("audience"), usual[r.get("verifier")])
}

func identityRole(r *run, key string) object {
	return object{"key": key, "client_id": identityAudience(r), "subject": "role", "ttl": "15m"}
}

// identityIssuer sets the issuer unless there is one, and returns the claim iss.
func identityIssuer(r *run) (string, error) {
	var config struct{ Issuer string }
	if err := r.Read(oidcPath+"config", &config); err != nil {
		return "", err
	}
	if config.Issuer == "" {
		r.Undo(oidcPath+"config", func(api steps.API) error { return api.Write(oidcPath+"config", object{"issuer": ""}, nil) })
		if _, err := r.cluster.Send(oidcPath+"config", object{"issuer": r.address("issuer")}); err != nil {
			return "", err
		}
	}
	return cmp.Or(config.Issuer, r.address("issuer")) + "/v1/identity/oidc", nil
}

func checkAudience(r *run, name, audience string) error {
	var key struct {
		Audiences []string `json:"allowed_client_ids"`
	}
	err := r.cluster.Read(oidcPath+"key/"+name, &key)
	if err == nil && !slices.Contains(key.Audiences, "*") && !slices.Contains(key.Audiences, audience) {
		return reject("Add it with 'conclave token identity key write "+name+" --allowed-client-ids'.", "the key %s does not allow the audience %s", name, audience)
	} else if r.cluster.Missing(err) {
		return nil
	}
	return err
}

func checkIdentityTokens(r *run) error {
	audience := identityAudience(r)
	if audience == "" {
		return reject("Enter the audience that the verifier expects.", "this verifier has no default audience")
	}
	if err := r.unused(oidcPath+"role/"+r.get("role"), policyPath+"identity-token-"+r.get("role")); err != nil {
		return err
	}
	if err := checkAudience(r, "default", audience); err != nil {
		return err
	}
	issuer, err := identityIssuer(r)
	if err != nil {
		return err
	}
	if !strings.HasPrefix(issuer, "https://") {
		r.warn("The issuer %s does not use TLS, so clouds and Kubernetes will reject it.", issuer)
	}
	name := scratchName()
	if err := r.Create(oidcPath+"key/"+name, object{"algorithm": "ES256", "allowed_client_ids": []string{name}}, nil); err != nil { // RSA keys are slow
		return err
	}
	role := identityRole(r, name)
	role["client_id"] = name // no verifier accepts this token
	if err := r.Create(oidcPath+"role/"+name, role, nil); err != nil {
		return err
	}
	r.passed("A temporary key and role were created for the issuer %s.", issuer)
	r.warn("This test does not contact the verifier, which must be able to fetch %s/.well-known/keys.", issuer)
	return tryIdentityToken(r, name)
}

func tryIdentityToken(r *run, role string) error {
	var self struct {
		Entity string `json:"entity_id"`
	}
	if err := r.Read("auth/token/lookup-self", &self); err != nil {
		return err
	} else if self.Entity == "" {
		r.warn("Your token has no entity, so no identity token was issued. Sign in with an auth method to test that too.")
		return nil
	}
	var issued struct{ Token string }
	var checked struct {
		Active bool
		Error  string
	}
	err := r.Read(oidcPath+"token/"+role, &issued)
	if err == nil {
		err = r.Write(oidcPath+"introspect", object{"token": issued.Token, "client_id": role}, &checked)
	}
	if err == nil && !checked.Active {
		err = errors.New(checked.Error)
	}
	r.passed("A token was issued for you, and the published keys verify it.")
	return during("issuing and verifying a token", err, "Check that your policies allow identity/oidc/token/* and identity/oidc/introspect.")
}
