package userpasscmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/devicelogin"
	"github.com/conclave-secrets/conclave/internal/access/invitation"
	"github.com/conclave-secrets/conclave/internal/command/tokenfile"
)

// AcceptCommand is "conclave user accept".
func AcceptCommand(inv *cli.Invocation) *cobra.Command {
	var password, code string
	cmd := &cobra.Command{
		Use:   "accept [@FILE]",
		Short: "Accept an invitation: choose your password, and log in",
		Long: `Accept an invitation. The command prompts for the link and for your new password, verifies the
cluster against the CA hash in the link, and logs you in. Later commands need no flags.`,
		Example: `  conclave user accept
  conclave user accept @invitation.txt --password @password.txt`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			line, err := inv.Credential("invitation link", strings.Join(args, ""))
			if err != nil {
				return err
			}
			i, err := invitation.Parse(line)
			if err != nil {
				return exit.Fail(exit.Usage, err, "Copy the whole link, or ask for another one.")
			}
			if err := trust(cmd.Context(), inv, i); err != nil {
				return err
			}
			show.Tell(inv.Err, "", "You are invited to "+cmp.Or(i.PublicURL, strings.Join(inv.Nodes(), ", "))+" as "+i.Name+".")
			chosen, err := newPassword(inv, password)
			if err != nil {
				return err
			}
			return inv.With(inv.ConnectAs(client.Token{}), func(ctx context.Context, c *client.Client) error { return accept(ctx, inv, c, i, chosen, code) })
		},
	}
	cmd.Flags().StringVar(&password, "password", "", "read the new password from `@FILE` instead of prompting for it")
	return cli.CodeFlag(cmd, &code)
}

// trust points the invocation at the invitation's cluster, unless flags override that. It stores the CA certificate under its
// hash.
func trust(ctx context.Context, inv *cli.Invocation, i invitation.Invitation) error {
	if len(inv.Addresses) == 0 && i.PublicURL != "" {
		err := discover(ctx, inv, i)
		if err == nil {
			return nil
		}
		show.Tell(inv.Err, "warning", "Trying the nodes' own addresses, because "+i.PublicURL+" cannot be used: "+err.Error())
		inv.Addresses = nil
	}
	if len(inv.Addresses) == 0 {
		inv.Addresses = i.Addresses
	}
	if i.Authority == nil || inv.CaCert != "" {
		return nil
	}
	found, err := caAt(ctx, inv, inv.Addresses, func(c *x509.Certificate) bool {
		sum := sha256.Sum256(c.Raw)
		return bytes.Equal(sum[:], i.Authority)
	})
	if err != nil {
		return err
	} else if found == nil {
		return exit.Fail(exit.Denied, errors.New("the node at this address does not belong to the cluster that invited you, so nothing was sent to it"),
			"Tell the person who invited you. If the cluster's CA was rotated, ask for a new link.")
	}
	inv.CaCert, err = inv.StoreCA(found.Raw)
	return err
}

// discover finds the cluster at its public URL, as 'conclave login URL' does. That also works through a proxy with its own certificate.
func discover(ctx context.Context, inv *cli.Invocation, i invitation.Invitation) error {
	var o cli.DiscoverOptions
	if len(i.Authority) == sha256.Size {
		o.Hash = (*devicelogin.Hash)(i.Authority)
	}
	_, err := inv.Discover(ctx, i.PublicURL, o)
	return err
}

// newPassword prompts twice on a terminal, because the input is hidden.
func newPassword(inv *cli.Invocation, source string) (string, error) {
	password, err := inv.Credential("new password", source)
	if err != nil || !inv.InIsTerminal || strings.HasPrefix(source, "@") {
		return password, err
	}
	again, err := inv.Credential("same password again", "")
	if err == nil && again != password {
		err = exit.UsageError("Nothing was changed. Try again.", "the two passwords differ")
	}
	return password, err
}

func accept(ctx context.Context, inv *cli.Invocation, c *client.Client, i invitation.Invitation, password, code string) error {
	if _, err := c.Paths.Write(ctx, i.Path(), map[string]string{"code": i.Code, "password": password}, client.PathOptions{}); err != nil {
		return err
	}
	if err := inv.KeepCluster(); err != nil {
		return err
	}
	if err := tokenfile.RecordMethod(inv.TokenPath(), "userpass", i.Mount, []string{"username=" + i.Name}); err != nil {
		return err
	}
	again := "conclave login userpass " + show.ShellWord(i.Name)
	if i.Mount != defaultMount {
		again += " --path " + show.ShellWord(i.Mount)
	}
	show.Tell(inv.Err, "", "Your password is set. From now on you log in with '"+again+"', or just 'conclave login'.")
	answer, err := c.Paths.Write(ctx, "auth/"+i.Mount+"/login/"+i.Name, map[string]string{"password": password}, client.PathOptions{})
	if err == nil {
		answer, err = cli.SecondFactor(ctx, inv, c, answer, code)
	}
	if err != nil {
		return err
	}
	if answer.Auth == nil {
		return errors.New("logging in: the response contains no token")
	}
	if _, err = inv.StoreToken(answer.Auth.Token); err == nil {
		show.Tell(inv.Err, "", "You are logged in, with the policies "+strings.Join(answer.Auth.Policies, ", ")+".")
	}
	return err
}

// PasswordCommand is "conclave user password".
func PasswordCommand(inv *cli.Invocation) *cobra.Command {
	var (
		mount, present, next string
		revoke               bool
	)
	cmd := &cobra.Command{
		Use:   "password [NAME]",
		Short: "Change your own password",
		Long: "Change your own password. This needs the current password, but no policy. NAME defaults to the logged-in user.\n" +
			"If you use MFA, log in or run 'conclave user mfa verify' first.",
		Example: "  conclave user password\n  conclave user password bob --revoke-tokens",
		Args:    cobra.MaximumNArgs(1),
		RunE: inv.OnCluster(func(ctx context.Context, c *client.Client, args []string) (err error) {
			path := "auth/" + below(mount) + "/password/" + strings.Join(args, "")
			if len(args) == 0 {
				if path, err = ownPasswordPath(ctx, c); err != nil {
					return err
				}
			}
			body := map[string]any{"revoke_tokens": revoke}
			if body["password"], err = inv.Credential("current password", present); err != nil {
				return err
			}
			if body["new_password"], err = newPassword(inv, next); err != nil {
				return err
			}
			if _, err = c.Paths.Write(ctx, path, body, client.PathOptions{}); err == nil {
				show.Tell(inv.Err, "", "Your password is changed.")
			}
			return err
		}),
	}
	cmd.Flags().StringVar(&present, "password", "", "read the current password from `@FILE` instead of prompting for it")
	cmd.Flags().StringVar(&next, "new-password", "", "read the new password from `@FILE` instead of prompting for it")
	cmd.Flags().BoolVar(&revoke, "revoke-tokens", false, "also revoke all your tokens, in case someone else knew the password")
	mountFlag(cmd, &mount)
	return cmd
}

func ownPasswordPath(ctx context.Context, c *client.Client) (string, error) {
	var own struct{ Path string }
	err := answers.Read(ctx, c, "auth/token/lookup-self", nil, &own)
	mount, name, found := strings.Cut(own.Path, "/login/")
	if err == nil && !found {
		err = exit.UsageError("Name the user: 'conclave user password NAME'.", "your token is not from a password login")
	}
	return mount + "/password/" + name, err
}
