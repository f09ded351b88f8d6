package main

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/client"
)

// Commands that programs depend on log in by themselves. The words are those behind 'conclave login', and the credential is
// in a file, which is read anew for each login. They come from --login, from CONCLAVE_LOGIN, or from the project file. The last
// counts only where nobody is logged in, so that a developer goes on as who he is.

const loginManual = `With --login the command logs in by itself, as 'conclave login' does: 'approle role_id=ID
secret_id=@FILE', 'jwt role=NAME jwt=@FILE', 'userpass username=NAME password=@FILE'. path=MOUNT
names another mount than that of the method's name. Each login reads the files anew.`

// An ownLogin is what is said about this.
type ownLogin struct {
	allowed bool   // the command that runs has --login
	words   string // of the flag
	project string // of the project file
}

func (o *ownLogin) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.words, "login", "", "log in by `METHOD` and its fields, such as 'approle role_id=ID secret_id=@FILE' (env CONCLAVE_LOGIN)")
	completeWith(cmd, "login", func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		return []string{"approle", "jwt", "userpass"}, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	})
}

// ownWords are the words of the login that counts, and where they stand; "" is none: there is a token.
func (inv *invocation) ownWords() (words, where string, err error) {
	o := inv.ownLogin
	fromEnv, _ := inv.env("CONCLAVE_LOGIN")
	switch {
	case !o.allowed:
		return "", "", nil
	case o.words != "" && inv.tokenFile != "":
		return "", "", usageError("Leave one of them out.", "--login gets a token, and --token-file names one")
	case o.words != "":
		return o.words, "--login", nil
	case inv.tokenFile != "":
		return "", "", nil
	case strings.TrimSpace(fromEnv) != "":
		return fromEnv, "CONCLAVE_LOGIN", nil
	case o.project == "":
		return "", "", nil
	}
	token, err := inv.token()
	if err != nil || !token.IsZero() {
		return "", "", err
	}
	return o.project, "login in the project file", nil
}

// ownMethod takes the words of a login apart. where says in errors where they stand.
func ownMethod(words, where string) (m loginMethod, mount string, fields []string, err error) {
	method, args := methodFirst("", strings.Fields(words))
	if m, err = findMethod(method); err != nil || m.name == "token" {
		return m, "", nil, usageError("Write 'approle role_id=ID secret_id=@FILE', or the same with jwt or userpass. For a token use --token-file.", "%s begins with no method to log in by", where)
	}
	mount = m.name
	for _, arg := range args {
		if at, isMount := strings.CutPrefix(arg, "path="); isMount {
			mount = at
		} else {
			fields = append(fields, arg)
		}
	}
	return m, mount, nameFirst(m.name, fields), nil
}

// logsIn returns how the command logs in by itself; nil: it does not.
func (inv *invocation) logsIn() (*client.Login, error) {
	words, where, err := inv.ownWords()
	if err != nil || words == "" {
		return nil, err
	}
	m, mount, fields, err := ownMethod(words, where)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(fields, func(arg string) bool { return strings.HasPrefix(arg, m.secret+"=@") }) {
		return nil, usageError("Write "+m.secret+"=@FILE: the file is read for each login.", "%s names no file with the %s", where, m.secretName)
	}
	if _, err := inv.loginFields(m, fields); err != nil { // now, and not only when the first token is needed
		return nil, usageError("Write it as behind 'conclave login', with a file that is there and holds the "+m.secretName+".", "%s: %w", where, err)
	}
	login := client.LoginBy(mount, func() (string, map[string]string, error) {
		filled, err := inv.loginFields(m, fields)
		if err != nil {
			return "", nil, err
		}
		return m.path(filled), filled, nil
	})
	return &login, nil
}

// lasting returns a client that has a token for as long as it is open. That is c if it logs in by itself. Otherwise the user's token
// is renewed, and read again when it has ended.
func (inv *invocation) lasting(c *client.Client) (*client.Client, error) {
	if words, _, err := inv.ownWords(); err != nil || words != "" {
		return c, err
	}
	return inv.connectBy(inv.nodes(), func(cfg *client.Config) { cfg.Login = client.TokenFrom(inv.token) })
}

// logsInItself tells whether the tokens of the command come from a login of its own.
func (inv *invocation) logsInItself() bool {
	words, _, err := inv.ownWords()
	return err == nil && words != ""
}

// replaceable tells whether another token can take the place of one that has ended: by a login, or in a file.
func (inv *invocation) replaceable() bool {
	return inv.logsInItself() || inv.tokenFile != "" || inv.tokenSource() == ""
}

// offlineKey is what opens copies for --offline: the token, or what a login of the command has in its place at each start.
func (inv *invocation) offlineKey() (string, error) {
	words, where, err := inv.ownWords()
	if err != nil {
		return "", err
	}
	if words == "" {
		token, err := inv.token()
		return token.Reveal(), err
	}
	m, _, args, err := ownMethod(words, where)
	if err != nil {
		return "", err
	}
	if m.name != "approle" { // a password can be guessed, and a JWT is another one each time
		return "", usageError("Log in by approle, or use a token.", "--offline cannot encrypt its copy with a login by %s", m.name)
	}
	fields, err := inv.loginFields(m, args)
	return fields["role_id"] + " " + fields["secret_id"], err
}

// logOut ends the tokens that a login of the command has brought.
func (inv *invocation) logOut(c *client.Client) {
	if !inv.logsInItself() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), revokeTimeout)
	defer cancel()
	_ = c.Logout(ctx) // it ends by itself a little later
}

// complaints are what the SDK could not do by itself. Each is said once, until something else is wrong.
type complaints struct {
	inv  *invocation
	mu   sync.Mutex
	last string // guarded by mu
}

func (inv *invocation) complaints() *slog.Logger { return slog.New(&complaints{inv: inv}) }

// Enabled implements slog.Handler.
func (*complaints) Enabled(context.Context, slog.Level) bool { return true }

// WithAttrs implements slog.Handler. The SDK uses neither this nor groups.
func (c *complaints) WithAttrs([]slog.Attr) slog.Handler { return c }

// WithGroup implements slog.Handler.
func (c *complaints) WithGroup(string) slog.Handler { return c }

// Handle implements slog.Handler.
func (c *complaints) Handle(_ context.Context, r slog.Record) error {
	text := strings.TrimSuffix(r.Message, ".")
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "error" {
			text += ": " + a.Value.String()
		}
		return true
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	if text != c.last {
		c.last = text
		tell(c.inv.err, "warning", text)
	}
	return nil
}
