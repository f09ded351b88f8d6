package logincmd

import (
	"bufio"
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/tokenfile"
)

// store saves a login with its method.
func store(inv *cli.Invocation, o loginFlags, a *client.Answer) (string, error) {
	path, err := inv.StoreToken(a.Auth.Token)
	if err != nil {
		return "", err
	}
	if here, _ := tokenfile.Default(inv.Env); here.TokenFile != path {
		inv.Warn([]string{"this folder still uses the cluster at " + here.Addresses[0] + "; 'conclave init --address ADDRESS' selects another"})
	}
	// The others may be secret, or name files.
	args := slices.DeleteFunc(slices.Clone(o.args), func(arg string) bool { return !strings.HasPrefix(arg, "username=") && !strings.HasPrefix(arg, "role=") })
	return path, tokenfile.RecordMethod(path, o.method, o.mount, args)
}

// repeated returns the arguments of the stored login, or nil. What is piped into a bare "conclave login" is always a token.
func repeated(inv *cli.Invocation, o *loginFlags) (args []string) {
	l, err := tokenfile.Read(inv.LoginPath())
	if err != nil || l.Method == "token" || l.Method+l.URL == "" {
		return nil
	}
	if !inv.InIsTerminal {
		in := bufio.NewReader(inv.In)
		inv.In = in
		if hasInput(in) {
			return nil
		}
	}
	args, o.mount = append([]string{cmp.Or(l.Method, l.URL)}, l.Args...), cmp.Or(o.mount, l.Mount)
	show.Tell(inv.Err, "", "Logging in as before: conclave login "+show.Printable(strings.Join(args, " ")))
	return args
}

func hasInput(in *bufio.Reader) bool {
	_, err := in.Peek(1)
	return err == nil
}
