package projects

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/access/steps"
)

var errMissing, errDenied = errors.New("not found"), errors.New("permission denied")

// A cluster is a steps.API with the routes that this package uses.
type cluster struct {
	projects map[string]Project
	members  map[string]bool     // "ROLE users NAME" or "ROLE groups NAME"
	machines map[string][]string // token_policies by path
	requests []string
	failAt   int // the request with this number is denied; 0: none
}

const web, job = "auth/approle/role/web", "auth/userpass/users/job"

var (
	viewer   = Role{Project: "shop", Level: Viewer}
	everyone = []Member{{User, "ann"}, {User, "bob"}, {Group, "ops"}, {Machine, web}, {Account, job}}
)

// newCluster has the project shop, in which ann is a viewer.
func newCluster() *cluster {
	return &cluster{projects: map[string]Project{"shop": {Name: "shop", Environments: []string{"qa"}}}, members: map[string]bool{"shop/viewer users ann": true},
		machines: map[string][]string{web: {"other"}, job: {}, "secret/web": {}}}
}

func (c *cluster) String() string {
	return fmt.Sprint(c.projects, slices.Sorted(maps.Keys(c.members)), c.machines[web], c.machines[job])
}

func (c *cluster) receive(request string) error {
	if c.requests = append(c.requests, request); len(c.requests) == c.failAt {
		return errDenied
	}
	return nil
}

func convert(from, to any) error {
	text, err := json.Marshal(from)
	if err != nil || to == nil {
		return err
	}
	return json.Unmarshal(text, to)
}

func (c *cluster) Read(path string, out any) error {
	if err := c.receive("read " + path); err != nil {
		return err
	}
	if path == projectsPath {
		return convert(map[string]any{"projects": slices.Collect(maps.Values(c.projects))}, out)
	}
	if policies, ok := c.machines[path]; ok {
		return convert(map[string]any{"token_policies": policies}, out)
	}
	p, ok := c.projects[strings.TrimPrefix(path, projectsPath+"/")]
	if !ok {
		return errMissing
	}
	d := Details{Project: p}
	for _, role := range p.Roles() {
		for _, m := range everyone {
			if c.members[fmt.Sprint(role, " ", m.Kind, "s ", m.Name)] || slices.Contains(c.machines[m.Name], role.Policy()) {
				d.Members = append(d.Members, Assignment{Member: m, Role: role})
			}
		}
	}
	return convert(d, out)
}

func (c *cluster) Write(path string, body map[string]any, out any) error {
	var q struct {
		Project
		Users, Groups []string
		Remove        bool
		Policies      []string `json:"token_policies"`
		Before        []string `json:"token_policies_before"`
	}
	if err := errors.Join(c.receive("write "+path), convert(body, &q)); err != nil {
		return err
	}
	if name, ok := strings.CutPrefix(path, projectsPath+"/"); ok {
		c.projects[name] = Project{name, c.projects[name].Mount + q.Mount, append(c.projects[name].Environments, q.Environments...)}
		return nil
	}
	role, ok := strings.CutPrefix(path, rolesPath)
	if !ok {
		if q.Before == nil || q.Policies == nil || !slices.Equal(q.Before, c.machines[path]) {
			return errors.New("check-and-set has failed")
		}
		c.machines[path] = q.Policies
		return nil
	}
	if len(q.Users)+len(q.Groups) > MaxPerRequest {
		return errors.New("too many members")
	}
	changed := map[string][]string{}
	for kind, names := range map[string][]string{"users": q.Users, "groups": q.Groups} {
		for _, name := range names {
			if key := role + " " + kind + " " + name; c.members[key] == q.Remove {
				changed[kind], c.members[key] = append(changed[kind], name), true
				if q.Remove {
					delete(c.members, key)
				}
			}
		}
	}
	return convert(changed, out)
}

func (c *cluster) Delete(path string) error {
	if err := c.receive("delete " + path); err != nil {
		return err
	}
	if strings.Contains(c.String(), "shop/viewer") {
		return errors.New("the project still has members")
	}
	delete(c.projects, strings.TrimPrefix(path, projectsPath+"/"))
	return nil
}

func (*cluster) List(string) ([]string, error) { return nil, errors.ErrUnsupported }
func (*cluster) Missing(err error) bool        { return errors.Is(err, errMissing) }
func (*cluster) Uncertain(error) bool          { return false }
func (c *cluster) Detached() steps.API         { return c }
func (*cluster) Refusal(error) steps.Refusal   { return steps.Other }

// Using is for the dry run of a deletion, which this cluster lacks, like an earlier release.
func (*cluster) Using(steps.Options) steps.Client { return newCluster() }

