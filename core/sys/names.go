package sys

import (
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

type certificateNames struct {
	Names engine.Strings `json:"names" doc:"host names and addresses, such as those of a load balancer"`
}

// nameRoutes configure the additional names in the nodes' certificates.
func nameRoutes() []engine.Route {
	const path = "config/names"
	return []engine.Route{
		core.NewRoute(
			engine.Route{Verb: engine.VerbRead, Path: path, Summary: "Read the additional names (SANs) in the certificates of all nodes."},
			func(c *core.Call, _ *struct{}) (*certificateNames, error) {
				names, err := c.Custody.Names()
				return &certificateNames{names}, err
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: path, Writes: true, Sudo: true,
			Summary: "Add names, such as a load balancer's, to the certificates of all nodes. Nodes apply them in seconds, without a restart."},
			func(c *core.Call, r *certificateNames) (*none, error) { return nil, c.Custody.SetNames(r.Names) }),
	}
}

type publicURL struct {
	URL engine.Text `json:"url" doc:"the origin of a DNS name or load balancer for all nodes, such as https://secrets.example.com:8200"`
}

// publicURLRoutes configure the URL at which users reach the cluster.
func publicURLRoutes() []engine.Route {
	const path = "config/public-url"
	return []engine.Route{
		core.NewRoute(
			engine.Route{Verb: engine.VerbRead, Path: path, Summary: "Read the stored public URL of the cluster. It is empty if there is none."},
			func(c *core.Call, _ *struct{}) (*publicURL, error) {
				url, err := c.Custody.PublicURL()
				return &publicURL{engine.Text(url)}, err
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: path, Writes: true, Sudo: true,
			Summary: "Set the URL that links, CI workflows and SSO redirects use. All nodes add its host to their certificates."},
			func(c *core.Call, r *publicURL) (*none, error) {
				if r.URL == "" {
					return nil, engine.Invalid("url is required; to remove the public URL, delete this path")
				}
				return nil, c.Custody.SetPublicURL(string(r.URL))
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: path, Writes: true, Sudo: true, Summary: "Remove the stored public URL."},
			func(c *core.Call, _ *struct{}) (*none, error) { return nil, c.Custody.SetPublicURL("") }),
	}
}

// namesOperation declares that setting the public URL also changes the names in the certificates.
func namesOperation(_ *engine.Call, request any) ([]manifest.Operation, error) {
	if _, sets := request.(*publicURL); !sets {
		return nil, nil
	}
	return []manifest.Operation{{Verb: engine.VerbWrite, Path: "config/names"}}, nil
}
