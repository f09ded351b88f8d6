package synccmd

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/row"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/completion"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
)

const connectionsPath = "sys/connections"

type connectionRow struct {
	Name string `json:"name"`
	connection.View
}

// ConnectionCommand is "conclave sync connection".
func ConnectionCommand(inv *cli.Invocation) *cobra.Command {
	group := cli.Group("connection", "Connect to AWS, Kubernetes, GitHub, GitLab and webhooks",
		"A connection is an account at another service. Key rotation, sync and discovery use it, and its credential never leaves the cluster.",
		row.Table[connectionRow]{
			Use: "list", Short: "List the connections", Example: "  conclave sync connection list",
			Below: []string{connectionsPath}, Key: "connections", Columns: []any{"NAME", "TYPE", "URL", "REGION", "ACCOUNT", "STATE"},
			Paths: func(name string, r *connectionRow) []string {
				r.Name = name
				return []string{connectionsPath + "/" + name}
			},
			Cells: func(r connectionRow) []any {
				return []any{r.Name, r.Type, show.Cell(r.URL), show.Cell(r.Region), show.Cell(r.Account),
					map[bool]string{true: "active", false: "stopped"}[r.Stopped == ""]}
			},
		}.For(inv))
	addNamed(inv, group, connectionsPath,
		row.Command{Use: "read NAME", Short: "Show a connection without its credential", Example: "  conclave sync connection read prod", Verb: row.Read},
		connectionWrite(inv),
		row.Command{Use: "test NAME", Short: "Make a request with a connection, and show its identity", Example: "  conclave sync connection test prod",
			Verb: row.Write, Path: "/use", Show: showIdentity(inv, "")},
		row.Command{Use: "delete NAME", Short: "Delete a connection", Example: "  conclave sync connection delete prod", Verb: row.Delete,
			Done: "deleted connection {NAME}"})
	return group
}

// addNamed adds commands whose argument is the name of a record below a path.
func addNamed(inv *cli.Invocation, group *cobra.Command, below string, commands ...row.Command) {
	names := completion.Names(inv, below)
	for _, c := range commands {
		prepare := c.Prepare
		c.Path, c.Offer = below+"/{NAME}"+c.Path, names
		c.Prepare = func(r *row.Request) error {
			if err := engine.CheckName(group.Name(), r.Args[0]); err != nil { // a slash would lead to another route
				return exit.Fail(exit.Usage, err, "")
			} else if prepare == nil {
				return nil
			}
			return prepare(r)
		}
		group.AddCommand(c.For(inv))
	}
}

func showIdentity(inv *cli.Invocation, before string) func(*row.Request, *client.Answer) error {
	return func(r *row.Request, a *client.Answer) error {
		var who connection.Identity
		if err := a.Decode(&who); err != nil {
			return err
		}
		return inv.Render(who, func(w io.Writer) { show.Row(w, before+"the connection "+r.Args[0]+" works, as "+who.Identity) })
	}
}

func connectionWrite(inv *cli.Invocation) row.Command {
	return row.Command{
		Use: "write NAME", Short: "Create or update a connection, and test it",
		Long: `Create or update a connection, and test it. Omitted settings are unchanged. A connection that
fails its test stays stored, but a credential that fails does not replace one that works.

Changing its address, CA, region or AWS account needs the permissions of each sync, rotator and mount that
uses it, and stops those until they are written again.`,
		Example: `  conclave sync connection write prod --type aws --region eu-central-1 --access-key-id AKIAEXAMPLE --secret-access-key @secret.txt
  conclave sync connection write prod --type aws --region eu-central-1 --role-arn arn:aws:iam::123456789012:role/conclave \
      --identity-token-audience sts.amazonaws.com
  conclave sync connection write k8s --type kubernetes --url https://k8s.example.com:6443 --tls-ca @ca.pem --access-token @token.txt
  conclave sync connection write github --type github --app-id 1234 --installation-id 56789 --private-key @app.pem
  conclave sync connection write gitlab --type gitlab --access-token @token.txt`,
		Fields: []row.Field{
			{Flag: "type", Default: "", Help: "`TYPE`: aws, kubernetes, github, gitlab or webhook",
				Offer: []string{connection.AWS, connection.Kubernetes, connection.GitHub, connection.GitLab, connection.Webhook}},
			{Flag: "url", Default: "", Help: "`URL` of the API (default: the public one of AWS, GitHub or GitLab)"},
			{Flag: "tls-ca", Default: "", Help: "`@FILE` with the CA of the API's certificate; empty for the system's CAs"},
			{Flag: "region", Default: "", Help: "aws: the `REGION`"},
			{Flag: "access-key-id", Default: "", Help: "aws: `ID` of an access key"},
			{Flag: "secret-access-key", Default: "", Help: "aws: `@FILE` or - with its secret"},
			{Flag: "role-arn", Default: "", Help: "aws: `ARN` of a role to assume"},
			{Flag: "access-token", Name: "token", Default: "", Help: "kubernetes, github, gitlab: `@FILE` or - with a token"},
			{Flag: "identity-token-audience", Default: "", Help: "aws, kubernetes: use the cluster's identity token, with this `AUDIENCE`"},
			{Flag: "app-id", Default: 0, Help: "github: `ID` of a GitHub App, to log in as that"},
			{Flag: "installation-id", Default: 0, Help: "github: `ID` of the app's installation"},
			{Flag: "private-key", Default: "", Help: "github: `@FILE` or - with a private key of the app"},
			{Flag: "username", Default: "", Help: "webhook: the user's `NAME`"},
			{Flag: "password", Default: "", Help: "webhook: `@FILE` or - with the password"},
			{Flag: "allowed-prefixes", Default: []string{}, Help: "limit syncs to names that start with one of these `PREFIXES`"},
			{Flag: "allowed-targets", Default: []string{}, Help: "kubernetes, github, gitlab: limit it to these `TARGETS`, such as shop or acme/shop-*"},
		},
		Prepare: func(r *row.Request) (err error) {
			for _, field := range []string{"secret_access_key", "token", "password", "private_key", "tls_ca"} {
				if source := row.Value[string](r, field); source != "" && err == nil && (field != "tls_ca" || source == "-" || source[0] == '@') {
					r.Body[field], err = inv.Credential(strings.ReplaceAll(field, "_", " "), source)
				}
			}
			return err
		},
		Verb: func(ctx context.Context, p client.Paths, r *row.Request) (*client.Answer, error) {
			written, err := row.Write(ctx, p, r)
			if err != nil {
				return nil, err
			}
			inv.Warn(slices.DeleteFunc(written.Warnings, func(w string) bool { return strings.HasPrefix(w, connection.Untested) })) // the test says that
			answer, err := p.Write(ctx, r.Path+"/use", nil, client.PathOptions{})
			if err != nil {
				return nil, exit.Fail(exit.Code(err), err, "The connection is stored, but its test has failed. Write it again with the corrected settings.")
			}
			return answer, nil
		},
		Show: showIdentity(inv, "written: "),
	}
}