func TestAChangeHappensCompletelyOrNotAtAll(t *testing.T) {
	const shop, ann = "map[shop:{shop  [qa]}] ", "[shop/viewer users ann] "
	for name, c := range map[string]struct {
		assigned bool // everyone is a viewer before
		change   func(steps.API) error
		want     string
	}{
		"create": {false, func(api steps.API) error { return Create(api, Project{"bank", "kv/", []string{"dev"}}) },
			"map[bank:{bank kv/ [dev]} shop:{shop  [qa]}] " + ann + "[other] []"},
		"add an environment": {false, func(api steps.API) error { return AddEnvironment(api, "shop", "prod") }, "map[shop:{shop  [qa prod]}] " + ann + "[other] []"},
		"assign": {false, func(api steps.API) error { return Assign(api, viewer, everyone...) },
			shop + "[shop/viewer groups ops shop/viewer users ann shop/viewer users bob] [other roles/shop/viewer] [roles/shop/viewer]"},
		"assign to a member": {false, func(api steps.API) error { return Assign(api, viewer, everyone[0], everyone[3], everyone[3]) },
			shop + ann + "[other roles/shop/viewer] []"},
		"assign to a machine": {false, func(api steps.API) error { return Assign(api, viewer, everyone[4]) }, shop + ann + "[other] [roles/shop/viewer]"},
		"remove":              {true, func(api steps.API) error { return Remove(api, viewer, everyone[1:]...) }, shop + ann + "[other] []"},
		"remove a non-member": {false, func(api steps.API) error { return Remove(api, viewer, everyone[3], everyone[4]) }, shop + ann + "[other] []"},
		"delete":              {true, func(api steps.API) error { return Delete(api.(*cluster), "shop") }, "map[] [] [other] []"},
	} {
		for failAt := 1; ; failAt++ {
			api := newCluster()
			if c.assigned {
				wantInvalid(t, Assign(api, viewer, everyone...), "")
			}
			before := api.String()
			api.requests, api.failAt = nil, failAt
			err := c.change(api)
			if len(api.requests) < failAt {
				if err != nil || api.String() != c.want {
					t.Errorf("%s: got %s, %v; want %s", name, api, err, c.want)
				}
				break
			}
			if !errors.Is(err, errDenied) || api.String() != before {
				t.Errorf("%s, with a denied %s: got %s, %v; want %s", name, api.requests[failAt-1], api, err, before)
			}
		}
	}
}

func TestInvalidInputChangesNothing(t *testing.T) {
	api := newCluster()
	_, errRead := Read(api, "../mounts")
	wantInvalid(t, errRead, "name of a project")
	wantInvalid(t, Create(api, Project{Name: "bank", Mount: "*/"}), "would be a pattern")
	wantInvalid(t, Create(api, Project{Name: "shop"}), "already exists")
	wantInvalid(t, AddEnvironment(api, "shop", "viewer"), "name of an environment")
	wantInvalid(t, Assign(api, Role{Level: Viewer}, everyone...), "a role is admin")
	wantInvalid(t, Assign(api, viewer, Member{"robot", "r"}), "a member is")
	wantInvalid(t, Assign(api, viewer, everyone[1], Member{Machine, "auth/approle/role/missing"}), "there is no machine")
	wantInvalid(t, Assign(api, viewer, Member{Machine, "secret/web"}), "there is no machine")
	if err := AddEnvironment(api, "bank", "qa"); !api.Missing(err) {
		t.Errorf("got %v, want a missing project", err)
	}
	if api.String() != newCluster().String() || slices.Contains(api.requests, "read secret/web") {
		t.Errorf("got %s, after %v", api, api.requests)
	}
}

func TestARoleIsWrittenOnlyAsOftenAsNecessary(t *testing.T) {
	var many []Member
	for i := range 2*MaxPerRequest + 1 {
		many = append(many, Member{User, fmt.Sprint(i)})
	}
	for name, c := range map[string]struct {
		change func(steps.API) error
		want   int
	}{
		"assign to many":        {func(api steps.API) error { return Assign(api, viewer, many...) }, 3},
		"assign to a machine":   {func(api steps.API) error { return Assign(api, viewer, everyone[3]) }, 1}, // it checks that the role exists
		"remove from a machine": {func(api steps.API) error { return Remove(api, viewer, everyone[3]) }, 0},
		"delete the project":    {func(api steps.API) error { return Delete(api.(*cluster), "shop") }, 1},
		"undo no change": {func(api steps.API) error {
			return steps.Try(api, func(t *steps.Tx) error { return Assign(t, viewer, everyone[0]) })
		}, 1},
	} {
		api := newCluster()
		if err := c.change(api); err != nil || strings.Count(fmt.Sprint(api.requests), "write "+rolesPath) != c.want {
			t.Errorf("%s: got %v, %v; want %d writes to the role", name, api.requests, err, c.want)
		}
	}
}

func TestListsAreSorted(t *testing.T) {
	if all, err := List(newCluster()); err != nil || len(all) != 1 || all[0].Folder("qa") != "shop/qa/" {
		t.Errorf("got %v, %v", all, err)
	}
	want := []Assignment{{Member{Kind: User}, "z", Role{"bank", "", Viewer}}, {Member{Kind: Group}, "z", viewer}, {Member{Kind: User}, "a", viewer},
		{Member{Kind: User}, "b", Role{"shop", "", Developer}}, {Member{Kind: User}, "b", viewer}}
	got := slices.Clone(want)
	slices.Reverse(got)
	SortAssignments(got)
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
