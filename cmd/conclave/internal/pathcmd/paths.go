// Package pathcmd holds the commands for any path of the API: read, list, write, patch, delete, path-help and
// unwrap.
package pathcmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/cli/row"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

const pathsHelp = `PATH is an HTTP API path without /v1/, starting with the mount: secret/data/app,
auth/userpass/users/alice, sys/policies/acl/app.`

// ReadCommand is "conclave api read".
func ReadCommand(inv *cli.Invocation) *cobra.Command {
	var o answers.Flags
	cmd := &cobra.Command{
		Use:   "read PATH [NAME=VALUE...]",
		Short: "Read from an API path",
		Long:  "Read from an API path.\n\n" + pathsHelp,
		Example: `  conclave api read sys/internal/ui/mounts
  conclave api read secret/data/app version=2
  conclave api read cubbyhole/note --field text
  conclave api read secret/data/app --wrap-ttl 5m --field token`,
		Args: cli.AtLeast("PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			options, err := o.Options(cmd)
			if err != nil {
				return err
			}
			if options.Parameters, err = input.ParseParameters(args[1:]); err != nil {
				return err
			}
			return answers.Ask(inv, "no data at "+args[0], o.Field, func(ctx context.Context, p client.Paths) (*client.Answer, error) {
				return p.Read(ctx, args[0], options)
			})
		},
	}
	o.Add(cmd)
	return cmd
}

// ListCommand is "conclave api list".
func ListCommand(inv *cli.Invocation) *cobra.Command {
	recursive := false
	cmd := &cobra.Command{
		Use:   "list PATH [NAME=VALUE...]",
		Short: "List the names below an API path",
		Long:  "List the names below an API path. A trailing slash marks a directory.\n\n" + pathsHelp,
		Example: `  conclave api list secret/metadata
  conclave api list auth/userpass/users
  conclave api list --recursive secret/metadata/app`,
		Args: cli.AtLeast("PATH"),
		RunE: func(_ *cobra.Command, args []string) error {
			parameters, err := input.ParseParameters(args[1:])
			if err != nil {
				return err
			}
			return answers.Ask(inv, "nothing is below "+args[0], "", func(ctx context.Context, p client.Paths) (*client.Answer, error) {
				list := client.Paths.List
				if recursive {
					list = client.Paths.Scan
				}
				return list(p, ctx, args[0], client.PathOptions{Parameters: parameters})
			})
		},
	}
	cmd.Flags().BoolVar(&recursive, "recursive", false, "list all names below the path, at any depth; requires the scan capability")
	return cmd
}

// WriteCommand is "conclave api write".
func WriteCommand(inv *cli.Invocation) *cobra.Command {
	cmd := sending(inv, "wrote", client.Paths.Write, &cobra.Command{
		Use:   "write PATH [FIELD...]",
		Short: "Write to an API path",
		Long:  "Write to an API path, or invoke its operation.\n\n" + pathsHelp + "\n\n" + input.BodyHelp,
		Example: `  conclave api write cubbyhole/note text=hello
  conclave api write auth/userpass/users/alice password=@password.txt token_policies=app
  jq . role.json | conclave api write auth/jwt/role/ci -`,
	})
	cmd.Flags().BoolP("force", "f", false, "allow a write without fields; accepted for compatibility with Vault, and has no effect")
	return cmd
}

// PatchCommand is "conclave api patch".
func PatchCommand(inv *cli.Invocation) *cobra.Command {
	return sending(inv, "patched", client.Paths.Patch, &cobra.Command{
		Use:   "patch PATH FIELD...",
		Short: "Update some fields at an API path",
		Long:  "Update some fields at an API path with a JSON merge patch: null removes a field.\n\n" + pathsHelp + "\n\n" + input.BodyHelp,
		Example: `  conclave api patch secret/metadata/app 'custom_metadata:={"owner": "me", "old": null}'
  conclave api patch secret/data/app @change.json`,
	})
}

// sending completes a command that sends a body.
func sending(inv *cli.Invocation, done string, send func(client.Paths, context.Context, string, any,
	client.PathOptions) (*client.Answer, error), cmd *cobra.Command) *cobra.Command {
	var o answers.Flags
	cmd.Args = cli.AtLeast("PATH")
	if strings.HasSuffix(cmd.Use, " FIELD...") {
		cmd.Args = cli.AtLeast("PATH", "FIELD")
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		options, err := o.Options(cmd)
		if err != nil {
			return err
		}
		fields, err := input.ParseBody(inv.In, inv.Err, args[1:], typedAt(args[0])...)
		if err != nil {
			return err
		}
		if inv.InIsTerminal && strings.HasPrefix(strings.TrimPrefix(args[0], "/"), "auth/") && slices.ContainsFunc(args[1:], typedPassword.MatchString) {
			inv.Warn([]string{"the password is now in your shell history: remove it there, and use password=- or password=@FILE next time"})
		}
		return answers.Ask(inv, done+" "+args[0], o.Field, func(ctx context.Context, p client.Paths) (*client.Answer, error) {
			return send(p, ctx, args[0], fields, options)
		})
	}
	o.Add(cmd)
	return cmd
}

