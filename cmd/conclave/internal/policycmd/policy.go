// Package policycmd holds "conclave policy".
package policycmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/row"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/policy"
)

// Command is "conclave policy".
func Command(inv *cli.Invocation) *cobra.Command {
	cmd := cli.Group("policy", "Write, read, format and explain policies", "Write, read and format policies, and explain why they allow or deny a request.",
		answers.AddOnlyNew(policyWrite(inv)), policyRead(inv), policyList(inv), policyDelete(inv), policyFmt(inv), policyExplain(inv), policyGrant(inv))
	for _, sub := range cmd.Commands() {
		switch sub.Name() {
		case "read", "delete":
			sub.ValidArgsFunction = offer.Names(inv, offer.PolicyNames)
		case "write":
			sub.ValidArgsFunction = offer.NamesThenFiles(inv, offer.PolicyNames)
		case "fmt":
			sub.ValidArgsFunction = func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
				return []string{"hcl", "json"}, cobra.ShellCompDirectiveFilterFileExt
			}
		}
	}
	return cmd
}

// policyPath returns the API path of a policy.
func policyPath(name string) (string, error) {
	if strings.Trim(name, "/") != name || name == "" {
		return "", exit.UsageError("Use letters, digits, - and _, and slashes between them.", "a policy's name must not be empty, or begin or end with a slash")
	}
	return offer.PoliciesPath + "/" + name, nil
}

// atPolicy sends a request to the policy that its first argument names.
func atPolicy(r *row.Request) (err error) {
	r.Path, err = policyPath(r.Args[0])
	return err
}

// A policySource is a policy's text, and its file's name for messages.
type policySource struct{ file, text string }

// readPolicySource reads a policy's text from a file, or for "-" from standard input.
func readPolicySource(inv *cli.Invocation, file string) (policySource, error) {
	read, called := func() ([]byte, error) { return bounded.Config.ReadFile(file) }, file
	if file == "-" {
		read, called = func() ([]byte, error) { return bounded.Config.Read(inv.In, bounded.Stdin) }, bounded.Stdin
	}
	raw, err := read()
	if name, marked := strings.CutPrefix(file, "@"); marked && errors.Is(err, fs.ErrNotExist) { // as for a field
		called = name
		raw, err = bounded.Config.ReadFile(name)
	}
	if err != nil {
		return policySource{}, exit.UsageError("Give a policy file, or - for standard input.", "reading the policy: %w", err)
	}
	text, err := textfile.Decode(raw)
	if err != nil {
		return policySource{}, exit.UsageError("", "reading the policy from %s: %w", called, err)
	}
	return policySource{called, string(text)}, nil
}

// placed adds the file, line and column to an error in a policy.
func (s policySource) placed(err error) error {
	if syntax, ok := errors.AsType[*policy.SyntaxError](err); ok {
		return fmt.Errorf("%s:%d:%d: %s", s.file, syntax.Line, syntax.Column, syntax.Problem)
	}
	return fmt.Errorf("%s: %w", s.file, err)
}

const policyHint = "Policies use Vault's language: path \"secret/data/app/*\" { capabilities = [\"read\"] }"

// parse parses the policy, and warns on standard error about valid but suspicious rules.
func (s policySource) parse(inv *cli.Invocation, name string) (*policy.Policy, error) {
	p, err := policy.Parse(name, s.text)
	if err != nil {
		return nil, exit.Fail(exit.Usage, s.placed(err), policyHint)
	}
	for _, w := range p.Warnings() {
		show.Tell(inv.Err, "warning", fmt.Sprintf("%s:%d:%d: %s", s.file, w.Line, w.Column, w.Text))
	}
	return p, nil
}

func policyWrite(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "write NAME FILE|-",
		Short: "Write a policy",
		Long: `Write a policy from a file, or from standard input. It replaces an existing policy of
that name, and applies immediately to every token that has it.`,
		Example: `  conclave policy write app app.hcl
  conclave policy fmt app.hcl | conclave policy write app -`,
		Args: cli.ExactArgs("NAME", "FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := policyPath(args[0])
			if err != nil {
				return err
			}
			source, err := readPolicySource(inv, args[1])
			if err != nil {
				return err
			}
			if _, err := source.parse(inv, args[0]); err != nil {
				return err
			}
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				if err := answers.CheckNew(ctx, c.Paths, cmd, path); err != nil {
					return err
				}
				answer, err := c.Paths.Write(ctx, path, map[string]string{"policy": source.text}, client.PathOptions{})
				if err != nil {
					return err
				}
				// already printed, with file and line
				inv.Warn(slices.DeleteFunc(answer.Warnings, func(w string) bool { return strings.HasPrefix(w, "line ") }))
				return answers.RenderDone(inv, "wrote policy", args[0], answer.Index)
			})
		},
	}
}

func policyRead(inv *cli.Invocation) *cobra.Command {
	return row.Command{
		Use:   "read NAME",
		Short: "Print a policy as it was written",
		Example: `  conclave policy read app
  conclave policy read app > app.hcl`,
		Verb: row.Read, Prepare: atPolicy,
		Show: func(_ *row.Request, answer *client.Answer) error {
			var view struct {
				Name   string `json:"name"`
				Policy string `json:"policy"`
				Index  uint64 `json:"index"`
			}
			if err := answer.Decode(&view); err != nil {
				return err
			}
			view.Index = answer.Index
			if inv.Format != show.FormatTable {
				return inv.Render(view, nil)
			}
			return answers.WriteText(inv, view.Policy)
		},
	}.For(inv)
}

func policyList(inv *cli.Invocation) *cobra.Command {
	return row.Command{
		Use:     "list",
		Short:   "List the policies",
		Example: `  conclave policy list`,
		Verb:    row.List, Path: offer.PoliciesPath, Done: "there are no policies",
	}.For(inv)
}

func policyDelete(inv *cli.Invocation) *cobra.Command {
	cmd := row.Command{
		Use:     "delete NAME",
		Short:   "Delete a policy; tokens that have it lose what it granted",
		Example: `  conclave policy delete app`,
		Prepare: atPolicy, Done: "deleted policy {NAME}",
		Verb: row.Delete,
	}.For(inv)
	cmd.Flags().Bool("yes", false, "on a terminal, do not ask even if somebody has the policy")
	return cmd
}
