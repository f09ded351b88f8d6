package azure

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/fieldmask"
)

// settings are the fields that are shown as they are written.
type settings struct {
	Tenant      string `json:"tenant_id" doc:"id of the tenant, a GUID"`
	Resource    string `json:"resource" doc:"the audience that tokens must have"`
	Environment string `json:"environment" doc:"AzurePublicCloud (default), AzureUSGovernmentCloud or AzureChinaCloud"`
	Keys        string `json:"jwks_url" doc:"address of the tenant's keys; the default is Microsoft's for the environment"`
	// Clients compare these with what they have sent.
	Client  string     `json:"client_id" doc:"stored and returned, but ignored"`
	Retries engine.Int `json:"max_retries" doc:"stored and returned, but ignored"`
}

// config is both the stored record and the response.
type config struct {
	settings
	// Vault takes these in seconds and shows them in nanoseconds.
	Delay    int64 `json:"retry_delay"`
	MaxDelay int64 `json:"max_retry_delay"`
}

type configRequest struct {
	settings
	fieldmask.Mask
	Delay    engine.Duration `json:"retry_delay" doc:"shown in nanoseconds, without effect"`
	MaxDelay engine.Duration `json:"max_retry_delay" doc:"shown in nanoseconds, without effect"`
	_        struct{}        `refuse:"client_secret" why:"the nodes need no credentials for Azure; leave it out"`
}

// A cloud has the hosts of Microsoft Entra: one publishes the keys and issues tokens of version 2, the other those of version 1.
type cloud struct{ login, sts string }

var clouds = map[string]cloud{
	"azurepubliccloud":       {"login.microsoftonline.com", "sts.windows.net"},
	"azureusgovernmentcloud": {"login.microsoftonline.us", "sts.windows.net"},
	"azurechinacloud":        {"login.partner.microsoftonline.cn", "sts.chinacloudapi.cn"},
}

func (f *settings) cloud() cloud {
	return clouds[strings.ToLower(cmp.Or(f.Environment, "AzurePublicCloud"))]
}

func writeConfig(c *engine.Call, q *configRequest) (*struct{}, error) {
	f := config{q.settings, int64(q.Delay), int64(q.MaxDelay)}
	if _, err := fieldmask.Apply(c, platform.ConfigPath, q.Mask, &f); err != nil {
		return nil, err
	}
	switch {
	case len(f.Tenant) != 36 || strings.Trim(strings.ToLower(f.Tenant), "0123456789abcdef-") != "":
		return nil, platform.Invalid("the field \"tenant_id\" must be the GUID of one tenant; 'az account show' prints it")
	case f.Resource == "" || len(f.Resource)+len(f.Client) > 2048:
		return nil, platform.Invalid("missing resource, or it is too long")
	case f.cloud().login == "":
		return nil, platform.Invalid("the field \"environment\" must be AzurePublicCloud, AzureUSGovernmentCloud or AzureChinaCloud")
	}
	if err := platform.CheckURL("jwks_url", f.Keys); err != nil {
		return nil, err
	}
	return nil, engine.PutJSON(c, platform.ConfigPath, f)
}

func (f *config) trust() jose.Trust {
	return jose.Trust{JWKS: cmp.Or(f.Keys, "https://"+f.cloud().login+"/"+f.Tenant+"/discovery/keys"), Algorithms: []string{"RS256"}}
}

// rejects returns why a token is not for this mount, or "".
func (f *config) rejects(said jose.Claims) string {
	tenant, at := strings.ToLower(f.Tenant), f.cloud()
	switch issuer := said.String("iss"); {
	case said.String("tid") != tenant, issuer != "https://"+at.sts+"/"+tenant+"/" && issuer != "https://"+at.login+"/"+tenant+"/v2.0":
		return "the token belongs to another tenant"
	case !slices.ContainsFunc(jose.List(said["aud"]), func(a string) bool { return strings.TrimSuffix(a, "/") == strings.TrimSuffix(f.Resource, "/") }):
		return "the token is for another resource"
	case said.String("oid") == "":
		return "the token names no principal"
	}
	return ""
}
