// Package scancmd holds "conclave scan". The readers and the detector are in package scan.
package scancmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/cli/suggest"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/livescan"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/runtime/interrupt"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/git"
	"github.com/conclave-secrets/conclave/scan/known"
	"github.com/conclave-secrets/conclave/scan/rules"
	"github.com/conclave-secrets/conclave/scan/sshkeys"
)

// A scanRequest holds the flags of "conclave scan" and its subcommands.
type scanRequest struct {
	rules    string
	exposure string
	known    scanKnown
	store    bool
	report   bool
	part     bool // only a part of the source is scanned
	adopt    scanAdopt
	output   scanOutput
	exitCode int

	authorizedKeys []string
	live           *livescan.Source // the account that is scanned, if any
}

const scanManual = `Scan code, images and hosts for leaked secrets, and rate the risk of each.

PATH is a repository, a folder or a file; the default is the current folder. URL is a
repository to clone first. In a repository it scans the working tree, staged changes, and the whole
history with commit messages, including stashes and unreachable commits. For a folder that has the
name of a subcommand, write ./NAME.

It works without a cluster, and sends no data anywhere. A secret is never shown: a finding
has its first characters and a fingerprint, which is the same wherever the value occurs.

Findings that you have handled can be suppressed:
  a comment     conclave:allow (or gitleaks:allow) on the secret's line
  a baseline    'conclave scan --update-baseline' records all current findings in
                ` + known.FileName + `, which later scans of this folder read
  other tools   .gitleaksignore, .betterleaksignore, and with --baseline their reports in JSON

The exit code is 8 if secrets were found; --exit-code changes that.`

// Command is "conclave scan".
func Command(inv *cli.Invocation) *cobra.Command {
	r := &scanRequest{}
	var c scanChanges
	cmd := &cobra.Command{
		Use:   "scan [PATH|URL]",
		Short: "Scan code, images and hosts for leaked secrets",
		Long:  scanManual,
		Example: `  conclave scan
  conclave scan ~/src/shop --format html --output secrets.html
  conclave scan --since origin/main`,
		Args: oneSource,
		RunE: func(cmd *cobra.Command, args []string) error {
			path := "."
			if len(args) > 0 {
				path = args[0]
			}
			err := scanPath(inv, r, &c, path)
			if errors.Is(err, fs.ErrNotExist) {
				if near := suggest.NearestCommands(cmd, path); len(near) > 0 {
					return exit.Fail(exit.Usage, err, "Did you mean "+strings.Join(near, " or ")+"?")
				}
			}
			return err
		},
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveDefault
		},
	}
	r.addFlags(cmd)
	c.addFlags(cmd)
	r.adopt.addFlags(cmd, inv)
	cmd.AddCommand(sourceCommands(inv, r)...)
	cmd.AddCommand(
		installHookCommand(inv),
	)
	return cmd
}

// addFlags adds the flags that all scans have. They apply to subcommands, too.
func (r *scanRequest) addFlags(cmd *cobra.Command) {
	f := cmd.PersistentFlags()
	f.StringVar(&r.rules, "rules", "", "`FILE` with rules in the gitleaks or Betterleaks format, which replace or extend the built-in ones")
	f.StringVar(&r.exposure, "exposure", "",
		"`WHO` can see the scanned source, for the risk rating: public, shared, private or machine (default: depends on the source)")
	f.IntVar(&r.exitCode, "exit-code", exit.Found, "exit `CODE` if secrets were found")
	r.known.addFlags(cmd)
	f.BoolVar(&r.store, "store", false, "check which of the values are stored in the cluster, without revealing the others to it")
	f.BoolVar(&r.report, "report", false, "send the findings, without the values, to the cluster's inventory: see 'conclave report findings'")
	f.StringArrayVar(&r.authorizedKeys, "authorized-keys", nil,
		"show which accounts each private key opens, by the authorized_keys files at `PATH`; / means this host; repeatable")
	r.output.addFlags(cmd)
	var exposures []string
	for _, e := range scan.Exposures {
		exposures = append(exposures, string(e))
	}
	cli.Complete(cmd, "exposure", exposures...)
}

// scanPath scans a repository, a folder or a file, or what is new in a repository.
func scanPath(inv *cli.Invocation, r *scanRequest, c *scanChanges, path string) (err error) {
	if err := errors.Join(c.check(), r.adopt.check()); err != nil {
		return err
	}
	if isURL(path) {
		ctx, stop := interrupt.Context()
		defer stop()
		copied, remove, err := clone(ctx, inv, path)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, remove()) }()
		path = copied
	}
	r.known.root = path
	if top, _ := workingTree(path); c.asked() && top != "" { // a scan of changes covers the whole repository
		r.known.root = top
	}
	r.adopt.root, r.part = path, c.asked()
	err = scanSource(inv, r, func(ctx context.Context, set *rules.Set) (scan.Source, error) {
		return openSource(ctx, inv, c, path, r.known.passes(set), set)
	}, scan.Private)
	if c.Staged && exit.Code(err) == r.exitCode && r.exitCode != exit.OK {
		show.Tell(inv.Err, "", "Remove the value from the file before you commit. If it is not a secret, add a comment with conclave:allow on its line.")
	}
	return err
}

