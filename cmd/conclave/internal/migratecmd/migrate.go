// Package migratecmd holds "conclave setup migrate".
package migratecmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/devcluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/migrate"
)

const manual = `Copy a running Vault or OpenBao into this cluster: mounts, kv secrets with their versions and
metadata, policies, auth and database roles, entities and groups. The command then compares both
sides, and lists what could not be migrated and what to do about it.

It also compares what each role, user and entity may do. A role whose logins would get more here
than at the source is not copied, and leads the report.

--dry-run rehearses the copy on a temporary node, under the cluster's security profile and compliance
rules, and says what it could not examine.

It only reads from the source. After an interruption, run the same command again; that also copies
later changes to the source. An item that already exists here with different contents is reported
and left unchanged, unless you use --overwrite.

Each run records a keyed digest of each version in ~/.config/conclave/migrate, so that the next run
need not read it again. The key is stored in the cubbyhole of your token, and expires with it.

The source is configured as for its own CLI: VAULT_ADDR, VAULT_TOKEN or ~/.vault-token,
VAULT_NAMESPACE, VAULT_CACERT, VAULT_CLIENT_CERT, VAULT_CLIENT_KEY and VAULT_TLS_SERVER_NAME.
With --from openbao, the BAO_ variables take precedence. --timeout limits each request to the cluster.

Exit codes: 0 everything that can be copied is equal, 2 the source or the cluster is unreachable,
3 a token lacks a permission, 7 something could not be copied, 5 something differs or allows more,
11 a dry run has found nothing wrong, but could not examine everything.`

const maxParallel = 512

type request struct {
	source                     sourceFlags
	only, accept               []string
	prune, yes                 bool
	dryRun, compare, overwrite bool
	noNotes                    bool
	parallel                   int
}

// Command is "conclave setup migrate".
func Command(inv *cli.Invocation) *cobra.Command {
	var r request
	cmd := &cobra.Command{
		Use:   "migrate --from vault",
		Short: "Copy secrets, policies and roles from Vault or OpenBao",
		Long:  manual,
		Example: `  conclave setup migrate --from vault --dry-run
  conclave setup migrate --from vault --source https://vault.example:8200 --source-token-file old-token
  conclave setup migrate --from openbao --only secret/shop --only sys/policies/acl/shop
  conclave setup migrate --from vault --compare --format json`,
		Args: cli.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.FilledAll(cmd, "only", r.only, "omit --only"); err != nil {
				return err
			}
			if err := cli.FilledAll(cmd, "accept", r.accept, "omit --accept"); err != nil {
				return err
			}
			return r.run(inv)
		},
	}
	cmd.AddCommand(cutoverCommand(inv))
	r.source.add(cmd)
	f := cmd.Flags()
	f.StringArrayVar(&r.only, "only", nil, "copy only what is at or below `PATH`, such as secret/shop, auth/approle, sys/policies or identity; may be repeated")
	f.BoolVar(&r.dryRun, "dry-run", false, "write nothing, and report what would be copied")
	f.BoolVar(&r.compare, "compare", false, "write nothing, and report everything missing from the cluster as a difference")
	f.BoolVar(&r.overwrite, "overwrite", false, "replace items that differ; a replaced secret loses all its versions in this cluster")
	f.BoolVar(&r.prune, "prune", false, "delete the roles, users, aliases and groups that only the cluster has, after confirmation")
	f.BoolVar(&r.yes, "yes", false, "with --prune, do not ask for confirmation")
	f.StringArrayVar(&r.accept, "accept", nil, "accept wider access and extra items at or below `PATH`; may be repeated")
	f.BoolVar(&r.noNotes, "no-notes", false, "do not use the digest file: read every version from the source")
	f.IntVar(&r.parallel, "parallel", 256, "process `N` items concurrently, with at most 32 connections to the source")
	return cmd
}

