package jwt

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/engine"
)

// This file finds a user's groups: in a claim, or in the directory that provider_config names.

// The providers of provider_config.
const (
	providerEntra  = "azure"
	providerGoogle = "gsuite"
)

// directoryTimeout bounds all directory requests of one login.
const directoryTimeout = 20 * time.Second

// providerSettings are the readable part of provider_config. A pointer keeps a zero that was sent, because clients compare it.
type providerSettings struct {
	Name          string       `json:"provider" doc:"azure or gsuite"`
	FetchGroups   *engine.Bool `json:"fetch_groups,omitempty" doc:"ask the directory for the groups at every login"`
	FetchUserInfo *engine.Bool `json:"fetch_user_info,omitempty" doc:"gsuite: add user_custom_schemas as claims"`
	Schemas       string       `json:"user_custom_schemas,omitempty" doc:"gsuite: names of custom schemas, separated by commas"`
	Impersonate   string       `json:"gsuite_admin_impersonate,omitempty" doc:"gsuite: the user that the service account acts as"`
	Depth         *engine.Int  `json:"groups_recurse_max_depth,omitempty" doc:"gsuite: how many levels of parent groups to follow"`
	Domain        string       `json:"domain,omitempty" doc:"gsuite: list only the groups of this domain"`
	DirectoryURL  string       `json:"directory_url,omitempty" doc:"gsuite: the address to use instead of https://admin.googleapis.com"`
}

// providerConfig is provider_config. The zero value means none.
type providerConfig struct {
	providerSettings
	ServiceAccount engine.Secret `json:"gsuite_service_account,omitempty" secret:"true" doc:"gsuite: the contents of a service account's key file"`
}

var providerKeys = map[string][]string{
	providerEntra: {"provider", "fetch_groups"},
	providerGoogle: {"provider", "fetch_groups", "fetch_user_info", "user_custom_schemas", "gsuite_admin_impersonate", "groups_recurse_max_depth",
		"domain", "directory_url", "gsuite_service_account"},
}

// UnmarshalJSON implements json.Unmarshaler. It reads any form of engine.Map, and rejects unknown keys. Its errors quote nothing.
func (p *providerConfig) UnmarshalJSON(raw []byte) error {
	var sent engine.Map
	if err := sent.UnmarshalJSON(raw); err != nil {
		return err
	}
	maps.DeleteFunc(sent, func(_, value string) bool { return value == "" })
	if len(sent) == 0 {
		return nil
	}
	known := providerKeys[sent["provider"]]
	if known == nil {
		return engine.Invalid("must name the provider azure or gsuite; have any other provider put the groups into a claim")
	}
	for key, value := range sent {
		if !slices.Contains(known, key) || len(value) > 16<<10 {
			return engine.Invalid("%s", "has a value of more than 16 KiB, or a key that is none of "+strings.Join(known, ", "))
		}
	}
	text, err := json.Marshal(sent)
	if err != nil {
		return err
	}
	type plain providerConfig
	if json.Unmarshal(text, (*plain)(p)) != nil || valueOf(p.Depth) < 0 {
		return engine.Invalid("needs true or false in fetch_groups and fetch_user_info, and 0 or more in groups_recurse_max_depth")
	}
	return nil
}

func valueOf[T any](p *T) (value T) {
	engine.Set(&value, p)
	return value
}

// withDirectory returns the claims of a verified token together with those from the provider's directory.
func (f *config) withDirectory(c *engine.Call, r *role, a assertion) (jose.Claims, error) {
	said := a.claims()
	var (
		found directoryEntry
		err   error
	)
	switch f.Provider.Name {
	case providerEntra:
		found, err = f.askEntra(c, r, a)
	case providerGoogle:
		found, err = f.askGoogle(c, r, said)
	}
	for name, value := range found.claims {
		if said[name] == nil {
			said[name] = value
		}
	}
	if found.groups != nil {
		setClaim(said, r.GroupsClaim, found.groups)
		delete(said, "_claim_names")
	}
	return said, err
}

// A directoryEntry is what a directory knows of a user.
type directoryEntry struct {
	groups []any // nil: they were not requested
	claims jose.Claims
}

// setClaim is the reverse of jose.Claims.At. It copies the nested objects that it changes, because they are shared between runs.
func setClaim(claims map[string]any, name string, value any) {
	if pointer, ok := strings.CutPrefix(name, "/"); ok {
		first, rest, nested := strings.Cut(pointer, "/")
		name = strings.NewReplacer("~1", "/", "~0", "~").Replace(first)
		if nested {
			inner := map[string]any{}
			if old, ok := claims[name].(map[string]any); ok {
				maps.Copy(inner, old)
			}
			setClaim(inner, "/"+rest, value)
			value = inner
		}
	}
	claims[name] = value
}

// groupsSource returns the name of the source that has the groups instead of the token, or "" (OpenID Connect Core, section 5.6.2).
func (r *role) groupsSource(said jose.Claims) string {
	return said.String("/_claim_names/" + strings.TrimPrefix(r.GroupsClaim, "/"))
}

const overage = "the issuer has too many groups to put them into the token; " +
	`have it send only those that are assigned to the application, or set provider_config={"provider": "azure"} for OIDC logins`

// groups returns the user's groups. A missing claim never passes silently, because omitting a group could drop a deny policy.
func (r *role) groups(c *engine.Call, said jose.Claims) ([]string, error) {
	claim := said.At(r.GroupsClaim)
	groups := jose.List(claim)
	switch {
	case r.groupsSource(said) != "":
		return nil, jose.Denied(overage)
	case len(groups) == len(jose.Many(claim)):
	case bool(r.GroupsRequired):
		return nil, jose.Denied(fmt.Sprintf("the groups claim %.100q is missing or not a list of names; "+
			"have the provider send it, or set groups_claim_required=false in the role", r.GroupsClaim))
	default:
		c.Warn("the groups claim is missing or not a list of names, so this login may lack groups; an administrator can check the role's groups_claim")
	}
	return groups, nil
}

// askDirectory sends a request with an access token, and decodes the response into out. ca is as in jose.Trust.
func askDirectory(ctx context.Context, name, ca, method, address, body string, access engine.Secret, out any) error {
	r, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(body))
	if err != nil {
		return unavailable("the address of "+name+" is invalid", nil)
	}
	r.Header.Set("Authorization", "Bearer "+string(access))
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	status, response, err := send(r, ca)
	if err != nil {
		return err
	}
	if status != http.StatusOK {
		var failure struct{ Error struct{ Message string } } // Microsoft and Google use the same form
		if json.Unmarshal(response, &failure) != nil {
			failure.Error.Message = ""
		}
		return directoryRejection(fmt.Sprintf("%s returned status %d: %s", name, status, providerText(failure.Error.Message, string(access))))
	}
	d := json.NewDecoder(bytes.NewReader(response))
	d.UseNumber()
	if d.Decode(out) != nil {
		return unavailable("the response of "+name+" is malformed", nil)
	}
	return nil
}

func directoryRejection(why string) error {
	return &auth.CredentialError{Kind: auth.Denied, Why: why, Text: "permission denied: the provider's directory does not show the user; " + explainHint}
}
