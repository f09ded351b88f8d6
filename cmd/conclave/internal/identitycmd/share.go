package identitycmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/kvpath"
	"github.com/conclave-secrets/conclave/cli/row"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/format/reference"
)

// ShareCommand is "conclave share".
func ShareCommand(inv *cli.Invocation) *cobra.Command {
	list := row.Command{
		Use: "list", Short: "List unopened share links and wrapping tokens", Example: "  conclave share list",
		Verb: row.Read, Path: "sys/wrapping/links",
		Show: row.Decoded(func(all *issued.Links) error {
			if all.More > 0 {
				show.Tell(inv.Err, "warning", fmt.Sprintf("%d older links are not shown", all.More))
			}
			return inv.Render(all.Links, func(w io.Writer) {
				show.Row(w, "ACCESSOR", "ISSUED BY", "CREATED", "EXPIRES", "PATH", "REASON")
				for _, l := range all.Links {
					show.Row(w, l.Accessor, l.By, show.ShortStamp(l.Created), show.ShortStamp(l.Expires), l.Path, show.Cell(l.Reason))
				}
			})
		}),
	}
	revoke := row.Command{
		Use: "revoke ACCESSOR", Short: "Revoke a share link or wrapping token", Example: "  conclave share revoke 2Fq8xkTzR4mN7bVc1Lw9sYdA",
		Verb: row.Write, Path: "sys/wrapping/revoke", Done: "revoked the link",
		Prepare: func(r *row.Request) error {
			r.Body = map[string]any{"accessor": r.Args[0]}
			return nil
		},
	}
	return cli.Group("share", "Create, list and revoke share links",
		"A share link shows a secret once, to someone without an account. --wrap-ttl creates wrapping tokens, which do the same\n"+
			"for applications. You see your own, or all of them with sudo.", shareCreate(inv), list.For(inv), revoke.For(inv))
}

func shareCreate(inv *cli.Invocation) *cobra.Command {
	var field, origin string
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "create [PATH|@FILE|-]",
		Short: "Create a link that shows a secret once",
		Long: "Print a link that shows a field of the secret at PATH, or else a text from a file, from standard input or from a hidden\n" +
			"prompt. It opens once, in a browser, without an account. --reason describes it in 'conclave share list'. Only the web UI\n" +
			"can protect a link with a passphrase.",
		Example: "  conclave share create app/db --field password --ttl 1h\n  conclave share create @wifi.txt --reason 'for the visitors'",
		Args:    cli.AtMostOne,
		RunE: func(_ *cobra.Command, args []string) (err error) {
			if ttl <= 0 || ttl > 30*24*time.Hour {
				return exit.UsageError("Use a duration such as 1h or 7d.", "--ttl must be positive, and 30 days at most")
			}
			source, text := strings.Join(args, ""), ""
			if len(args) == 0 || source == "-" || strings.HasPrefix(source, "@") {
				if field != "" {
					return exit.UsageError("Name the secret, or omit --field.", "--field needs the PATH of a secret")
				}
				if text, err = inv.Credential("text to share", source); err != nil {
					return err
				}
			}
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				origin, err := cli.SharedOrigin(ctx, inv, c, origin)
				if err == nil && text == "" {
					text, err = sharedField(ctx, c, inv.Mount, source, field)
				}
				if err != nil {
					return err
				}
				answer, err := c.Paths.Write(ctx, "sys/wrapping/wrap", map[string]string{"text": text}, client.PathOptions{WrapTTL: ttl})
				if err != nil {
					return err
				}
				w := answer.Wrap
				link, expires := strings.TrimSuffix(strings.TrimSuffix(origin, "/"), "/ui")+"/ui/open#"+w.Token.Reveal(), w.CreatedAt.Add(w.TTL)
				show.Tell(inv.Err, "", "The link opens once, until "+show.ShortStamp(expires)+".")
				return inv.Render(map[string]any{"link": link, "accessor": w.Accessor, "expires": expires}, func(w io.Writer) { show.Row(w, link) })
			})
		},
		ValidArgsFunction: kvpath.OfferSecrets(inv),
	}
	cmd.Flags().StringVar(&field, "field", "", "share the field `NAME`; needed if the secret has several")
	cmd.Flags().DurationVar(&ttl, "ttl", 24*time.Hour, "the link expires after `DURATION`, which is 30 days at most")
	cmd.Flags().StringVar(&origin, "url", "", "`URL` at which browsers reach the cluster (env CONCLAVE_UI; default: the public URL, or else the leader's)")
	cmd.Flags().StringVar(&inv.Mount, "mount", "secret", "`PATH` of the kv version 2 mount")
	return cli.ShowsOnce(inv, cmd, "Create another link; the lost one expires by itself.")
}

// sharedField reads the named field of a secret, or else its only one.
func sharedField(ctx context.Context, c *client.Client, mount, path, field string) (string, error) {
	secret, err := c.Secrets.Get(ctx, path, client.GetOptions{})
	if err != nil {
		return "", err
	}
	names := show.SortedKeys(secret.Data)
	if field == "" && len(names) == 1 {
		field = names[0]
	}
	value, ok := secret.Data[field]
	if !ok {
		return "", exit.UsageError("Available fields: "+strings.Join(names, ", "), "--field must name a field of %q", path)
	}
	if reference.Occurs(string(value.Reveal())) {
		var about environments.Dependents
		at := environments.ReferencesPath + strings.Trim(cmp.Or(mount, "secret"), "/") + "/" + strings.Trim(path, "/")
		if err := answers.Read(ctx, c, at, url.Values{"field": {field}}, &about); err != nil {
			return "", err
		} else if about.Value != nil {
			return about.Value.Text, nil
		}
	}
	if raw := value.Reveal(); len(raw) > 0 && utf8.Valid(raw) {
		return string(raw), nil
	}
	return "", exit.UsageError("A link can show only text.", "the field %q is empty or binary", field)
}
