// Package migratecmd holds "conclave migrate".
package migratecmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/migrate"
)

const manual = `Copy a running Vault or OpenBao into this cluster: mounts, secrets of kv with their versions
and metadata, policies, roles of logins and databases, entities and groups. At the end it
compares both sides, and lists what could not come along and what to do about it.

It only reads from the source. After an interruption, run the same command again. That also
copies what the source has got since. If the cluster has something in another form, it stays as
it is and is reported, unless you use --overwrite.

A copy notes a keyed digest of each version in ~/.config/conclave/migrate, so that the next one
need not read it again. The key lies in the cubbyhole of the cluster's token, and ends with it.

The source is found as its own command line finds it: VAULT_ADDR, VAULT_TOKEN or ~/.vault-token,
VAULT_NAMESPACE, VAULT_CACERT, VAULT_CLIENT_CERT, VAULT_CLIENT_KEY and VAULT_TLS_SERVER_NAME.
With --from openbao, the same names with BAO_ go first. --timeout bounds each request to the cluster.

Exit codes: 0 all that can be copied is equal, 2 the source or the cluster cannot be reached,
3 a token lacks a right, 7 something could not be copied, 5 something differs.`

const maxParallel = 512

type request struct {
	source                     sourceFlags
	only                       []string
	dryRun, compare, overwrite bool
	noNotes                    bool
	parallel                   int
}

// Command is "conclave migrate".
func Command(inv *cli.Invocation) *cobra.Command {
	var r request
	cmd := &cobra.Command{
		Use:   "migrate --from vault",
		Short: "Copy secrets, policies and roles from Vault or OpenBao",
		Long:  manual,
		Example: `  conclave migrate --from vault --dry-run
  conclave migrate --from vault --source https://vault.example:8200 --source-token-file old-token
  conclave migrate --from openbao --only secret/shop --only sys/policies/acl/shop
  conclave migrate --from vault --compare --format json`,
		Args: cli.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.FilledAll(cmd, "only", r.only, "leave --only out"); err != nil {
				return err
			}
			return r.run(inv)
		},
	}
	r.source.add(cmd)
	f := cmd.Flags()
	f.StringArrayVar(&r.only, "only", nil, "copy only what is at or below `PATH`, such as secret/shop, auth/approle, sys/policies or identity; may be repeated")
	f.BoolVar(&r.dryRun, "dry-run", false, "write nothing, and tell what would be copied")
	f.BoolVar(&r.compare, "compare", false, "write nothing, and report all that the cluster lacks as a difference")
	f.BoolVar(&r.overwrite, "overwrite", false, "replace what the cluster has in another form; a secret loses all versions that it has here")
	f.BoolVar(&r.noNotes, "no-notes", false, "use and keep no file of digests: read each version from the source")
	f.IntVar(&r.parallel, "parallel", 256, "work on `N` items at once; the source gets at most 32 connections")
	return cmd
}

func (r *request) options(inv *cli.Invocation) (o migrate.Options, err error) {
	o = migrate.Options{Only: r.only, Overwrite: r.overwrite, Parallel: r.parallel, Progress: progress(inv)}
	switch {
	case r.compare && (r.dryRun || r.overwrite):
		return o, exit.UsageError("Leave out --compare, or the other flag.", "--compare goes with neither --dry-run nor --overwrite")
	case r.parallel < 1 || r.parallel > maxParallel:
		return o, exit.UsageError("Leave it out.", "--parallel %d is not between 1 and %d", r.parallel, maxParallel)
	case r.compare:
		o.Mode = migrate.Compare
	case r.dryRun:
		o.Mode = migrate.DryRun
	}
	if token := inv.TokenPath(); token != "" && !r.noNotes {
		o.Notes, o.Warn = filepath.Join(filepath.Dir(token), "migrate"), func(w string) { inv.Warn([]string{w}) }
	}
	builtin := catalogue.Builtin(catalogue.Limits{})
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
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // little stays in memory, so the collector would run all the time
	return inv.WithCluster(func(ctx context.Context, c *client.Client) (err error) {
		if o.Target, err = inv.Lasting(c); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, o.Target.Close()) }()
		report, err := migrate.Run(ctx, o)
		endProgress(inv)
		if err != nil {
			return explain(ctx, err)
		}
		if err := render(inv, o.Mode, report); err != nil {
			return err
		}
		return verdict(report)
	})
}

// explain gives an error that has ended the run its exit code and its hint.
func explain(ctx context.Context, err error) error {
	var source *migrate.SourceError
	switch {
	case ctx.Err() != nil:
		return exit.Fail(exit.Waiting, errors.New("the migration was interrupted"), "Run the same command again: it goes on where it has stopped.")
	case errors.Is(err, migrate.ErrSameCluster):
		return exit.Fail(exit.Usage, err, "Name the old server with --source, or in VAULT_ADDR.")
	case errors.As(err, &source) && source.Denied:
		return exit.Fail(exit.Denied, err, source.Next)
	case source != nil:
		return exit.Fail(exit.Server, err, source.Next)
	}
	return err
}

func verdict(report *migrate.Report) error {
	for _, v := range []struct {
		state migrate.State
		code  int
		what  string
	}{
		{migrate.Denied, exit.Denied, "a token lacks rights"},
		{migrate.Failed, exit.Waiting, "something cannot be copied"},
		{migrate.Differs, exit.Conflict, "the two sides differ"},
	} {
		if report.Has(v.state) {
			return exit.Fail(v.code, fmt.Errorf("the migration is not complete: %s", v.what), "The report says what to do about each item.")
		}
	}
	return nil
}
