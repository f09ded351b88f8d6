package aws

import (
	"cmp"
	"regexp"
	"slices"
	"sync"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
)

// role is the record of a role.
type role struct {
	engine.TokenSettings
	ID         string         `json:"role_id"`
	Kind       string         `json:"auth_type"`
	Principals engine.Strings `json:"bound_iam_principal_arn"`
	Accounts   engine.Strings `json:"bound_account_id"`
	Images     engine.Strings `json:"bound_ami_id"`
	Regions    engine.Strings `json:"bound_region"`
	Instances  engine.Strings `json:"bound_ec2_instance_id"`
	Migration  engine.Bool    `json:"allow_instance_migration"`
	Once       engine.Bool    `json:"disallow_reauthentication"`
	Resolve    engine.Bool    `json:"resolve_aws_unique_ids"` // true only for ec2, where it has no effect; clients compare it with what they have sent
}

// Values of auth_type.
const (
	kindIAM = "iam"
	kindEC2 = "ec2"
)

var roles = platform.Roles[role]()

// writeRoleRequest has the fields that change a role; nil: not sent.
type writeRoleRequest struct {
	platform.RoleName
	auth.TokenFields
	ID         engine.Text     `json:"role_id" doc:"the alias of the role's machines, if config/identity selects role_id; generated for a new role"`
	Kind       *engine.Text    `json:"auth_type" doc:"iam (default) or ec2; it cannot be changed"`
	Principals *engine.Strings `json:"bound_iam_principal_arn" doc:"iam: users and roles that may log in, roles without their path; a * at the end stands for anything"`
	Accounts   *engine.Strings `json:"bound_account_id" doc:"accounts that the principal or instance may belong to"`
	Images     *engine.Strings `json:"bound_ami_id" doc:"ec2: images that the instance may run"`
	Regions    *engine.Strings `json:"bound_region" doc:"ec2: regions that the instance may be in"`
	Instances  *engine.Strings `json:"bound_ec2_instance_id" doc:"ec2: instances that may log in"`
	Migration  *engine.Bool    `json:"allow_instance_migration" doc:"ec2: an instance that was stopped and started may set a new nonce"`
	Once       *engine.Bool    `json:"disallow_reauthentication" doc:"ec2: an instance may log in only once"`
	Resolve    *engine.Bool    `json:"resolve_aws_unique_ids" doc:"iam: must be false, because the nodes do not call IAM"`
	_          struct{}        `refuse:"bound_vpc_id" why:"the nodes do not ask EC2; bind the instance's IAM role with auth_type=iam"`
	_          struct{}        `refuse:"bound_subnet_id" why:"the nodes do not ask EC2; bind the instance's IAM role with auth_type=iam"`
	_          struct{}        `refuse:"bound_iam_role_arn" why:"the nodes do not ask EC2; use bound_iam_principal_arn with auth_type=iam"`
	_          struct{}        `refuse:"bound_iam_instance_profile_arn" why:"the nodes do not ask EC2; use bound_iam_principal_arn with auth_type=iam"`
	_          struct{}        `refuse:"role_tag" why:"the nodes do not ask EC2; write a role for each kind of instance"`
	_          struct{}        `refuse:"inferred_entity_type" why:"the nodes do not ask EC2; bind the principal alone"`
	_          struct{}        `refuse:"inferred_aws_region" why:"the nodes do not ask EC2; bind the principal alone"`
	_          struct{}        `accept:"role"` // hvac repeats the name
}

func showRole(_ *engine.Call, _ string, r *role) (*role, error) {
	r.TokenSettings = auth.Shown(r.TokenSettings)
	return r, nil
}

