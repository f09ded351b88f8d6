// Package sshcmd holds "conclave ssh": logging in with a temporary key, and the subcommands that do more than call one route.
package sshcmd

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/child"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// The roles that init creates, and that the other commands use by default.
const (
	userRole = "users"
	hostRole = "hosts"
)

type login struct {
	inv        *cli.Invocation
	mount      offer.MountFlag
	hostMount  string
	role       string
	principals []string
}

// Command is "conclave ssh". The engine itself declares the other subcommands.
func Command(inv *cli.Invocation) *cobra.Command {
	l := &login{inv: inv}
	cmd := cli.Group("ssh [USER@]HOST [-- ARGUMENT...]", "Log in to a host with a certificate, or manage the SSH CA",
		`Log in to a host with a certificate, or manage the SSH CA.

With a host, it generates a key in memory, has it signed, and runs ssh. The key is never
written to a file. The arguments after -- go to ssh, and the exit code is that of ssh.
ssh gets the current revocation list, so it rejects a host whose certificate or key is revoked.
If a host has the name of a subcommand, write USER@HOST.`,
		initCommand(inv), hostCommand(inv), knownHostsCommand(inv),
		cli.Group("cert", "Show signed certificates", "Show signed certificates.", list(inv)))
	cmd.Example = `  conclave ssh web1.example.com
  conclave ssh deploy@web1.example.com --role deploy -- -p 2222 uptime`
	group := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch dash := cmd.ArgsLenAtDash(); {
		case len(args) == 0, len(args) > 1 && dash < 0 && !strings.ContainsAny(args[0], "@.:"): // more likely a mistyped subcommand
			return group(cmd, args)
		case dash == 0, dash > 1, dash < 0 && len(args) > 1, args[0] == "":
			return exit.UsageError("For example: conclave ssh web1.example.com -- uptime", "name one host, and put -- before the arguments of ssh")
		}
		return l.run(args[0], args[1:])
	}
	l.mount.Add(cmd, "ssh")
	cmd.Flags().StringVar(&l.hostMount, "host-mount", "", hostMountHelp)
	cmd.Flags().StringVar(&l.role, "role", userRole, "`NAME` of the role that signs the key")
	cmd.Flags().StringArrayVar(&l.principals, "principal", nil, "request this `NAME` instead of USER or the role's default; repeatable")
	return cmd
}

func (l *login) run(destination string, args []string) error {
	if runtime.GOOS == "windows" {
		return exit.UsageError("Sign a key file with 'conclave ssh sign', or use WSL.", "OpenSSH for Windows cannot use an agent on a Unix socket")
	}
	if l.role == "" || strings.Contains(l.role, "/") {
		return exit.UsageError("List the roles with 'conclave ssh role list'.", "--role must be the name of a role")
	}
	program, err := child.Find("ssh")
	if err != nil {
		return err
	}
	if at := strings.LastIndex(destination, "@"); at > 0 && len(l.principals) == 0 {
		l.principals = []string{strings.TrimPrefix(destination[:at], "ssh://")}
	}
	keys, krl, err := l.credentials()
	if err != nil {
		return err
	}
	socket, stop, err := serve(keys)
	if err != nil {
		return fmt.Errorf("starting an SSH agent for the key: %w", err)
	}
	revoked := filepath.Join(filepath.Dir(socket), "krl")
	if err := writeRevokedHosts(revoked, krl, program, append([]string{destination}, args...)); err != nil {
		return errors.Join(err, stop())
	}
	// The first value of an option wins, so the user's configuration cannot hide this agent. A jump host's ssh finds it by the variable.
	running := &child.Command{Program: program,
		Argv: slices.Concat([]string{"ssh", "-o", "IdentityAgent=SSH_AUTH_SOCK", "-o", "IdentitiesOnly=no",
			"-o", `RevokedHostKeys="` + revoked + `"`, destination}, args),
		Environment: func() []string {
			return append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SSH_AUTH_SOCK=") }), "SSH_AUTH_SOCK="+socket)
		}}
	finish, err := running.Outputs()
	if err != nil {
		return errors.Join(err, stop())
	}
	status, err := running.Run()
	err = errors.Join(err, finish())
	if err := errors.Join(err, stop()); err != nil {
		return err
	}
	return running.EndLike(status)
}

