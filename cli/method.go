package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/suggest"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// A LoginMethod is the client side of an auth method.
type LoginMethod struct {
	Name string
	// Fields are the accepted arguments; needs are the required ones.
	Fields, needs []string
	// Secret is the field that is prompted for and never an argument. secretName is its name in messages.
	Secret, secretName string
	// Path returns the login path within the mount.
	Path func(fields map[string]string) string
	// Help describes the method's arguments and prompts in 'conclave login --help'.
	Help string
	// Prove builds the login request for a method without a Secret, from its arguments and the workload's own credentials.
	Prove func(ctx context.Context, inv *Invocation, fields map[string]string) (map[string]string, error)
	// Meet performs an interactive login of several steps, instead of one request. mount is below auth/. Such a method cannot be
	// used for automatic logins.
	Meet func(ctx context.Context, inv *Invocation, c *client.Client, mount string, fields map[string]string) (*client.Answer, error)
}

func loginPath(map[string]string) string { return "login" }

// LoginMethods are the auth methods that the CLI supports directly; others need "conclave api write".
var LoginMethods = []LoginMethod{
	{Name: "token", Secret: "token", secretName: "token", Help: "prompts for the token"},
	{Name: "userpass", Fields: []string{"username"}, needs: []string{"username"}, Secret: "password", secretName: "password",
		Help: "username=NAME; prompts for the password", Path: func(f map[string]string) string { return "login/" + f["username"] }},
	{Name: "approle", Fields: []string{"role_id"}, needs: []string{"role_id"}, Secret: "secret_id", secretName: "secret id", Path: loginPath,
		Help: "role_id=ID; prompts for the secret id"},
	{Name: "jwt", Fields: []string{"role"}, Secret: "jwt", secretName: "JWT", Path: loginPath,
		Help: "role=NAME, unless the mount has a default; prompts for the JWT"},
	{Name: "ldap", Fields: []string{"username"}, needs: []string{"username"}, Secret: "password", secretName: "password",
		Help: "username=NAME; prompts for the password", Path: func(f map[string]string) string { return "login/" + f["username"] }},
	{Name: "oidc", Fields: []string{"role", "callbackmode", "port"}, Meet: loginWithOIDC,
		Help: "role=NAME, unless the mount has a default; opens a browser, or shows a device code"},
	{Name: "github", Secret: "token", secretName: "personal access token", Path: loginPath, Help: "prompts for the personal access token"},
	{Name: "cert", Fields: []string{"name"}, Path: loginPath, Prove: proveCertificate,
		Help: "name=ROLE, or the first that matches; needs --client-cert and --client-key"},
	{Name: "kubernetes", Fields: []string{"role", "token_path"}, needs: []string{"role"}, Path: loginPath, Prove: proveKubernetes,
		Help: "role=NAME; reads the pod's token, or the one in token_path=FILE"},
	{Name: "aws", Fields: []string{"role", "header_value", "region"}, needs: []string{"role"}, Path: loginPath, Prove: proveAWS,
		Help: "role=NAME, and header_value=ID or region=REGION if needed; signs with the default AWS credentials"},
	{Name: "gcp", Fields: []string{"role"}, needs: []string{"role"}, Path: loginPath, Prove: proveGCP,
		Help: "role=NAME; uses Application Default Credentials"},
	{Name: "azure", Fields: []string{"role", "resource", "client_id"}, needs: []string{"role"}, Path: loginPath, Prove: proveAzure,
		Help: "role=NAME, and resource=URL or client_id=ID if needed; uses the workload or managed identity"},
}

// Arguments returns the names that are accepted before "=".
func (m LoginMethod) Arguments() []string {
	if m.Secret == "" {
		return m.Fields
	}
	return append(slices.Clone(m.Fields), m.Secret)
}

// MethodFirst takes the method from the first argument, as in "userpass alice".
func MethodFirst(method string, args []string) (string, []string) {
	if len(args) > 0 && slices.ContainsFunc(LoginMethods, func(m LoginMethod) bool { return m.Name == args[0] }) {
		return args[0], args[1:]
	}
	return method, args
}

