// Package kubernetes is the secrets engine that issues service account tokens, which stop working when their lease is revoked. The auth
// method for pods is auth/kubernetes.
//
// Start at DESIGN.md, then read creds.go.
package kubernetes

import (
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/provision"
	"github.com/conclave-secrets/conclave/engine/internal/roleitems"
)

// system names the API server in errors, and its revocation queue.
const system = "Kubernetes"

type backend struct{ roleitems.Kinds }

var _ interface {
	engine.Effects
	engine.Waker
	engine.Roster
} = backend{}

// New returns the engine.
func New() engine.Backend { return backend{roleitems.Kinds{roleitems.Dynamic(roles, "", "config")}} }

func (backend) Type() string { return "kubernetes" }

func (backend) Summary() string {
	return "Kubernetes service account tokens that are revoked with their lease"
}

func (backend) Routes(map[string]string) ([]engine.Route, error) {
	return slices.Concat([]engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "config", Summary: "Read the configuration"}, readConfig),
		engine.OnFields(engine.Route{Verb: engine.VerbWrite, Path: "config", Writes: true, Summary: "Configure the API server and the engine's token"}, writeConfig),
		engine.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "config", Writes: true, Summary: "Remove the configuration"}, deleteConfig),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "creds/{name}", Writes: true, Parallel: true,
			Summary: "Generate a service account token for a role"}, issue),
	}, roles.Routes(engine.OnRead(roles, "Read a role", showRole))), nil
}

func (backend) Commands() []engine.Command {
	return append([]engine.Command{
		{Name: "config read", Verb: engine.VerbRead, Path: "config"},
		{Name: "config write", Verb: engine.VerbWrite, Path: "config", Done: "wrote the configuration",
			Example: "--kubernetes-host https://k8s.example.com:6443 --kubernetes-ca-cert @ca.crt --service-account-jwt @token"},
		{Name: "creds", Verb: engine.VerbWrite, Path: "creds/{name}", Example: "deploy --kubernetes-namespace shop"},
	}, engine.RecordCommands("role", "roles", "deploy --allowed-kubernetes-namespaces shop --kubernetes-role-type ClusterRole --kubernetes-role-name edit",
		"allowed_kubernetes_namespaces", "service_account_name", "kubernetes_role_name")...)
}

// Wake implements engine.Waker.
func (b backend) Wake(c *engine.Call, reason string) error { return provision.Wake(c, b, reason) }

// WakeFailed implements engine.Waker. The wake-up is retried, and there is no status to update.
func (backend) WakeFailed(*engine.Call, string, string) error { return nil }
