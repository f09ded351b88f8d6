package approvals

import (
	"cmp"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/engine"
)

type approvalSettings struct {
	MaxTTL engine.Duration `json:"max_ttl" doc:"maximum time that a control_group request waits for approval; 0: as long as the rule says"`
}

func configRoutes() []engine.Route {
	const path = "config/control-group"
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: path, Summary: "Read the settings of approvals."},
			func(c *core.Call, _ *struct{}) (*approvalSettings, error) {
				s, err := approvals.Config.Get(c.Tokens.Tx, "")
				return &approvalSettings{engine.Duration(cmp.Or(s, &approvals.Settings{}).MaxTTL)}, err
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: path, Writes: true, Summary: "Change the settings of approvals."},
			func(c *core.Call, s *approvalSettings) (*struct{}, error) {
				return nil, approvals.Config.Put(c.Tokens.Tx, "", &approvals.Settings{MaxTTL: time.Duration(s.MaxTTL)})
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: path, Writes: true, Summary: "Remove the settings of approvals."},
			func(c *core.Call, _ *struct{}) (*struct{}, error) {
				return nil, approvals.Config.Delete(c.Tokens.Tx, "")
			}),
	}
}
