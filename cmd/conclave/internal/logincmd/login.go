// Package logincmd holds "conclave login" and "logout".
package logincmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/tokenfile"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

type loginFlags struct {
	method, mount, field, code string
	noStore, noBrowser         bool
	args                       []string // of the method
	caHash                     *string  // nil: not given
}

// ldapTimeout lets a bind wait for a push notification. The first node gets half of it, which is as long as it serves a request;
// an earlier retry at another node would send a second notification.
const ldapTimeout = 2 * time.Minute

// Command is "conclave login".
func Command(inv *cli.Invocation) *cobra.Command {
	var (
		o      loginFlags
		caHash string
	)
	cmd := &cobra.Command{
		Use:   "login [URL] [METHOD] [NAME=VALUE...]",
		Short: "Log in, and store the token for later commands",
		Long: `Log in, and store the token for later commands in $CONCLAVE_HOME/token or
~/.config/conclave/token, which only you can read. Those commands use the same cluster,
unless 'conclave init' has recorded another for their folder. Each cluster keeps its own
login. Without arguments or input, the command repeats that login's URL and method.

With the URL of any page of the web UI, the command finds the nodes and their CA, and
you approve the login in a browser: on this machine, or with a code on another device.
If this machine does not trust the web UI's certificate, the CA must match --ca-hash, or
you confirm its fingerprint. The page /ui/device shows both. A METHOD after the URL
replaces the browser.

Auth methods and their arguments:
` + methodsHelp() + `
The password, secret id, JWT or token is read from a hidden prompt, from
standard input, or from a file: password=@FILE, secret_id=@FILE, jwt=@FILE,
token=@FILE. It is never accepted as an argument.`,
		Example: `  conclave login https://secrets.example.com
  conclave login https://secrets.example.com --no-browser
  conclave login
  conclave login userpass alice
  conclave login --method userpass username=alice
  conclave login --method approle role_id=@role-id secret_id=@secret-id
  conclave login --method jwt --path ci role=deploy jwt=@token.jwt --no-store --field token`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cli.Changed(cmd, "ca-hash") {
				o.caHash = &caHash
			}
			return dispatch(cmd, inv, o, args)
		},
	}
	var names []string
	for _, m := range cli.LoginMethods {
		names = append(names, m.Name)
	}
	cmd.Flags().StringVar(&o.method, "method", "token", "auth `METHOD`: "+strings.Join(names, ", "))
	cmd.Flags().StringVar(&o.mount, "path", "", "`MOUNT` of the auth method below auth/ (default: its name)")
	cmd.Flags().StringVar(&o.field, "field", "", "print only the raw value of the field `NAME`")
	cmd.Flags().BoolVar(&o.noStore, "no-store", false, "print the token instead of storing it")
	cmd.Flags().StringVar(&caHash, "ca-hash", "", "with a URL: the `HASH` that the cluster's CA must have, as the web UI shows it")
	cmd.Flags().BoolVar(&o.noBrowser, "no-browser", false, "with a URL: show a code to enter on another device, instead of opening a browser")
	cli.CodeFlag(cmd, &o.code)
	cli.Complete(cmd, "method", names...)
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) == 0 && !cli.Changed(cmd, "method") {
			return names, cobra.ShellCompDirectiveNoFileComp
		}
		method := o.method
		if !cli.Changed(cmd, "method") {
			method, _ = cli.MethodFirst(method, args)
		}
		return completeFields(method)
	}
	return cmd
}

