package kvcmd

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/client"
)

// doing returns a command that runs a task, and prints its warnings to standard output.
func doing(task func(context.Context, *cli.Invocation, *client.Client) error) func(*cli.Invocation) *cobra.Command {
	return func(inv *cli.Invocation) *cobra.Command {
		inv.Err = inv.Out
		return &cobra.Command{RunE: func(*cobra.Command, []string) error {
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error { return task(ctx, inv, c) })
		}}
	}
}

func TestDroppedFieldsComeFromTheOutline(t *testing.T) {
	put := doing(func(ctx context.Context, inv *cli.Invocation, c *client.Client) error {
		warnOfDropped(ctx, inv, c, "app/db", client.Data{"user": client.Text("x")}, 3)
		return nil
	})
	for _, c := range []struct {
		capability, version string
		told                bool
		requests            int
	}{
		{"read", "2", true, 2},
		{"update", "2", false, 1}, // a denied request would be audited
		{"read", "4", false, 2},   // an earlier release describes the current version
	} {
		asked, out, err := clitest.Typed(t, map[string]string{
			"sys/capabilities-self":          `{"secret/data/app/db": ["` + c.capability + `"]}`,
			"secret/browse/app/db?version=2": `{"version": ` + c.version + `, "fields": [{"name": "host"}, {"name": "user"}]}`,
		}, put, "")
		if err != nil || len(asked) != c.requests || strings.Contains(out, "lacks: host.") != c.told {
			t.Errorf("%+v: %q, %v after %q", c, out, err, asked)
		}
	}
}

func TestAccessibleNamesHaveAllPages(t *testing.T) {
	var page client.Page
	_, _, err := clitest.Typed(t, map[string]string{
		"secret/browse/app?after=&limit=1000":  `{"entries": [{"name": "a"}], "after": "a"}`,
		"secret/browse/app?after=a&limit=1000": `{"entries": [{"name": "b/"}]}`,
	}, doing(func(ctx context.Context, inv *cli.Invocation, c *client.Client) (err error) {
		page, err = accessibleNames(ctx, inv, c, "app/", &client.Error{Reason: client.ReasonDenied})
		return err
	}), "")
	if err != nil || !slices.Equal(page.Names, []string{"a", "b/"}) {
		t.Errorf("%q, %v", page.Names, err)
	}
}