// credentials returns an agent with a signed key, and the KRL of the hosts' CA.
func (l *login) credentials() (keys agent.Agent, krl []byte, err error) {
	err = l.inv.WithCluster(func(ctx context.Context, c *client.Client) (err error) {
		if err := l.mount.Mistaken(ctx, c, "ssh"); err != nil {
			return err
		}
		if krl, err = download(ctx, c, hostMount(l.hostMount, l.mount).In("krl")); err != nil {
			return err
		}
		keys, err = l.signedKey(ctx, c)
		return err
	})
	return keys, krl, err
}

// writeRevokedHosts writes the file for RevokedHostKeys. ssh takes only one such file, so this one also gets the entries of the
// file that the user has configured for these arguments.
func writeRevokedHosts(file string, krl []byte, program string, args []string) error {
	ctx := context.Background()
	out, _ := runTool(ctx, program, append([]string{"-G"}, args...)...) // after a failure, ssh itself fails in the same way, and says why
	configured := settingsOf(out)["revokedhostkeys"]
	if len(configured) == 0 {
		return os.WriteFile(file, krl, 0o600)
	}
	own, err := bounded.Data.ReadFile(configured[0])
	if err != nil {
		return fmt.Errorf("reading the RevokedHostKeys of your ssh configuration: %w", err)
	}
	var header struct { // see PROTOCOL.krl in OpenSSH
		Magic                [8]byte
		Format               uint32
		Version, Date, Flags uint64
		Reserved, Comment    string
		Sections             []byte `ssh:"rest"`
	}
	if ssh.Unmarshal(own, &header) == nil && string(header.Magic[:]) == "SSHKRL\n\x00" {
		return os.WriteFile(file, slices.Concat(krl, header.Sections), 0o600)
	}
	if err := os.WriteFile(file, krl, 0o600); err != nil {
		return err
	}
	if _, err := runTool(ctx, "ssh-keygen", "-k", "-u", "-f", file, "--", configured[0]); err != nil {
		return fmt.Errorf("adding the RevokedHostKeys of your ssh configuration: %w", err)
	}
	return nil
}

// signedKey returns an agent with a new key and its certificate.
func (l *login) signedKey(ctx context.Context, c *client.Client) (agent.Agent, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	key, err := ssh.NewPublicKey(public)
	if err != nil {
		return nil, err
	}
	body := map[string]any{"public_key": string(ssh.MarshalAuthorizedKey(key))}
	if len(l.principals) > 0 {
		body["valid_principals"] = strings.Join(l.principals, ",")
	}
	cert, err := sign(ctx, c, l.mount.In("sign", l.role), body)
	if err != nil {
		return nil, err
	}
	keys := agent.NewKeyring()
	return keys, keys.Add(agent.AddedKey{PrivateKey: private, Certificate: cert, Comment: "conclave"})
}

// sign requests a certificate.
func sign(ctx context.Context, c *client.Client, path string, body map[string]any) (*ssh.Certificate, error) {
	var signed struct {
		Key string `json:"signed_key"`
	}
	if err := answers.Write(ctx, c, path, body, &signed); err != nil {
		return nil, err
	}
	cert := parseCertificate([]byte(signed.Key))
	if cert == nil {
		return nil, errors.New("the response contains no SSH certificate")
	}
	return cert, nil
}

// parseCertificate returns nil if the text is not a certificate.
func parseCertificate(text []byte) *ssh.Certificate {
	key, _, _, _, _ := ssh.ParseAuthorizedKey(text)
	cert, _ := key.(*ssh.Certificate)
	return cert
}

// serve serves an agent on a socket that only this user can reach, until stop is called.
func serve(keys agent.Agent) (socket string, stop func() error, _ error) {
	dir, err := os.MkdirTemp("", "conclave-ssh-") // mode 0700
	if err != nil {
		return "", nil, err
	}
	socket = filepath.Join(dir, "agent")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return "", nil, errors.Join(err, os.Remove(dir))
	}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_ = agent.ServeAgent(keys, conn) // it returns when ssh disconnects, and ssh reports failed requests
			}()
		}
	}()
	return socket, func() error { return errors.Join(listener.Close(), os.RemoveAll(dir)) }, nil
}