// dispatch logs in with a method, at a URL, or both.
func dispatch(cmd *cobra.Command, inv *cli.Invocation, o loginFlags, args []string) error {
	direct := func() error {
		if !cli.Changed(cmd, "method") {
			o.method, args = cli.MethodFirst(o.method, args)
		}
		if o.method == "ldap" && !cli.Changed(cmd, "timeout") {
			inv.Timeout = ldapTimeout
		}
		o.args = cli.NameFirst(o.method, args)
		return login(inv, o)
	}
	if len(args) == 0 && !cli.Changed(cmd, "method") {
		args = repeated(inv, &o)
	}
	link := ""
	if len(args) > 0 && cli.IsURL(args[0]) {
		link, args = args[0], args[1:]
	}
	browser := link != "" && len(args) == 0 && !cli.Changed(cmd, "method")
	switch {
	case link == "" && o.caHash != nil, !browser && o.noBrowser:
		return exit.UsageError("Write 'conclave login URL'.", "--ca-hash needs the web UI's URL, and --no-browser needs it without a method")
	case browser && (o.mount != "" || o.code != ""):
		return exit.UsageError("Enter them in the browser, or write 'conclave login URL METHOD'.", "a mount or an MFA code needs an auth method")
	case link == "":
		return direct()
	case browser:
		return loginAt(cmd.Context(), inv, o, link, nil)
	}
	return loginAt(cmd.Context(), inv, o, link, direct)
}

func methodsHelp() string {
	var out strings.Builder
	for _, m := range cli.LoginMethods {
		fmt.Fprintf(&out, "  %-11s %s\n", m.Name, m.Help)
	}
	return out.String()
}

