package externalca

import (
	"context"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
)

// A webhook is the user's own service, for any other DNS provider.
type webhook struct {
	providerSettings
	URL      string        `json:"url" doc:"where the cluster posts the records to add and remove"`
	Username string        `json:"username" doc:"for HTTP basic authentication"`
	Password engine.Secret `json:"password,omitzero" secret:"true" doc:"for HTTP basic authentication"`
	CA       string        `json:"tls_ca" limit:"1MiB" doc:"CA certificates for the service's TLS, in PEM; default: the system's"`
}

func (p *webhook) credential() (*engine.Secret, string) { return &p.Password, "password" }

func (p *webhook) destination() string { return p.URL + " " + p.CA }

func (p *webhook) hook() (*reach.Hook, error) {
	return reach.NewHook(reach.HookSettings{Field: "url", URL: p.URL, Username: p.Username, Password: p.Password.Bytes(), TLS: reach.TLS{Authority: p.CA}})
}

func (p *webhook) check() error {
	if len(p.URL)+len(p.Username)+len(p.CA) > 64<<10 {
		return engine.Invalid("url, username and tls_ca must have at most 64 KiB together")
	}
	_, err := p.hook()
	return err
}

func (p *webhook) change(ctx context.Context, r txtRecord, add bool) error {
	hook, err := p.hook()
	if err != nil {
		return err
	}
	defer hook.Close()
	action := "cleanup"
	if add {
		action = "present"
	}
	return hook.Ask(ctx, action, map[string]string{"action": action, "fqdn": r.fqdn(), "value": r.Value}, nil)
}
