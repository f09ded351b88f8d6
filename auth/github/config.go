package github

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
)

// config is both the stored record and the response.
type config struct {
	engine.TokenSettings
	Organization   string     `json:"organization" doc:"the organization whose members may log in"`
	OrganizationID engine.Int `json:"organization_id" doc:"its id, which is what logins check"`
	BaseURL        string     `json:"base_url" doc:"the API's address; empty: https://api.github.com/"`
}

func (f *config) api() string { return cmp.Or(f.BaseURL, "https://api.github.com/") }

func readConfig(c *engine.Call, q *struct{}) (*config, error) {
	f, err := platform.ShowConfig[config](c, q)
	if err != nil {
		return nil, err
	}
	f.TokenSettings = auth.Shown(f.TokenSettings)
	return f, nil
}

// configRequest has the fields that change the configuration; nil: not sent.
type configRequest struct {
	auth.TokenFields
	Organization   *engine.Text `json:"organization" doc:"the organization whose members may log in"`
	OrganizationID *engine.Int  `json:"organization_id" doc:"its id, which is what logins check; the default is to ask GitHub"`
	BaseURL        *engine.Text `json:"base_url" doc:"the API of GitHub Enterprise Server, such as https://github.example.org/api/v3/"`
}

var isOrganization = regexp.MustCompile(`^\w[\w.-]{0,127}$`).MatchString

func (b *Backend) writeConfig(c *engine.Call, q *configRequest) (*struct{}, error) {
	f, err := platform.Config[config](c, "")
	if err != nil {
		return nil, err
	}
	old := *f
	engine.Set((*engine.Text)(&f.Organization), q.Organization)
	engine.Set((*engine.Text)(&f.BaseURL), q.BaseURL)
	if f.BaseURL != "" && !strings.HasSuffix(f.BaseURL, "/") {
		f.BaseURL += "/"
	}
	if !strings.EqualFold(f.Organization, old.Organization) || f.api() != old.api() {
		f.OrganizationID = 0 // or the members of the old organization would still log in
	}
	engine.Set(&f.OrganizationID, q.OrganizationID)
	switch {
	case !isOrganization(f.Organization):
		return nil, platform.Invalid(`the field "organization" is required: the name of the organization, as in its URL`)
	case f.OrganizationID < 0 || len(f.BaseURL) > 1024:
		return nil, platform.Invalid("organization_id must be positive, and base_url has at most 1024 bytes")
	}
	if err := platform.CheckURL("base_url", f.BaseURL); err != nil {
		return nil, err
	}
	if err := q.Apply(&f.TokenSettings); err != nil {
		return nil, err
	}
	if f.OrganizationID == 0 {
		if f.OrganizationID, err = engine.Ask(c, organizationQuery{f.api(), f.Organization}, b.findOrganization); err != nil {
			return nil, err
		}
	}
	return nil, engine.PutJSON(c, platform.ConfigPath, f)
}
