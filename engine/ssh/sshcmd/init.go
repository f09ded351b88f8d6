package sshcmd

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine/internal/setup"
)

type initializer struct {
	inv                       *cli.Invocation
	mount                     offer.MountFlag
	auth, principals, domains []string
}

func initCommand(inv *cli.Invocation) *cobra.Command {
	s := &initializer{inv: inv}
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Set up an SSH CA and its roles",
		Long: `Enable the SSH engine, generate an Ed25519 CA key, and create the role "users" and, with
--domain, the role "hosts". Whatever exists already is left as it is.

With --auth, whoever is named root at that auth method gets a certificate for root.`,
		Example: `  conclave ssh init --auth userpass
  conclave ssh init --principal deploy --domain example.com`,
		Args: cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error { return s.run() },
	}
	s.mount.Add(cmd, "ssh")
	cmd.Flags().StringArrayVar(&s.auth, "auth", nil, "users get their name at the auth method at this `PATH` as a principal; repeatable")
	cmd.Flags().StringArrayVar(&s.principals, "principal", nil, "all users of the role may request this `NAME`, or identity template; repeatable")
	cmd.Flags().StringArrayVar(&s.domains, "domain", nil, "sign host certificates for names below this `DOMAIN`; repeatable")
	return cmd
}

func (s *initializer) run() error {
	if len(s.auth)+len(s.principals)+len(s.domains) == 0 {
		return exit.UsageError("For example: conclave ssh init --auth userpass", "say who gets certificates, with --auth, --principal or --domain")
	}
	var ca struct {
		Public string `json:"public_key"`
	}
	err := setup.Run(s.inv, func(session setup.Session) error {
		roles, err := s.roles(session)
		if err != nil {
			return err
		}
		if err := session.Enable(s.mount.In(), "ssh", nil); err != nil {
			return err
		}
		if err := session.Create(s.mount.In("config/ca"), client.ErrInvalid, map[string]any{"key_type": "ed25519"}); err != nil {
			return err
		}
		for _, name := range show.SortedKeys(roles) {
			if err := session.Create(s.mount.In("roles", name), client.ErrNotFound, roles[name]); err != nil {
				return err
			}
		}
		return session.Read(s.mount.In("config/ca"), &ca)
	})
	if err != nil {
		return err
	}
	show.Tell(s.inv.Err, "", "run 'conclave ssh setup-host' on each host; it needs the capability read on "+s.mount.In("trust")+
		", and users need update on "+s.mount.In("sign", userRole))
	return s.inv.Render(ca, func(out io.Writer) { show.Row(out, strings.TrimSpace(ca.Public)) })
}

// roles returns the roles to create, by name.
func (s *initializer) roles(session setup.Session) (map[string]map[string]any, error) {
	users := s.principals
	for _, path := range s.auth {
		var methods map[string]struct{ Accessor string }
		if err := session.Read("sys/auth", &methods); err != nil {
			return nil, err
		}
		method, ok := methods[strings.TrimPrefix(strings.Trim(path, "/"), "auth/")+"/"]
		if !ok {
			return nil, exit.Fail(exit.NotFound, fmt.Errorf("no auth method is enabled at %s", path), "List them with 'conclave auth list'.")
		}
		users = append(users, "{{identity.entity.aliases."+method.Accessor+".name}}")
	}
	roles := map[string]map[string]any{}
	if len(users) > 0 {
		roles[userRole] = map[string]any{"allow_user_certificates": true, "allowed_users": strings.Join(users, ","), "allowed_users_template": true,
			"ttl": "30m", "max_ttl": "12h", "default_extensions": map[string]string{"permit-pty": ""}, "allowed_extensions": "permit-pty",
			"allowed_critical_options": "force-command,source-address"}
	}
	if len(s.domains) > 0 {
		roles[hostRole] = map[string]any{"allow_host_certificates": true, "allowed_domains": strings.Join(s.domains, ","), "allow_subdomains": true}
	}
	return roles, nil
}