func (r *request) options(inv *cli.Invocation) (o migrate.Options, err error) {
	o = migrate.Options{Only: r.only, Accept: r.accept, Overwrite: r.overwrite, Parallel: r.parallel, Progress: progress(inv)}
	switch {
	case r.compare && (r.dryRun || r.overwrite):
		return o, exit.UsageError("Omit --compare, or the other flag.", "--compare cannot be combined with --dry-run or --overwrite")
	case r.prune && (r.compare || r.dryRun):
		return o, exit.UsageError("Omit --prune: the report lists what it would delete.", "--prune cannot be combined with --compare or --dry-run")
	case r.parallel < 1 || r.parallel > maxParallel:
		return o, exit.UsageError("Omit it to use the default.", "--parallel %d is not between 1 and %d", r.parallel, maxParallel)
	case r.compare:
		o.Mode = migrate.Compare
	case r.dryRun:
		o.Mode = migrate.DryRun
	}
	if token := inv.TokenPath(); token != "" && !r.noNotes {
		o.Notes, o.Warn = filepath.Join(filepath.Dir(token), "migrate"), func(w string) { inv.Warn([]string{w}) }
	}
	builtin := catalogue.Builtin(catalogue.Limits{})
	if o.DefaultPolicy, err = core.DefaultPolicy(builtin); err != nil {
		return o, err
	}
	o.Scratch = func(ctx context.Context, use func(*client.Client) error) error {
		return devcluster.Scratch(ctx, inv, use)
	}
	o.Backends = builtin.Engines
	for name, backend := range builtin.Auth {
		o.Backends["auth/"+name] = backend
	}
	o.Source, err = r.source.open(inv)
	return o, err
}

func (r *request) run(inv *cli.Invocation) error {
	o, err := r.options(inv)
	if err != nil {
		return err
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the live heap is small, so the garbage collector would otherwise run constantly
	if r.prune {                                      // before anything is written, so that declining changes nothing
		if o.Prune, err = withTarget(inv, o, migrate.Extras); err == nil && len(o.Prune) > 0 {
			err = inv.Confirm(r.yes, "deletes "+strings.Join(o.Prune, ", ")+" in the cluster")
		}
		if err != nil {
			return err
		}
	}
	report, err := withTarget(inv, o, migrate.Run)
	if err != nil {
		return err
	}
	examined := assessment.Of() // a real run has tried everything
	if o.Mode == migrate.DryRun {
		if err := examined.UnmarshalJSON(report.Assessment); err != nil {
			return fmt.Errorf("reading the assessment of the dry run: %w", err)
		}
	}
	if err := render(inv, o.Mode, report, examined); err != nil {
		return err
	}
	return verdict(report, examined)
}

// withTarget calls a function of package migrate with a client of the cluster.
func withTarget[T any](inv *cli.Invocation, o migrate.Options, run func(context.Context, migrate.Options) (T, error)) (result T, err error) {
	err = inv.WithCluster(func(ctx context.Context, c *client.Client) (err error) {
		if o.Target, err = inv.Lasting(c); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, o.Target.Close()) }()
		result, err = run(ctx, o)
		endProgress(inv)
		if err != nil {
			return explain(ctx, err)
		}
		return nil
	})
	return result, err
}

// explain adds an exit code and a hint to the error that aborted the run.
func explain(ctx context.Context, err error) error {
	var source *migrate.SourceError
	switch {
	case ctx.Err() != nil:
		return exit.Fail(exit.Waiting, errors.New("the migration was interrupted"), "Run the same command again to resume.")
	case errors.Is(err, migrate.ErrSameCluster):
		return exit.Fail(exit.Usage, err, "Set the source server with --source or VAULT_ADDR.")
	case errors.Is(err, migrate.ErrOldCluster):
		return exit.Fail(exit.Server, err, "Upgrade all nodes first: earlier releases cannot keep the source's restrictions.")
	case errors.As(err, &source) && source.Denied:
		return exit.Fail(exit.Denied, err, source.Next)
	case source != nil:
		return exit.Fail(exit.Server, err, source.Next)
	}
	return err
}

func verdict(report *migrate.Report, examined assessment.Result) error {
	for _, v := range []struct {
		state migrate.State
		code  int
		what  string
	}{
		{migrate.Denied, exit.Denied, "a token lacks permissions"},
		{migrate.Failed, exit.Waiting, "something cannot be copied"},
		{migrate.Wider, exit.Conflict, "the cluster would allow more than the source"},
		{migrate.Extra, exit.Conflict, "the cluster has roles, users or groups that the source lacks"},
		{migrate.Differs, exit.Conflict, "the two sides differ"},
	} {
		if report.Has(v.state) {
			return exit.Fail(v.code, fmt.Errorf("the migration is not complete: %s", v.what), "The report says what to do about each item.")
		}
	}
	if examined.Verdict() != assessment.Passed {
		return exit.Fail(exit.NotExamined, errors.New("the dry run has found nothing wrong, but could not examine everything"),
			"The report says what was not examined, and why.")
	}
	return nil
}
