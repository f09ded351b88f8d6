package envcmd

import (
	"context"
	"io"
	"maps"
	"path"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/envclient"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

// How a variable compares in two environments.
const (
	same      = "same"
	differs   = "differs"
	onlyLeft  = "only left"
	onlyRight = "only right"
	unknown   = "unknown" // one of them cannot be resolved
)

type comparison struct {
	Name    string              `json:"name"`
	Service string              `json:"service,omitempty"`
	State   string              `json:"state"`
	Left    *environments.Value `json:"left,omitempty"`
	Right   *environments.Value `json:"right,omitempty"`
}

func diff(inv *cli.Invocation) *cobra.Command {
	var values bool
	cmd := &cobra.Command{
		Use:   "diff [ENVIRONMENT] ENVIRONMENT",
		Short: "Compare two environments",
		Long: "Show the variables that are missing or differ in two environments, or in the selected one and another. Resolved\n" +
			"values are compared, without personal overrides. Comparing environments of two projects counts as reading the values.",
		Example:           "  conclave env diff production\n  conclave env diff shop/staging shop/production --values",
		Args:              cli.AtLeastOne("ENVIRONMENT"),
		ValidArgsFunction: envclient.Complete(inv),
	}
	s := addSelector(cmd, inv)
	addValuesFlag(cmd, &values)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		var left environments.Name
		switch {
		case len(args) == 1:
			left, err = s.one()
		case len(args) > 2 || len(s.envs) > 0:
			err = exit.UsageError("Usage: "+cmd.UseLine(), "%s compares two environments", cmd.CommandPath())
		default:
			if err = filled("the name of the environment", args[0]); err == nil {
				left, err = s.named(args[0])
			}
		}
		if err != nil {
			return err
		}
		right, err := beside(left, args[len(args)-1])
		if err != nil {
			return err
		}
		if left == right {
			return exit.UsageError("Name another environment.", "this would compare %s with itself", left)
		}
		var all []comparison
		if err := withCluster(inv, func(ctx context.Context, c *client.Client) (err error) {
			all, err = compareNamed(ctx, inv, c, left, right, values)
			return err
		}); err != nil {
			return err
		}
		return renderComparison(inv, left, right, all, values)
	}
	return cmd
}

// compareNamed compares each service separately if the environments cannot be read without selecting one.
func compareNamed(ctx context.Context, inv *cli.Invocation, c *client.Client, left, right environments.Name, values bool) (all []comparison, _ error) {
	both, err := readBoth(ctx, c, left, right, values)
	if err != nil {
		return nil, err
	}
	perService := slices.ContainsFunc(slices.Concat(both[0].Variables, both[1].Variables), func(v environments.Variable) bool { return v.PerService })
	if !perService || left.Service() != "" || right.Service() != "" {
		warnOfProblems(inv, both[0])
		warnOfProblems(inv, both[1])
		return compare(both[0], both[1], values), nil
	}
	var services []string
	for _, name := range []environments.Name{left, right} {
		t, err := envclient.Table(ctx, c, name.Project, envclient.Query{Environments: []string{name.Environment}})
		if err != nil {
			return nil, err
		}
		services = append(services, t.Services...)
	}
	slices.Sort(services)
	for _, service := range slices.Compact(services) {
		rows, err := compareNamed(ctx, inv, c, left.For(service), right.For(service), values)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			row.Service = service
			all = append(all, row)
		}
	}
	return all, nil
}

// readBoth reads the values only if it must: within a project, the cluster says which are equal.
func readBoth(ctx context.Context, c *client.Client, left, right environments.Name, values bool) (both []environments.Environment, _ error) {
	if left.Project == right.Project {
		return envclient.Columns(ctx, c, left.Project, envclient.Query{Environments: []string{left.Environment, right.Environment}, Values: values})
	}
	for _, name := range []environments.Name{left, right} {
		e, err := envclient.Column(ctx, c, name, envclient.Query{Values: true})
		if err != nil {
			return nil, err
		}
		both = append(both, e)
	}
	return both, nil
}

// shared returns the variables that everyone gets, by name.
func shared(e environments.Environment) map[string]environments.Variable {
	all := map[string]environments.Variable{}
	for _, v := range e.Variables {
		if v.Secret != "" {
			all[v.Name] = v
		}
	}
	return all
}

func compare(left, right environments.Environment, values bool) []comparison {
	ls, rs := shared(left), shared(right)
	union := maps.Clone(ls)
	maps.Copy(union, rs)
	all := []comparison{}
	for _, name := range slices.Sorted(maps.Keys(union)) {
		l, inLeft := ls[name]
		r, inRight := rs[name]
		c, equal := comparison{Name: name, State: differs}, l.Group == r.Group
		if l.Value != nil && r.Value != nil {
			equal = *l.Value == *r.Value
		}
		switch {
		case !inRight && len(right.Problems) == 0:
			c.State = onlyLeft
		case !inLeft && len(left.Problems) == 0:
			c.State = onlyRight
		case !inLeft || !inRight || l.Problem != nil || r.Problem != nil:
			c.State = unknown
		case equal:
			c.State = same
		}
		if values {
			c.Left, c.Right = l.Value, r.Value
		}
		all = append(all, c)
	}
	return all
}

func renderComparison(inv *cli.Invocation, left, right environments.Name, all []comparison, values bool) error {
	return inv.Render(map[string]any{"left": left.String(), "right": right.String(), "variables": all}, func(w io.Writer) {
		different := slices.DeleteFunc(slices.Clone(all), func(c comparison) bool { return c.State == same })
		words := map[string]string{differs: differs, unknown: unknown, onlyLeft: "missing in " + right.String(), onlyRight: "missing in " + left.String()}
		columns := 2
		if values {
			columns = 4
		}
		if len(different) > 0 {
			show.Row(w, []any{"VARIABLE", "DIFFERENCE", left, right}[:columns]...)
		}
		for _, c := range different {
			show.Row(w, []any{path.Join(c.Service, c.Name), words[c.State], envclient.Cell(c.Left), envclient.Cell(c.Right)}[:columns]...)
		}
		show.Row(w, "Same in both: "+show.Count(len(all)-len(different), "variable")+".")
	})
}
