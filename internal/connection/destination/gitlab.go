package destination

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"unicode"

	gitlab "gitlab.com/gitlab-org/api/client-go/v3"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
)

// gitLab has the CI/CD variables of a project, for one environment scope.
type gitLab struct {
	*connection.Client
	syncapi.Place
	scope *gitlab.VariableFilter
	api   func() (*gitlab.Client, error)
}

// ownerPrefix precedes the Stamp.Owner in a variable's description.
const ownerPrefix = "Synced by Conclave: "

func openGitLab(p syncapi.Place, c *connection.Client) Driver {
	return gitLab{c, p, &gitlab.VariableFilter{EnvironmentScope: cmp.Or(p.Environment, "*")}, sync.OnceValues(c.GitLab)}
}

func (d gitLab) Get(ctx context.Context, name string) (Remote, error) {
	api, err := d.api()
	if err != nil {
		return Remote{}, err
	}
	v, _, err := api.ProjectVariables.GetVariable(d.Target, name, &gitlab.GetProjectVariableOptions{Filter: d.scope}, gitlab.WithContext(ctx))
	if notFound(err) { // so is a project that the token cannot see
		one := &gitlab.ListProjectVariablesOptions{ListOptions: gitlab.ListOptions{PerPage: 1}}
		_, _, err = api.ProjectVariables.ListVariables(d.Target, one, gitlab.WithContext(ctx))
		return Remote{}, d.Explain(ctx, "listing the variables of "+d.Target, err)
	} else if err != nil {
		return Remote{}, d.Explain(ctx, "reading the variable", err)
	}
	r := Remote{Exists: true, Revision: Digest(engine.Secret(v.Value))}
	if owner, ok := strings.CutPrefix(v.Description, ownerPrefix); ok {
		r.Owner = owner
	}
	if v.Hidden { // GitLab does not return its value
		r.Revision = hiddenRevision
	}
	return r, nil
}

const hiddenRevision = "hidden"

// Put masks the value in job logs if GitLab can.
func (d gitLab) Put(ctx context.Context, o Object, was Remote, s Stamp) (Remote, error) {
	api, err := d.api()
	if err != nil {
		return was, err
	}
	value, masked := string(o.Value), len(o.Value) >= 8 && !strings.ContainsFunc(string(o.Value), unicode.IsSpace)
	if was.Exists {
		_, _, err = api.ProjectVariables.UpdateVariable(d.Target, o.Name,
			&gitlab.UpdateProjectVariableOptions{Value: &value, Masked: &masked, Raw: new(true), Filter: d.scope}, gitlab.WithContext(ctx))
	} else {
		_, _, err = api.ProjectVariables.CreateVariable(d.Target, &gitlab.CreateProjectVariableOptions{Key: &o.Name, Value: &value, Masked: &masked, Raw: new(true),
			Protected: new(!d.Unprotected), EnvironmentScope: &d.scope.EnvironmentScope, Description: new(ownerPrefix + s.Owner)}, gitlab.WithContext(ctx))
	}
	now := written(o, s)
	if was.Revision == hiddenRevision {
		now.Revision = hiddenRevision
	}
	return now, d.Explain(ctx, "writing the variable", err)
}

func (d gitLab) Delete(ctx context.Context, name string, _ Remote, _ Stamp) error {
	api, err := d.api()
	if err != nil {
		return err
	}
	_, err = api.ProjectVariables.RemoveVariable(d.Target, name, &gitlab.RemoveProjectVariableOptions{Filter: d.scope}, gitlab.WithContext(ctx))
	if notFound(err) {
		return nil
	}
	return d.Explain(ctx, "deleting the variable", err)
}