// typedPassword matches an argument that contains a password. Scripts rely on those, so they are not rejected.
var typedPassword = lazyregexp.New(`^(new_)?password=([^@-]|-.)`)

// userOfLogin matches the path of a userpass user, or of their password.
var userOfLogin = lazyregexp.New(`^/?auth/.+/users/[^/]+(/password)?$`)

// typedAt returns the fields at a path from which the cluster strips a trailing newline.
func typedAt(path string) []string {
	if userOfLogin.MatchString(path) {
		return []string{"password"}
	}
	return nil
}

// DeleteCommand is "conclave api delete".
func DeleteCommand(inv *cli.Invocation) *cobra.Command {
	var o answers.WriteFlags
	cmd := &cobra.Command{
		Use:   "delete PATH [NAME=VALUE...]",
		Short: "Delete an API path's data",
		Long:  "Delete an API path's data.\n\n" + pathsHelp,
		Example: `  conclave api delete cubbyhole/note
  conclave api delete auth/userpass/users/alice`,
		Args: cli.AtLeast("PATH"),
		RunE: func(_ *cobra.Command, args []string) error {
			parameters, err := input.ParseParameters(args[1:])
			if err != nil {
				return err
			}
			return answers.Ask(inv, "deleted "+args[0], "", func(ctx context.Context, p client.Paths) (*client.Answer, error) {
				return p.Delete(ctx, args[0], client.PathOptions{Parameters: parameters, WriteOptions: o.Options()})
			})
		},
	}
	o.Add(cmd)
	return cmd
}

// PathHelpCommand is "conclave api path-help".
func PathHelpCommand(inv *cli.Invocation) *cobra.Command {
	return row.Command{
		Use:   "path-help PATH",
		Short: "Show help for an API path, or for a whole mount",
		Example: `  conclave api path-help secret
  conclave api path-help auth/userpass/users/alice`,
		Verb: func(ctx context.Context, p client.Paths, r *row.Request) (*client.Answer, error) {
			return p.Help(ctx, r.Args[0])
		},
		Show: func(_ *row.Request, answer *client.Answer) error {
			if inv.Format != show.FormatTable {
				return answers.Render(inv, answer, "", "")
			}
			var told struct {
				Help string `json:"help"`
			}
			if err := answer.Decode(&told); err != nil {
				return err
			}
			return answers.WriteText(inv, strings.TrimRight(told.Help, "\n")+"\n")
		},
	}.For(inv)
}

// UnwrapCommand is "conclave share unwrap".
func UnwrapCommand(inv *cli.Invocation) *cobra.Command {
	var field string
	cmd := &cobra.Command{
		Use:   "unwrap [@FILE|-]",
		Short: "Unwrap a wrapped response, once",
		Long: `Unwrap a wrapped response, which works only once. If the token is reported as invalid and
you have not used it, someone else has read the response.

The wrapping token, or a share link, is read from a hidden prompt, from standard input, or from a file.
You need no other token.`,
		Example: `  conclave share unwrap
  conclave share unwrap @wrapped.txt --field secret_id
  conclave api read secret/data/app --wrap-ttl 5m --field token | conclave share unwrap`,
		Args: cli.AtMostOne,
		RunE: func(_ *cobra.Command, args []string) error {
			text, err := inv.Credential("wrapping token", strings.Join(args, ""))
			if err != nil {
				return err
			}
			text = text[strings.LastIndexByte(text, '#')+1:] // a share link has its token in the fragment
			return answers.Ask(inv, "the wrapped response is empty", field, func(ctx context.Context, p client.Paths) (*client.Answer, error) {
				return p.Write(ctx, "sys/wrapping/unwrap", map[string]string{"token": strings.TrimSpace(text)}, client.PathOptions{})
			})
		},
	}
	cmd.Flags().StringVar(&field, "field", "", "print only the raw value of the field `NAME`")
	return cli.ShowsOnce(inv, cmd, "The response was unwrapped, and was lost with this output: have it wrapped again.")
}
