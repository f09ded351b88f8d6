package rulecmd

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/rule"
	"github.com/conclave-secrets/conclave/scan/report"
)

const formatSARIF = "sarif"

var testFormats = []string{show.FormatTable, show.FormatJSON, show.FormatYAML, formatSARIF}

func test(inv *cli.Invocation) *cobra.Command {
	var path, rules, format string
	cmd := &cobra.Command{Use: "test FILE... --path PATH", Short: "Check files of secrets against the rules, before they are written",
		Args: cli.AtLeastOne("FILE"),
		Long: `Check .env, JSON and YAML files, and Kubernetes Secrets, as if they were stored at --path. With a trailing
slash the path is a directory, as for 'conclave kv import'. No value leaves this machine, and none is shown.

Files are checked for min_length, min_strength, must_be_dynamic, and unique among the files. With --rules no
cluster is contacted, so no exceptions apply. The exit code is 8 if a rule is violated.`,
		Example: "  conclave audit rule test prod.env --path secret/prod/app\n  conclave audit rule test secrets/*.env --path secret/prod/ " +
			"--rules rules.hcl --format sarif > rules.sarif",
		RunE: func(cmd *cobra.Command, files []string) error {
			switch {
			case !slices.Contains(testFormats, format):
				return exit.UsageError("Use "+strings.Join(testFormats, ", ")+".", "unknown --format %q", format)
			case !strings.Contains(strings.TrimLeft(path, "/"), "/"):
				return exit.UsageError("Give the path where the secrets would be stored, with the mount: --path secret/prod/app.",
					"--path is missing, or lacks the mount")
			case rules == "-" && slices.Contains(files, "-"):
				return exit.UsageError("Put one of them into a file.", "rules and secrets cannot both come from standard input")
			}
			secrets, err := readSecrets(inv, strings.TrimLeft(path, "/"), files)
			if err != nil {
				return err
			}
			book, now, err := bookOf(inv, rules)
			if err != nil {
				return err
			}
			return check(book, now, secrets).render(inv, book, format, cmd.Root().Version)
		}}
	cmd.Flags().StringVar(&path, "path", "", "the `PATH` that the secrets would have, with the mount")
	cmd.Flags().StringVar(&rules, "rules", "", "read the rules from `FILE` instead of the cluster")
	cmd.Flags().StringVar(&format, "format", show.FormatTable, "output `FORMAT`: "+strings.Join(testFormats, ", "))
	cli.Complete(cmd, "format", testFormats...)
	return offer.OfferFiles(cmd)
}

// bookOf returns the rules in a file, or else the cluster's rules and the cluster's time.
func bookOf(inv *cli.Invocation, file string) (book *rule.Book, now time.Time, err error) {
	book = &rule.Book{Exceptions: map[string][]rule.Exception{}}
	if file != "" {
		book.Rules, err = parse(inv, file)
		return book, time.Now(), err
	}
	err = inv.WithCluster(func(ctx context.Context, c *client.Client) error {
		all, err := stored(ctx, c)
		if err != nil {
			return err
		}
		for _, r := range all.Rules {
			parsed, err := rule.Parse([]byte(r.Text))
			if err != nil {
				return exit.UsageError("Use the same release as the cluster.", "reading the cluster's rule %s: %w", r.Name, err)
			}
			book.Rules = append(book.Rules, parsed...)
		}
		for _, e := range all.Exceptions {
			book.Exceptions[e.Rule] = append(book.Exceptions[e.Rule], e)
		}
		now = all.Now
		return nil
	})
	return book, now, err
}

// A placed is a check result with its position in a file.
type placed struct {
	File string `json:"file"`
	Line int    `json:"line"`
	rule.Verdict
}

type result struct {
	Secrets    int          `json:"secrets"`
	Violations []placed     `json:"violations"`
	Excepted   []placed     `json:"excepted"`
	Unjudged   []rule.Check `json:"not_judged"`   // checks that apply only to secrets stored in the cluster
	Unruled    []string     `json:"without_rule"` // paths
}

func check(book *rule.Book, now time.Time, secrets []*fileSecret) *result {
	out := &result{Secrets: len(secrets), Violations: []placed{}, Excepted: []placed{}, Unjudged: []rule.Check{}, Unruled: []string{}}
	countCopies(secrets)
	for _, s := range secrets {
		verdicts := book.Judge(&s.Secret, now)
		if verdicts == nil && !slices.Contains(out.Unruled, s.Path) {
			out.Unruled = append(out.Unruled, s.Path)
		}
		for _, v := range verdicts {
			switch at := (placed{s.file, max(s.lines[v.Field], 1), v}); {
			case v.Outcome == rule.Broken:
				out.Violations = append(out.Violations, at)
			case v.Outcome == rule.Excepted:
				out.Excepted = append(out.Excepted, at)
			case v.Outcome == rule.Unknown && !slices.Contains(out.Unjudged, v.Check):
				out.Unjudged = append(out.Unjudged, v.Check)
			}
		}
	}
	return out
}

func (r *result) render(inv *cli.Invocation, book *rule.Book, format, version string) (err error) {
	for _, path := range r.Unruled {
		inv.Warn([]string{"no rule applies to " + path})
	}
	if format == formatSARIF {
		err = r.sarif(inv, book, version)
	} else {
		inv.Format = format
		err = inv.Render(r, r.table)
	}
	if err == nil && len(r.Violations) > 0 {
		return exit.With(exit.Found)
	}
	return err
}

func (r *result) table(w io.Writer) {
	for _, v := range r.Violations {
		show.Row(w, fmt.Sprintf("%s:%d", v.File, v.Line), v.Path, v.Rule, v.Why)
	}
	said := fmt.Sprintf("%s in %s", show.Count(len(r.Violations), "violation"), show.Count(r.Secrets, "secret"))
	if len(r.Excepted) > 0 {
		said += fmt.Sprintf(", and %d that exceptions allow", len(r.Excepted))
	}
	if len(r.Unjudged) > 0 {
		said += "; only the cluster can check " + strings.ReplaceAll(strings.Trim(fmt.Sprint(r.Unjudged), "[]"), " ", ", ")
	}
	show.Row(w, said)
}

func (r *result) sarif(inv *cli.Invocation, book *rule.Book, version string) error {
	var flaws []report.Flaw
	for _, v := range r.Violations {
		broken := book.Find(v.Rule)
		flaws = append(flaws, report.Flaw{Rule: v.Rule + "/" + string(v.Check), Title: "The rule " + v.Rule + " requires: " + broken.Demand(v.Check),
			Help:    strings.TrimSpace(broken.Description + " Change the secret, or request an exception: conclave audit rule exception create."),
			Message: v.Path + ": " + v.Why, File: strings.ReplaceAll(v.File, `\`, "/"), Line: v.Line,
			Print: fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%q", []string{v.File, v.Path, v.Rule, string(v.Check), v.Field})))})
	}
	var text bytes.Buffer
	const tool = "conclave " + "rule test" // the released name, by which code scanning services identify their alerts
	if err := report.FlawsSARIF(&text, tool, version, flaws); err != nil {
		return err
	}
	return inv.Write(text.Bytes())
}