func updateRole(c *engine.Call, q *writeRoleRequest, _ string, r *role) (*role, error) {
	var kind engine.Text
	engine.Set(&kind, q.Kind)
	if r == nil {
		if err := q.MayCreate(); err != nil {
			return nil, err
		}
		r = &role{Kind: cmp.Or(string(kind), kindIAM), Resolve: kind == kindEC2} // Vault's default, which Terraform expects
	}
	if kind != "" && string(kind) != r.Kind {
		return nil, platform.Invalid("the field \"auth_type\" cannot be changed; write another role")
	}
	if r.ID = cmp.Or(string(q.ID), r.ID); r.ID == "" {
		var err error
		if r.ID, err = auth.NewUUID(c.Rand); err != nil {
			return nil, err
		}
	}
	engine.Set(&r.Principals, q.Principals)
	engine.Set(&r.Accounts, q.Accounts)
	engine.Set(&r.Images, q.Images)
	engine.Set(&r.Regions, q.Regions)
	engine.Set(&r.Instances, q.Instances)
	engine.Set(&r.Migration, q.Migration)
	engine.Set(&r.Once, q.Once)
	engine.Set(&r.Resolve, q.Resolve)
	if err := q.Apply(&r.TokenSettings); err != nil {
		return nil, err
	}
	if err := r.check(); err != nil {
		return nil, err
	}
	f, err := platform.Config[config](c, "")
	if err == nil && r.Kind == kindIAM && f.ServerID == "" {
		c.Warn("config/client has no iam_server_id_header_value, so each service to which a principal shows a signed request can log in as that principal")
	}
	return r, err
}

// isPrincipal requires an explicit account, and no path in a role's ARN, because STS does not return the path.
var isPrincipal = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^arn:aws[a-z-]*:iam::[0-9]{12}:(\*|root|user/[^*]+|user/[^*]*\*|role/[^*/]+|role/[^*/]*\*)$`)
})

func (r *role) check() error {
	switch iam := r.Kind == kindIAM; {
	case !iam && r.Kind != kindEC2:
		return platform.Invalid("the field \"auth_type\" must be iam or ec2")
	case len(r.ID) > 128:
		return platform.Invalid("the field \"role_id\" has more than 128 bytes")
	case iam && bool(r.Resolve):
		return platform.Invalid("set resolve_aws_unique_ids=false: the nodes do not call IAM, so a principal that is recreated under the same name can log in")
	case iam && (len(r.Images)+len(r.Regions)+len(r.Instances) > 0 || bool(r.Migration || r.Once)):
		return platform.Invalid("images, regions, instances and their nonces can be checked only with auth_type=ec2")
	case !iam && len(r.Principals) > 0:
		return platform.Invalid("bound_iam_principal_arn can be checked only with auth_type=iam")
	case len(r.Principals)+len(r.Accounts)+len(r.Instances) == 0:
		return platform.Invalid("a role must bind principals, accounts or instances; otherwise any AWS customer could log in")
	case bool(r.Migration && r.Once):
		return platform.Invalid("allow_instance_migration cannot be combined with disallow_reauthentication")
	case slices.ContainsFunc(r.Principals, func(arn string) bool { return !isPrincipal().MatchString(arn) }):
		return platform.Invalid("each bound_iam_principal_arn must be like arn:aws:iam::123456789012:role/NAME or …:user/NAME, " +
			"with a * only at its end; leave out the path of a role, because STS does not return it")
	}
	return platform.CheckBounds(r.Principals, r.Accounts, r.Images, r.Regions, r.Instances)
}

// rejects returns why the role rejects a machine with this metadata, or "".
func (r *role) rejects(who map[string]string) string {
	switch {
	case who[keyKind] != r.Kind:
		return "the role has another auth_type"
	case len(r.Principals) > 0 && !platform.Matches(r.Principals, who[keyPrincipal]):
		return "the principal is not in bound_iam_principal_arn"
	case !platform.Within(r.Accounts, who[keyAccount]):
		return "the account is not in bound_account_id"
	case !platform.Within(r.Images, who[keyImage]):
		return "the image is not in bound_ami_id"
	case !platform.Within(r.Regions, who[keyRegion]):
		return "the region is not in bound_region"
	case !platform.Within(r.Instances, who[keyInstance]):
		return "the instance is not in bound_ec2_instance_id"
	}
	return ""
}
