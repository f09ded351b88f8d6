package main

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/described"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/agentcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/alertcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/approvalcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/auditcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/devcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/envcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/identitycmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/incidentcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/insightcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/leasecmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/logincmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/mfacmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/migratecmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/mountcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/operatorcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/partnercmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/pathcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/policycmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/projectcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/quotacmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/reportcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/reviewcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/rotationcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/rulecmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/runcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/scancmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/servercmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/setupcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/synccmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/tokencmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/transitcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/uicmd"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/internal/command/spelling"
	"github.com/conclave-secrets/conclave/server"
)

const rootHelp = `Conclave is a highly available secrets store: replicated with Raft, sealed with
Shamir key shares, and compatible with Vault's HTTP API.

Try it with 'conclave dev', which runs a whole cluster on this machine. For a
real one, start 'conclave server' on the first machine, and then use 'conclave
operator init', 'unseal' and 'join-token'.

Each line below names a command's main subcommands: 'conclave kv get', 'conclave transit key
rotate'. Most things have list, read, write (which creates or updates) and delete.

Exit codes: 0 ok, 1 usage, 2 server or network, 3 denied, 4 not found,
5 conflict, 6 sealed or no leader, 7 begun and not finished, 8 a check failed (scan,
audit rule test, transit verify), 9 and 10 'conclave operator diagnose' found warnings or something critical.
'conclave status' has others: 0 the node can answer, 1 error, 2 sealed, 3 unsealed but unable to answer.`

// commands builds the command tree. The commands of engines and auth methods come from the catalogue, and renames arranges them all.
func commands(inv *cli.Invocation) *cobra.Command {
	root := cli.Group("conclave", "A replicated secrets store", rootHelp,
		devcmd.Command(inv),
		servercmd.Command(inv),
		operatorcmd.StatusCommand(inv),
		operatorcmd.Command(inv),
		logincmd.Command(inv),
		logincmd.LogoutCommand(inv),
		uicmd.Command(inv),
		runcmd.Command(inv),
		envcmd.InitCommand(inv),
		envcmd.Command(inv, runcmd.CheckCommand(inv)),
		runcmd.InjectCommand(inv),
		agentcmd.Command(inv),
		scancmd.Command(inv),
		migratecmd.Command(inv),
		cli.Group("api", "", "Call any path of the API, for tasks that have no command of their own."),
		pathcmd.ReadCommand(inv),
		pathcmd.ListCommand(inv),
		pathcmd.WriteCommand(inv),
		pathcmd.PatchCommand(inv),
		pathcmd.DeleteCommand(inv),
		pathcmd.PathHelpCommand(inv),
		pathcmd.UnwrapCommand(inv),
		tokencmd.Command(inv),
		tokencmd.WhoamiCommand(inv),
		policycmd.Command(inv),
		projectcmd.Command(inv),
		projectcmd.RoleCommand(inv),
		leasecmd.Command(inv),
		rotationcmd.Command(inv),
		synccmd.Command(inv),
		synccmd.ConnectionCommand(inv),
		transitcmd.Command(inv),
		quotacmd.Command(inv),
		auditcmd.Command(inv),
		insightcmd.Command(inv),
		insightcmd.DashboardCommand(inv),
		insightcmd.AccessCommand(inv),
		insightcmd.ExpiryCommand(inv),
		rulecmd.Command(inv),
		reportcmd.Command(inv),
		reviewcmd.Command(inv),
		incidentcmd.Command(inv),
		alertcmd.Command(inv),
		alertcmd.HoneyCommand(inv),
		identitycmd.Command(inv),
		identitycmd.ShareCommand(inv),
		mfacmd.Command(inv),
		approvalcmd.Command(inv),
		partnercmd.Command(inv),
		setupcmd.Command(inv),
		operatorcmd.CACommand(inv),
		manCommand(inv),
		versionCommand(inv),
	)
	root.AddCommand(mountcmd.Commands(inv)...)
	for _, e := range catalogue.Entries(catalogue.Limits{}) {
		addCommandsOf(e, root, inv)
	}
	spelling.Apply(root, renames)
	describe(root)
	root.Version = server.Version
	root.SetVersionTemplate("conclave {{.Version}}\n")
	return root
}

func addCommandsOf(e catalogue.Entry, root *cobra.Command, inv *cli.Invocation) {
	if kind := e.Backend.Type(); !e.IsLogin() && slices.Contains(renames, spelling.Rename{Current: "auth " + kind, Released: kind}) {
		root = spelling.Find(root, "secrets") // the short name is that of an auth method
	}
	for _, command := range e.Commands {
		root.AddCommand(command(inv))
	}
	mount := described.Mount{Backend: e.Backend, Options: e.Options}
	if e.IsLogin() {
		mount.Prefix = mounts.AuthPrefix
	}
	described.Add(root, inv, mount)
}
