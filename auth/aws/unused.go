package aws

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
)

// These settings of Vault restrict no login, and have no effect here. They are stored because Terraform reads back what it writes.

// An stsRole is what Vault assumes in another account, to call IAM or EC2 there.
type stsRole struct {
	ARN        engine.Text `json:"sts_role" doc:"stored and returned, but never assumed"`
	ExternalID engine.Text `json:"external_id" doc:"stored and returned, but ignored"`
}

var stsRoles = engine.Records[stsRole]{What: "STS role", Path: "config/sts", Dir: "sts", Check: func(c *engine.Call, _ string, r *stsRole) error {
	if r.ARN == "" {
		return platform.Invalid(`the field "sts_role" is required`)
	}
	c.Warn("This setting has no effect: the nodes call neither IAM nor EC2, so logins from other accounts need no role there.")
	return nil
}}

type tidySetting struct {
	Buffer   engine.Duration `json:"safety_buffer" doc:"stored and returned, but ignored"`
	Disabled engine.Bool     `json:"disable_periodic_tidy" doc:"stored and returned, but ignored"`
}

const accessList, denyList = "identity-accesslist", "roletag-denylist"

var tidySettings = engine.Records[tidySetting]{What: "tidy setting", Path: "config/tidy", Dir: "tidy",
	Fold: func(_, name string) (string, error) {
		name = cmp.Or(map[string]string{"identity-whitelist": accessList, "roletag-blacklist": denyList}[name], name)
		if name != accessList && name != denyList {
			return "", platform.Invalid("the name of a tidy setting is " + accessList + " or " + denyList)
		}
		return name, nil
	},
	Check: func(c *engine.Call, name string, s *tidySetting) error {
		s.Buffer = cmp.Or(s.Buffer, engine.Duration(map[string]time.Duration{accessList: 72 * time.Hour, denyList: 180 * 24 * time.Hour}[name]))
		c.Warn("This setting has no effect: the record of an instance never expires, and there are no role tags.")
		return nil
	}}

func unusedRoutes() []engine.Route { return slices.Concat(stsRoles.Routes(), tidySettings.Routes()) }
