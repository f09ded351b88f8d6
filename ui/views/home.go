package views

import (
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/ui"
)

// home leads each user to where they work: the dashboard, their projects, or else the secrets.
var home = &ui.View{Home: secretsPage, Pages: []ui.Page{{Path: "/ui/{$}", Get: showHome}}}

func showHome(v *ui.Visit) error {
	if v.Offers(dashboardPath) {
		return v.Forward(dashboardPath)
	}
	switch own, err := ownProjects(v); {
	case err != nil:
		return err
	case len(own) == 1:
		return v.Forward(projectPage + own[0].Name)
	case len(own) > 1:
		return v.Forward(projectsPage)
	}
	return showMounts(v)
}

// ownProjects returns the projects that the user can see, or none if they may not ask.
func ownProjects(v *ui.Visit) ([]projects.Project, error) {
	all, err := projects.List(v.API())
	if ui.Denied(err) || ui.NotFound(err) {
		return nil, nil
	}
	return all, err
}

// projectAt returns the name of the project whose folder this is, or "".
func projectAt(all []projects.Project, folder secretRef) string {
	for _, p := range all {
		if p.Folder("") == folder.Full() {
			return p.Name
		}
	}
	return ""
}
