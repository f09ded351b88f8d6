package environments

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/steps"
)

func (n Name) projectPath() string {
	return "sys/projects/" + n.Project + "/environments/" + n.Environment + "/delete"
}

// What Delete does, with and without a successor.
const (
	DeleteEffect = "deletes the environment's roles and the current versions of its secrets.\nIts applications keep running, but no longer start"
	RenameEffect = "moves the variables, members, heirs and references to the new name.\nHistory, kv settings and personal overrides stay at the old one.\n" +
		"Applications, syncs and your own policies stop working until they have the new name"
)

// Delete removes an environment with its roles, and deletes the current versions of its secrets. With a successor, it first creates
// that environment, which gets the variables and members. A failure undoes everything up to the copy. warn is called for each
// environment that some machines can no longer read.
func Delete(api steps.Client, name Name, successor string, warn func(string)) error {
	d, err := projects.Read(api, name.Project)
	switch {
	case err != nil:
		return err
	case !slices.Contains(d.Environments, name.Environment):
		return &projects.InvalidError{Why: "there is no environment " + name.String()}
	case slices.Contains(d.Environments, successor):
		return &projects.InvalidError{Why: "the environment " + successor + " already exists: choose another name"}
	}
	remove := func(t *steps.Tx) error {
		if err := eachMember(d, name, func(a projects.Assignment) error { return projects.Remove(t, a.Role, a.Member) }); err != nil {
			return err
		}
		return t.Write(name.projectPath(), map[string]any{}, nil)
	}
	if successor == "" {
		members := slices.DeleteFunc(slices.Clone(d.Members), func(a projects.Assignment) bool { return a.Role.Environment != name.Environment })
		if err := projects.CheckDeletion(api, name.Project, name.Environment); err != nil {
			return err
		}
		if err := steps.Run(api, remove); err != nil {
			return err
		}
		for _, a := range members {
			if a.Kind == projects.Machine {
				warn(fmt.Sprintf("The machine %s had a role in %s, and no longer gets its variables.", a.Label, name))
			}
		}
		return nil
	}
	var copied Result
	if err := steps.Run(api, func(t *steps.Tx) error { return replace(t, d, name, successor, &copied) }); err != nil {
		return err
	}
	for _, e := range copied.Effects {
		warnOfLockout(e, Name{name.Project, successor}, warn)
	}
	if err := steps.Run(api, remove); err != nil {
		return fmt.Errorf("%s is complete, but %s remains until you delete it: %w", successor, name, err)
	}
	return nil
}

// warnOfLockout leaves out the successor itself, which had no readers.
func warnOfLockout(e Effect, successor Name, warn func(string)) {
	switch name, _ := ParseSelection(e.Environment); {
	case name.For("") == successor:
	case e.LockedOut != nil:
		warn(fmt.Sprintf("These machines can no longer read %s, because their policies have the old name: %s. "+
			"Update each with 'conclave setup machine --edit NAME --environment %[1]s', or change its policies.", name, strings.Join(e.LockedOut, ", ")))
	case e.Hidden:
		warn("Machines may be locked out of " + cmp.Or(e.Environment, "another project") + ", which you may not read: ask one of its members.")
	}
}

func replace(t *steps.Tx, d projects.Details, name Name, successor string, copied *Result) error {
	if err := projects.AddEnvironment(t, name.Project, successor); err != nil {
		return err
	}
	path := Name{name.Project, successor}.projectPath()
	t.Undo(path, func(api steps.API) error { return api.Write(path, map[string]any{"keep_secrets": true}, nil) })
	err := eachMember(d, name, func(a projects.Assignment) error {
		a.Role.Environment = successor
		return projects.Assign(t, a.Role, a.Member)
	})
	if err != nil {
		return err
	}
	return t.Write(Path+name.Project, map[string]any{"copy": Copy{From: name.Environment, To: successor, Replace: true}}, copied)
}

func eachMember(d projects.Details, name Name, visit func(projects.Assignment) error) (err error) {
	for _, a := range d.Members {
		if err == nil && a.Role.Environment == name.Environment {
			err = visit(a)
		}
	}
	return err
}
