package identity

import (
	"regexp"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
)

// importedID lets a migration keep an id, to which policy templates, secrets' paths and Terraform's state refer.
type importedID struct {
	ImportID engine.Text `json:"import_id" doc:"for migrations, with a root token: the id that a new item had in Vault"`
}

var uuidPattern = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// newID returns the id of a new item. Only root may choose it, because groups, rules and secrets may still refer to the id of a
// deleted item.
func (q importedID) newID(c *core.Call) (string, error) {
	id := string(q.ImportID)
	switch _, root := c.CallerPolicies(); {
	case id == "":
		return auth.NewUUID(c.Rand)
	case !root:
		return "", fault.Denied("import_id requires a root token")
	case !uuidPattern.MatchString(id):
		return "", engine.Invalid("import_id must be a UUID in lower case")
	}
	used, err := inUse(c, id)
	if err == nil && used {
		err = engine.Invalid("another entity, group, alias or MFA method has this import_id")
	}
	return id, err
}

// inUse ignores implicit entities, whose ids are derived with the cluster's key.
func inUse(c *core.Call, id string) (bool, error) {
	if e, err := c.People.Entity(id); err != nil || e != nil {
		return true, err
	}
	if e, err := c.People.ByAliasID(id); err != nil || e != nil {
		return true, err
	}
	if groups, err := c.People.Groups(); err != nil || groups.ByID(id) != nil || groups.ByAliasID(id) != nil {
		return true, err
	}
	rules, err := c.Factors.Rules()
	return err == nil && rules.Method(id) != nil, err
}
