package gcp

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// role is the record of a role.
type role struct {
	engine.TokenSettings
	Kind      string          `json:"type"`
	Accounts  engine.Strings  `json:"bound_service_accounts"`
	Projects  engine.Strings  `json:"bound_projects"`
	Zones     engine.Strings  `json:"bound_zones"`
	Regions   engine.Strings  `json:"bound_regions"`
	MaxLife   engine.Duration `json:"max_jwt_exp"`
	Instances engine.Bool     `json:"allow_gce_inference"`
}

// Values of type.
const (
	kindIAM = "iam"
	kindGCE = "gce"
)

var roles = platform.Roles[role]()

// writeRoleRequest has the fields that change a role; nil: not sent.
type writeRoleRequest struct {
	platform.RoleName
	auth.TokenFields
	Kind      *engine.Text     `json:"type" doc:"iam for service accounts, or gce for instances; it cannot be changed"`
	Accounts  *engine.Strings  `json:"bound_service_accounts" doc:"addresses of the accounts that may log in; *: all"`
	Projects  *engine.Strings  `json:"bound_projects" doc:"ids of the projects that the account (iam) or the instance (gce) may belong to"`
	Zones     *engine.Strings  `json:"bound_zones" doc:"gce: zones that the instance may be in"`
	Regions   *engine.Strings  `json:"bound_regions" doc:"gce: regions that the instance may be in"`
	MaxLife   *engine.Duration `json:"max_jwt_exp" doc:"iam: how far ahead a token that an account signs may expire; the default is 15 minutes"`
	Instances *engine.Bool     `json:"allow_gce_inference" doc:"iam: accept the tokens of instances that run as the account; the default is true"`
	Groups    engine.Bool      `json:"add_group_aliases" doc:"must be false, because the nodes do not look up folders and organizations"`
	_         struct{}         `refuse:"bound_labels" why:"the nodes do not ask Compute Engine; bind the service account of these instances"`
	_         struct{}         `refuse:"bound_instance_groups" why:"the nodes do not ask Compute Engine; bind the service account of these instances"`
	_         struct{}         `refuse:"bound_instance_group" why:"the nodes do not ask Compute Engine; bind the service account of these instances"`
	_         struct{}         `refuse:"bound_zone" why:"write bound_zones"`
	_         struct{}         `refuse:"bound_region" why:"write bound_regions"`
	_         struct{}         `refuse:"service_accounts" why:"write bound_service_accounts"`
	Project   engine.Text      `json:"project_id" doc:"older name of bound_projects, for one project"`
}

func showRole(_ *engine.Call, _ string, r *role) (*role, error) {
	r.TokenSettings = auth.Shown(r.TokenSettings)
	return r, nil
}

func updateRole(_ *engine.Call, q *writeRoleRequest, _ string, r *role) (*role, error) {
	var kind engine.Text
	engine.Set(&kind, q.Kind)
	if r == nil {
		if err := q.MayCreate(); err != nil {
			return nil, err
		}
		r = &role{Kind: string(kind), Instances: true}
	}
	switch {
	case kind != "" && string(kind) != r.Kind:
		return nil, platform.Invalid("the field \"type\" cannot be changed; write another role")
	case bool(q.Groups):
		return nil, platform.Invalid("set add_group_aliases=false: the nodes do not look up folders and organizations")
	case q.Project != "" && q.Projects != nil:
		return nil, platform.Invalid("project_id cannot be combined with bound_projects")
	case q.Project != "":
		r.Projects = engine.Strings{string(q.Project)}
	}
	engine.Set(&r.Accounts, q.Accounts)
	engine.Set(&r.Projects, q.Projects)
	engine.Set(&r.Zones, q.Zones)
	engine.Set(&r.Regions, q.Regions)
	engine.Set(&r.MaxLife, q.MaxLife)
	engine.Set(&r.Instances, q.Instances)
	r.MaxLife = cmp.Or(r.MaxLife, engine.Duration(15*time.Minute))
	if err := q.Apply(&r.TokenSettings); err != nil {
		return r, err
	}
	return r, r.check()
}

type editAccountsRequest struct {
	platform.RoleName
	Add    engine.Strings `json:"add" doc:"addresses to add to bound_service_accounts"`
	Remove engine.Strings `json:"remove" doc:"addresses to remove from it"`
}

func editAccounts(c *engine.Call, q *editAccountsRequest) (*struct{}, error) {
	name, r, err := roles.Need(c, q.Name, "the role does not exist")
	if err != nil {
		return nil, err
	}
	if len(q.Add)+len(q.Remove) == 0 {
		return nil, platform.Invalid("must provide at least one value to add or remove")
	}
	r.Accounts = sliceops.RemoveAll(sliceops.SortedSet(append(r.Accounts, q.Add...)), q.Remove)
	if len(r.Accounts) == 0 {
		return nil, platform.Invalid("without its last account the role would accept all accounts of its projects: delete the role instead")
	}
	if err := r.check(); err != nil {
		return nil, err
	}
	return nil, roles.Put(c, name, r)
}

func (r *role) anyAccount() bool {
	return len(r.Accounts) == 0 || slices.Equal(r.Accounts, engine.Strings{"*"})
}

func (r *role) check() error {
	switch {
	case r.Kind != kindIAM && r.Kind != kindGCE:
		return platform.Invalid("the field \"type\" must be iam or gce")
	case r.Kind == kindIAM && len(r.Zones)+len(r.Regions) > 0:
		return platform.Invalid("zones and regions can be checked only with type=gce")
	case r.anyAccount() && len(r.Projects) == 0:
		return platform.Invalid("a role must bind service accounts or projects; otherwise any Google customer could log in")
	case !r.anyAccount() && slices.ContainsFunc(r.Accounts, func(a string) bool { return !isAccount().MatchString(a) }):
		return platform.Invalid("bound_service_accounts must be a lone *, or addresses in lower case that end in .gserviceaccount.com")
	case time.Duration(r.MaxLife) > time.Hour:
		return platform.Invalid("max_jwt_exp is longer than an hour")
	}
	return platform.CheckBounds(r.Accounts, r.Projects, r.Zones, r.Regions)
}

// rejects returns why the role rejects a machine with this metadata, or "".
func (r *role) rejects(who map[string]string) string {
	zone := who[keyZone]
	switch onInstance := who[keyInstance] != ""; {
	case r.Kind == kindGCE && !onInstance:
		return "the token names no instance; the metadata service writes one with format=full"
	case r.Kind == kindIAM && onInstance && !bool(r.Instances):
		return "the token is of an instance, and allow_gce_inference is false"
	case !r.anyAccount() && !slices.Contains(r.Accounts, who[keyAccount]):
		return "the account is not in bound_service_accounts"
	case !platform.Within(r.Projects, who[keyProject]):
		return "the project is not in bound_projects"
	case !platform.Within(r.Zones, zone):
		return "the zone is not in bound_zones"
	case !platform.Within(r.Regions, zone[:max(0, strings.LastIndex(zone, "-"))]):
		return "the region is not in bound_regions"
	}
	return ""
}
