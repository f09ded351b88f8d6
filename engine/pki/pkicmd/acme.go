package pkicmd

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/engine/internal/setup"
)

// acmeAccess is what an ACME client needs.
type acmeAccess struct {
	Directory string `json:"directory"`
	ID        string `json:"id,omitempty"`
	Key       string `json:"key,omitempty"`
}

func (a *acmeAccess) locate(s setup.Session, mount *offer.MountFlag, path string) error {
	var cluster struct{ Path string }
	err := s.Read(mount.In("config/cluster"), &cluster)
	a.Directory = cluster.Path + "/" + path
	return err
}

func (a *acmeAccess) render(inv *cli.Invocation) error {
	return inv.Render(a, func(out io.Writer) {
		show.Row(out, "directory", a.Directory)
		if a.ID != "" {
			show.Row(out, "id", a.ID)
			show.Row(out, "key", a.Key)
		}
	})
}

func acmeEnableCommand(inv *cli.Invocation) *cobra.Command {
	var (
		mount    offer.MountFlag
		noEAB    bool
		networks []string
		resolver string
	)
	cmd := &cobra.Command{
		Use:   "enable ROLE",
		Short: "Serve ACME for a role",
		Long: `Serve ACME with the names and the lifetime of one role, and print the directory's URL. No other
role is served. Each client registers once, with a key from 'conclave pki acme eab'.

With --no-eab, whoever reaches the cluster and controls a name that the role allows gets a
certificate for it. MOUNT/config/acme has all settings.`,
		Example: "  conclave pki acme enable web\n  conclave pki acme enable web --no-eab --permit 10.0.0.0/8",
		Args:    cli.ExactArgs("ROLE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			config := object{"enabled": true, "default_directory_policy": "role:" + args[0], "allowed_roles": args, "eab_policy": "always-required"}
			if noEAB {
				config["eab_policy"] = "not-required"
			}
			if cli.Changed(cmd, "permit") {
				config["challenge_permitted_ip_ranges"] = networks
			}
			if cli.Changed(cmd, "dns-resolver") {
				config["dns_resolver"] = resolver
			}
			var access acmeAccess
			if err := setup.Run(inv, func(s setup.Session) error {
				if err := s.Write(mount.In("config/acme"), config, nil); err != nil {
					return err
				}
				return access.locate(s, &mount, "acme/directory")
			}); err != nil {
				return err
			}
			return access.render(inv)
		},
	}
	mount.Add(cmd, "pki")
	cmd.Flags().BoolVar(&noEAB, "no-eab", false, "let clients register without external account binding")
	cmd.Flags().StringSliceVar(&networks, "permit", nil, "validation connects only to this `NETWORK`; repeatable (default: all but loopback and link-local)")
	cmd.Flags().StringVar(&resolver, "dns-resolver", "", "DNS server for validation, as `IP:PORT` (default: the nodes' resolver)")
	return cmd
}

func eabCommand(inv *cli.Invocation) *cobra.Command {
	var mount offer.MountFlag
	var role string
	cmd := &cobra.Command{
		Use:     "eab",
		Short:   "Create a key with which one ACME client can register",
		Long:    "Create a key for external account binding, with which one ACME account can register. You become the owner of its certificates.",
		Example: "  conclave pki acme eab",
		Args:    cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			var access acmeAccess
			directory := "acme/"
			if role != "" {
				directory = "roles/" + role + "/" + directory
			}
			if err := setup.Run(inv, func(s setup.Session) error {
				if err := access.locate(s, &mount, directory+"directory"); err != nil {
					return err
				}
				return s.Write(mount.In(directory+"new-eab"), nil, &access)
			}); err != nil {
				return err
			}
			return access.render(inv)
		},
	}
	mount.Add(cmd, "pki")
	cmd.Flags().StringVar(&role, "role", "", "for the directory of the role with this `NAME` (default: the mount's directory)")
	return cmd
}