// scanSource scans the source that open returns. seen is the default exposure of such a source.
func scanSource(inv *cli.Invocation, r *scanRequest, open func(context.Context, *rules.Set) (scan.Source, error), seen scan.Exposure) error {
	if err := r.output.check(); err != nil {
		return err
	}
	seen = cmp.Or(scan.Exposure(r.exposure), seen)
	if !slices.Contains(scan.Exposures, seen) {
		return exit.UsageError("Use public, shared, private or machine.", "unknown --exposure %q", r.exposure)
	}
	set, err := r.loadRules()
	if err != nil {
		return err
	}
	inv.Warn(set.Warnings())
	if err := loadKnown(inv, &r.known); err != nil {
		return err
	}
	key, err := scanKey(inv)
	if err != nil {
		return err
	}
	ctx, stop := interrupt.Context()
	defer stop()
	var accounts *sshkeys.Inventory
	if len(r.authorizedKeys) > 0 {
		if accounts, err = readAuthorizedKeys(ctx, inv, r.authorizedKeys); err != nil {
			return err
		}
	}
	source, err := open(ctx, set)
	if err != nil {
		return explainScan(ctx, err)
	}
	if file := r.known.ownRules(); file != "" && r.rules == "" && !r.part {
		show.Tell(inv.Err, "", fmt.Sprintf("%s has rules for this folder: '--rules %s' uses them.", show.Printable(file), show.ShellWord(file)))
	}
	began := time.Now()
	progress := showScan(inv)
	s := &scan.Scanner{Rules: set, Key: key, Seen: seen, Known: r.known.has, Progress: progress.show}
	result, err := runScan(ctx, s, source)
	progress.end()
	if err != nil {
		return explainScan(ctx, err)
	}
	result.Skipped = append(result.Skipped, r.unread()...)
	if left := set.LeftOut(); left != nil {
		result.Skipped = append(result.Skipped, *left)
	}
	if r.store {
		matchStore(ctx, inv, result)
		s.Judge(result)
	}
	if accounts != nil {
		findOpened(inv, accounts, result)
	}
	if r.known.update {
		return updateBaseline(inv, r, result)
	}
	var unreported error // the findings are still printed
	if r.report {
		unreported = reportFindings(inv, r.reports(result), began)
	}
	if r.adopt.asked {
		stop() // lets Ctrl-C abort the confirmation prompt
		return adoptFindings(inv, r, result)
	}
	return printResult(inv, r, result, unreported)
}

// printResult prints a scan's findings. Then it returns the error of reporting them, if any, or else the exit code for findings.
func printResult(inv *cli.Invocation, r *scanRequest, result *scan.Result, unreported error) error {
	if err := renderScan(inv, r, result); err != nil {
		return err
	}
	printKnown(inv, &r.known, result, r.part)
	if unreported != nil {
		return unreported
	}
	if len(result.Findings) > 0 && r.exitCode != exit.OK {
		return exit.With(r.exitCode)
	}
	return nil
}

// patience is how long an interrupted scan may take to stop. It may be blocked on a pipe without a writer.
const patience = 2 * time.Second

// runScan runs a scan, and abandons it if it does not stop after an interruption.
func runScan(ctx context.Context, s *scan.Scanner, source scan.Source) (*scan.Result, error) {
	type ended struct {
		result *scan.Result
		err    error
	}
	end := make(chan ended, 1)
	go func() {
		result, err := s.Run(ctx, source)
		end <- ended{result, err}
	}()
	var late <-chan time.Time // nil until the scan is interrupted
	for interrupted := ctx.Done(); ; {
		select {
		case e := <-end:
			return e.result, e.err
		case <-interrupted:
			interrupted, late = nil, time.After(patience)
		case <-late:
			return nil, context.Cause(ctx)
		}
	}
}

func explainScan(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return exit.Fail(exit.Server, errors.New("the scan was interrupted"), "")
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission):
		return exit.Fail(exit.Usage, err, "Give a readable folder or file.")
	case errors.Is(err, git.ErrNoCommit):
		return exit.Fail(exit.Server, err, "Check its name, or fetch it first, such as with 'git fetch origin main'. "+
			"A CI job has only the last commit unless you set fetch-depth: 0 in GitHub Actions, or GIT_DEPTH: 0 in GitLab.")
	case errors.Is(err, git.ErrNoGit):
		return exit.Fail(exit.Server, err, "Install git, or scan a copy of the files without the folder .git.")
	}
	return err
}

func (r *scanRequest) loadRules() (*rules.Set, error) {
	if r.rules == "" {
		return rules.Default()
	}
	text, err := bounded.Data.ReadFile(r.rules)
	if err != nil {
		return nil, exit.Fail(exit.Usage, err, "--rules needs a file with rules in the gitleaks format.")
	}
	set, err := rules.Parse(text)
	if err != nil {
		return nil, exit.Fail(exit.Usage, fmt.Errorf("%s: %w", r.rules, err), "Rules use the format of gitleaks and Betterleaks.")
	}
	return set, nil
}