// completeFields completes the arguments of an auth method.
func completeFields(method string) ([]string, cobra.ShellCompDirective) {
	var out []string
	if m, err := cli.FindMethod(method); err == nil {
		for _, name := range m.Arguments() {
			out = append(out, name+"=")
		}
	}
	return out, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

func login(inv *cli.Invocation, o loginFlags) error {
	method, err := cli.FindMethod(o.method)
	if err != nil {
		return err
	}
	if method.Name == "token" && o.mount != "" {
		return exit.UsageError("The token auth method has a fixed mount.", "--path cannot be used with --method token")
	}
	fields, err := inv.LoginFields(method, o.args)
	if err != nil {
		return err
	}
	var token client.Token // a login needs none
	if method.Name == "token" {
		token = client.NewToken(strings.TrimSpace(fields["token"]))
	}
	return inv.With(inv.ConnectAs(token), func(ctx context.Context, c *client.Client) error {
		answer, err := sendLogin(ctx, inv, c, method, o.mount, fields)
		if err != nil {
			return err
		}
		if method.Name == "token" {
			answer, err = ownAuth(answer, token)
		} else {
			answer, err = cli.SecondFactor(ctx, inv, c, answer, o.code)
		}
		if err != nil {
			return err
		}
		if answer.Auth == nil {
			return exit.Fail(exit.Server, errNoToken, "Check what is mounted there with 'conclave auth list'.")
		}
		return loggedIn(inv, o, answer)
	})
}

// sendLogin sends the credentials. For the token method it only looks the token up.
func sendLogin(ctx context.Context, inv *cli.Invocation, c *client.Client, m cli.LoginMethod, mount string, fields map[string]string) (*client.Answer, error) {
	if m.Name == "token" {
		return c.Paths.Read(ctx, "auth/token/lookup-self", client.PathOptions{})
	}
	if mount = strings.TrimPrefix(strings.Trim(mount, "/"), "auth/"); mount == "" {
		mount = m.Name
	}
	if m.Meet != nil {
		return m.Meet(ctx, inv, c, mount, fields)
	}
	path, body, err := m.Request(ctx, inv, fields)
	if err != nil {
		return nil, err
	}
	return c.Paths.Write(ctx, "auth/"+mount+"/"+path, body, client.PathOptions{})
}

var errNoToken = errors.New("logging in: the response contains no token")

// ownAuth converts a token lookup into a login response.
func ownAuth(a *client.Answer, token client.Token) (*client.Answer, error) {
	var own struct {
		Accessor  string            `json:"accessor"`
		Policies  []string          `json:"policies"`
		Inherited []string          `json:"identity_policies"`
		Meta      map[string]string `json:"meta"`
		TTL       int64             `json:"ttl"`
		Renewable bool              `json:"renewable"`
		EntityID  string            `json:"entity_id"`
		Type      string            `json:"type"`
		Orphan    bool              `json:"orphan"`
		NumUses   uint64            `json:"num_uses"`
	}
	if err := a.Decode(&own); err != nil {
		return nil, err
	}
	policies := sliceops.SortedSet(append(own.Policies, own.Inherited...))
	out := *a
	out.Data = client.Value{}
	out.Auth = &client.Auth{Token: token, Accessor: own.Accessor, Policies: policies, Metadata: own.Meta,
		LeaseDuration: cli.DurationOf(own.TTL), Renewable: own.Renewable, EntityID: own.EntityID, Type: own.Type, Orphan: own.Orphan, NumUses: own.NumUses}
	return &out, nil
}

// loggedIn stores the token, or prints it.
func loggedIn(inv *cli.Invocation, o loginFlags, a *client.Answer) error {
	inv.Warn(a.Warnings)
	if o.noStore || o.field != "" {
		if !o.noStore {
			if _, err := store(inv, o, a); err != nil {
				return err
			}
		}
		quiet := *a
		quiet.Warnings = nil // already printed
		return answers.Render(inv, &quiet, "", o.field)
	}
	path, err := store(inv, o, a)
	if err != nil {
		return err
	}
	switch text, _ := inv.Env("CONCLAVE_TOKEN"); {
	case inv.TokenFile != "":
		show.Tell(inv.Err, "warning", "--token-file takes precedence over the token that was just stored.")
	case strings.TrimSpace(text) != "":
		show.Tell(inv.Err, "", "CONCLAVE_TOKEN is set. This login takes precedence until 'conclave logout'.")
	}
	view := struct {
		StoredIn string `json:"stored_in"`
		answers.AuthView
	}{path, *answers.ViewAuth(a.Auth)}
	view.Token = ""
	return inv.Render(view, func(out io.Writer) {
		show.Row(out, "token stored in", path)
		answers.TableAuth(out, &view.AuthView)
	})
}

// LogoutCommand is "conclave logout".
func LogoutCommand(inv *cli.Invocation) *cobra.Command {
	revoke := true
	cmd := &cobra.Command{
		Use:   "logout",
		Short: "Revoke the stored token and delete it",
		Long: `Revoke the token that 'conclave login' stored, and remove it from this machine.
With --revoke=false it is only removed, and no cluster is needed.`,
		Example: `  conclave logout
  conclave logout --revoke=false`,
		Args: cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error { return logout(inv, revoke) },
	}
	cmd.Flags().BoolVar(&revoke, "revoke", true, "also revoke the token in the cluster")
	return cmd
}

func logout(inv *cli.Invocation, revoke bool) error {
	path := inv.LoginPath()
	done := "There was no stored token."
	if _, err := os.Lstat(path); path != "" && !errors.Is(err, fs.ErrNotExist) {
		if revoke {
			if err := revokeStored(inv); err != nil {
				return err
			}
		}
		if err := os.Remove(path); err != nil {
			return exit.Fail(exit.Usage, fmt.Errorf("removing the stored token: %w", err), "Remove it manually.")
		}
		if err := os.Remove(tokenfile.BeforeFile(inv.Env)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return exit.Fail(exit.Usage, fmt.Errorf("removing the stored login details: %w", err), "Remove it manually.")
		}
		done = "Removed " + path + "."
	}
	if stronger := inv.TokenSource(); stronger != "" {
		show.Tell(inv.Err, "warning", stronger+" is set, so later commands use that token; run 'unset CONCLAVE_TOKEN' to stop that.")
	}
	return inv.Render(map[string]string{"done": done}, func(out io.Writer) { show.Row(out, done) })
}

// revokeStored revokes the stored token. A token that the cluster no longer knows counts as revoked.
func revokeStored(inv *cli.Invocation) error {
	token, err := inv.StoredToken()
	if err != nil || token.IsZero() {
		return err
	}
	err = inv.With(inv.ConnectAs(token), func(ctx context.Context, c *client.Client) error {
		_, err := c.Paths.Write(ctx, "auth/token/revoke-self", nil, client.PathOptions{})
		return err
	})
	if err == nil || errors.Is(err, client.ErrUnauthenticated) {
		return nil
	}
	code := exit.Code(err)
	return exit.Fail(code, err, "The token is still stored. 'conclave logout --revoke=false' deletes it locally; it then stays valid until it expires.")
}
