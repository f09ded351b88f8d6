// Package rulecmd holds "conclave audit rule".
package rulecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/kvpath"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/row"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/rule"
)

const help = `A compliance rule sets requirements for the secrets at some paths:

  rule "production" {
    paths           = ["secret/prod/*"]  # with the mount, without data/
    max_age         = "90d"
    min_length      = 20
    min_strength    = 80                 # bits
    unique          = true               # no other secret has its values
    no_reuse        = true               # it does not return to its own earlier values
    must_have_owner = true
    must_rotate     = true               # or must_be_dynamic
    max_unread      = "365d"
    networks        = ["10.0.0.0/8"]
    on_write        = "refuse"           # or "warn"
    on_read         = "refuse"           # reads from other networks
  }

The cluster checks all secrets continuously: 'conclave report violations' lists the violations. A write
is checked only against min_length, min_strength, no_reuse and must_be_dynamic.`

// Command is "conclave audit rule".
func Command(inv *cli.Invocation) *cobra.Command {
	return cli.Group("rule", "Manage compliance rules for secrets: age, rotation, strength, owners, networks", help,
		write(inv), read(inv), list(inv), remove(inv), test(inv), explain(inv), exception(inv))
}

// parse reads a file of rules, or standard input for "-".
func parse(inv *cli.Invocation, file string) ([]*rule.Rule, error) {
	read, called := bounded.Config.ReadFile, file
	if file == "-" {
		read, called = func(name string) ([]byte, error) { return bounded.Config.Read(inv.In, name) }, bounded.Stdin
	}
	text, err := read(called)
	if err != nil {
		return nil, exit.UsageError("Give a rules file, or - for standard input.", "reading rules: %w", err)
	}
	rules, err := rule.Parse(text)
	if at := new(rule.SyntaxError); errors.As(err, &at) {
		return nil, exit.UsageError("'conclave audit rule --help' shows all keys.", "%s:%d:%d: %s", called, at.Line, at.Column, at.Why)
	} else if err != nil {
		return nil, exit.UsageError("", "reading rules from %s: %w", called, err)
	}
	return rules, nil
}

func write(inv *cli.Invocation) *cobra.Command {
	var dry bool
	cmd := &cobra.Command{Use: "write FILE|-", Short: "Write the rules in a file to the cluster", Args: cli.ExactArgs("FILE"),
		Long: "Write all rules in a file atomically. Each replaces the rule of the same name; other rules are kept. The output lists\n" +
			"conflicting rules, and how many stored secrets violate each rule. Those secrets stay readable.",
		Example: "  conclave audit rule write rules.hcl --dry-run\n  conclave audit rule write rules.hcl",
		RunE: func(_ *cobra.Command, args []string) error {
			rules, err := parse(inv, args[0])
			if err != nil {
				return err
			}
			var text strings.Builder
			for _, r := range rules {
				text.WriteString(r.Text)
			}
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				answer, err := c.Paths.Write(ctx, rule.Mount, map[string]any{"text": text.String(), "dry_run": dry}, client.PathOptions{})
				if err != nil {
					return err
				}
				return renderWritten(inv, answer, dry)
			})
		}}
	cmd.Flags().BoolVar(&dry, "dry-run", false, "write nothing, and report what the rules would find")
	return offer.OfferFiles(cmd)
}

func renderWritten(inv *cli.Invocation, answer *client.Answer, dry bool) error {
	view := struct {
		Rules    []insight.Tally `json:"rules"`
		Partial  bool            `json:"partial"`
		DryRun   bool            `json:"dry_run"`
		Warnings []string        `json:"warnings,omitempty"`
	}{DryRun: dry, Warnings: answer.Warnings}
	if err := answer.Decode(&view); err != nil {
		return err
	}
	inv.Warn(answer.Warnings)
	return inv.Render(view, func(w io.Writer) {
		broken := 0
		for _, r := range view.Rules {
			broken += r.Broken
			show.Row(w, fmt.Sprintf("%s the rule %s: %d of %s in violation", map[bool]string{false: "wrote", true: "would write"}[dry],
				r.Rule, r.Broken, show.Count(r.Secrets, "stored secret")))
		}
		if view.Partial {
			show.Row(w, "Not all secrets were checked. The next inventory scan checks them all.")
		}
		if broken > 0 && !dry {
			show.Row(w, "They stay readable, and 'conclave report violations' lists them.")
		}
	})
}

// stored fetches all rules and exceptions.
func stored(ctx context.Context, c *client.Client) (*insight.Rules, error) {
	answer, err := c.Paths.Read(ctx, rule.Mount, client.PathOptions{})
	if err != nil {
		return nil, err
	}
	all := &insight.Rules{}
	return all, answer.Decode(all)
}

func offerRules(inv *cli.Invocation) cobra.CompletionFunc {
	return offer.Names(inv, func(ctx context.Context, c *client.Client, _ string) (names []string, err error) {
		all, err := stored(ctx, c)
		for i := 0; err == nil && i < len(all.Rules); i++ {
			names = append(names, all.Rules[i].Name)
		}
		return names, err
	})
}

const rulePath = rule.Mount + "/rule/{NAME}"

func read(inv *cli.Invocation) *cobra.Command {
	return row.Command{Use: "read NAME", Short: "Print a rule as it was written", Example: "  conclave audit rule read production", Offer: offerRules(inv),
		Verb: row.Read, Path: rulePath, Show: row.Decoded(func(r *insight.StoredRule) error {
			if inv.Format != show.FormatTable {
				return inv.Render(r, nil)
			}
			return answers.WriteText(inv, r.Text)
		})}.For(inv)
}

func list(inv *cli.Invocation) *cobra.Command {
	return row.Command{Use: "list", Short: "List the rules", Example: "  conclave audit rule list", Verb: row.Read, Path: rule.Mount,
		Show: row.Decoded(func(all *insight.Rules) error {
			return inv.Render(map[string]any{"rules": all.Rules}, all.Sheet().Text)
		})}.For(inv)
}

func remove(inv *cli.Invocation) *cobra.Command {
	return row.Command{Use: "delete NAME", Short: "Delete a rule, and revoke its exceptions", Example: "  conclave audit rule delete production",
		Offer: offerRules(inv),
		Verb:  row.Delete, Path: rulePath, Done: "deleted the rule {NAME}"}.For(inv)
}

func explain(inv *cli.Invocation) *cobra.Command {
	return row.Command{Use: "explain PATH", Short: "Show which rules apply to a secret, and the result of each",
		Example: "  conclave audit rule explain secret/prod/db",
		Offer:   kvpath.OfferSecrets(inv), Verb: row.Read,
		Prepare: func(r *row.Request) error {
			r.Path = rule.Mount + "/explain/" + strings.Trim(r.Args[0], "/")
			return nil
		},
		Show: row.Decoded(func(e *insight.Explanation) error { return inv.Render(e, e.Sheet().Text) })}.For(inv)
}