// NameFirst treats a bare first argument as the login name: "alice" is username=alice.
func NameFirst(method string, args []string) []string {
	m, err := FindMethod(method)
	if err != nil || len(m.Fields) == 0 || len(args) == 0 || strings.Contains(args[0], "=") || args[0] == "-" {
		return args
	}
	return append([]string{m.Fields[0] + "=" + args[0]}, args[1:]...)
}

// FindMethod returns the auth method with the given name.
func FindMethod(name string) (LoginMethod, error) {
	var names []string
	for _, m := range LoginMethods {
		if m.Name == name {
			return m, nil
		}
		names = append(names, m.Name)
	}
	return LoginMethod{}, exit.UsageError("Use one of "+strings.Join(names, ", ")+". For any other auth method, use "+
		"'conclave api write auth/MOUNT/login' and its fields.",
		"unknown --method %q", name)
}

// LoginFields parses a method's arguments and reads its secret.
func (inv *Invocation) LoginFields(m LoginMethod, args []string) (map[string]string, error) {
	fields, source := map[string]string{}, ""
	for _, arg := range args {
		name, value, found := strings.Cut(arg, "=")
		_, twice := fields[name]
		switch {
		case !found && m.Name == "token":
			return nil, wordError(m, args)
		case !found || name == "":
			return nil, exit.UsageError("Write name=value.", "a login argument is not name=value")
		case twice, name == m.Secret && source != "":
			return nil, exit.UsageError("", "%s is given twice", name)
		case name == m.Secret && value == "":
			return nil, exit.UsageError("Omit it to be prompted for it.", "%s is empty", name)
		case name == m.Secret:
			source = value
		case !slices.Contains(m.Fields, name):
			if other := methodWith(name); m.Name == "token" && other != "" {
				return nil, exit.UsageError("Write the method first: 'conclave login "+other+" …'.", "%s belongs to the %s auth method", name, other)
			}
			return nil, exit.UsageError("It takes "+strings.Join(m.Arguments(), ", ")+".", "the %s auth method has no field %q", m.Name, name)
		default:
			if file, isFile := strings.CutPrefix(value, "@"); isFile {
				text, err := readSecretFile(file)
				if err != nil {
					return nil, exit.UsageError("", "reading %s: %w", name, err)
				}
				value = strings.TrimSpace(text)
			}
			fields[name] = value
		}
	}
	for _, name := range m.needs {
		if fields[name] == "" {
			return nil, exit.UsageError(fmt.Sprintf("Write 'conclave login %s %s'.", m.Name, strings.ToUpper(name)),
				"the %s auth method needs %s", m.Name, name)
		}
	}
	if strings.Contains(fields["username"], "/") {
		return nil, exit.UsageError("", "a username must not contain a slash")
	}
	if m.Secret == "" {
		return fields, nil
	}
	text, err := inv.Credential(m.secretName, source)
	if m.Secret != "password" { // only a password may begin or end with a space
		text = strings.TrimSpace(text)
	}
	fields[m.Secret] = text
	return fields, err
}

// Request returns the login path within the mount, and the body, for the fields from LoginFields.
func (m LoginMethod) Request(ctx context.Context, inv *Invocation, fields map[string]string) (path string, body map[string]string, err error) {
	body = fields
	if m.Prove != nil {
		body, err = m.Prove(ctx, inv, fields)
	}
	return m.Path(fields), body, err
}

// wordError explains a word that is neither a method nor name=value. It may be a token, so it is not repeated.
func wordError(m LoginMethod, args []string) error {
	for _, other := range LoginMethods {
		if textfile.Distance(args[0], other.Name) <= suggest.Closest(other.Name) {
			return exit.UsageError("Did you mean 'conclave login "+other.Name+"'?", "the first argument is not an auth method")
		}
	}
	err := ArgvError(m.secretName)
	return exit.Fail(exit.Usage, err, exit.Hint(err)+" To log in with a password, use 'conclave login userpass NAME'.")
}

// methodWith returns the method that has a field of this name, or "" if none or several do. Of methods with the same arguments,
// it returns the first.
func methodWith(field string) string {
	var found LoginMethod
	for _, m := range LoginMethods {
		if m.Name != "token" && slices.Contains(m.Arguments(), field) && !slices.Equal(m.Arguments(), found.Arguments()) {
			if found.Name != "" {
				return ""
			}
			found = m
		}
	}
	return found.Name
}
