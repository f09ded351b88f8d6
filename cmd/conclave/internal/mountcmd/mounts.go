// Package mountcmd holds "conclave secrets" and "auth", which look after mounts.
package mountcmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/answers"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/cli"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/offer"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/show"
)

// A mountKind is one of the two kinds of mounts, which have the same commands.
type mountKind struct {
	command string // "secrets" or "auth"
	route   string // under sys/
	prefix  string // what the paths of its mounts start with elsewhere
	thing   string // what is mounted
	example string // a type
	types   []string
}

var mountKinds = []mountKind{
	{command: "secrets", route: "sys/mounts", thing: "secret engine", example: "kv", types: catalogue.Mountable(false)},
	{command: "auth", route: "sys/auth", prefix: "auth/", thing: "auth method", example: "approle", types: catalogue.Mountable(true)},
}

func Commands(inv *cli.Invocation) []*cobra.Command {
	var all []*cobra.Command
	for _, k := range mountKinds {
		cmd := cli.Group(k.command, "Enable, list, tune and disable "+k.thing+"s", "Enable, list, tune and disable "+k.thing+"s.",
			k.enable(inv), k.list(inv), k.tune(inv), k.move(inv), k.disable(inv))
		for _, sub := range cmd.Commands() {
			switch sub.Name() {
			case "enable":
				sub.ValidArgsFunction = cobra.FixedCompletions(k.types, cobra.ShellCompDirectiveNoFileComp)
			case "tune", "move", "disable":
				sub.ValidArgsFunction = offer.Names(inv, k.names)
			}
		}
		all = append(all, cmd)
	}
	return all
}

// names lists the mounts whose paths begin with a directory, without it.
func (k mountKind) names(ctx context.Context, c *client.Client, dir string) ([]string, error) {
	mounts, _, err := k.mounts(ctx, c)
	return offer.Below(dir, show.SortedKeys(mounts)), err
}

// path is the mount's own path in requests; what the user types may have slashes
// around it, and the prefix.
func (k mountKind) path(typed string) (string, error) {
	p := strings.Trim(strings.TrimPrefix(strings.TrimPrefix(typed, "/"), k.prefix), "/")
	if p == "" {
		return "", exit.UsageError("See 'conclave "+k.command+" list'.", "the path of a mount is not empty")
	}
	return p, nil
}

// A mountRow is what is shown of a mount.
type mountRow struct {
	Type        string            `json:"type"`
	Description string            `json:"description"`
	Accessor    string            `json:"accessor"`
	UUID        string            `json:"uuid"`
	Options     map[string]string `json:"options"`
	Config      struct {
		DefaultLeaseTTL   int64  `json:"default_lease_ttl"` // seconds; 0: the system's
		MaxLeaseTTL       int64  `json:"max_lease_ttl"`
		ListingVisibility string `json:"listing_visibility,omitempty"`
	} `json:"config"`
}

func (k mountKind) mounts(ctx context.Context, c *client.Client) (map[string]mountRow, uint64, error) {
	answer, err := c.Paths.Read(ctx, k.route, client.PathOptions{})
	if err != nil {
		return nil, 0, err
	}
	mounts := map[string]mountRow{}
	return mounts, answer.Index, answer.Decode(&mounts)
}

func (k mountKind) list(inv *cli.Invocation) *cobra.Command {
	var detailed bool
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the " + k.thing + "s",
		Example: fmt.Sprintf(`  conclave %s list
  conclave %s list --detailed`, k.command, k.command),
		Args: cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				mounts, index, err := k.mounts(ctx, c)
				if err != nil {
					return err
				}
				view := struct {
					Mounts map[string]mountRow `json:"mounts"`
					Index  uint64              `json:"index"`
				}{mounts, index}
				return inv.Render(view, func(out io.Writer) { tableMounts(out, mounts, detailed) })
			})
		},
	}
	cmd.Flags().BoolVar(&detailed, "detailed", false, "show TTLs, options and ids, too")
	return cmd
}

func tableMounts(out io.Writer, mounts map[string]mountRow, detailed bool) {
	heads := []any{"PATH", "TYPE", "ACCESSOR", "DESCRIPTION"}
	if detailed {
		heads = append(heads, "DEFAULT TTL", "MAX TTL", "OPTIONS", "ID")
	}
	show.Row(out, heads...)
	for _, path := range show.SortedKeys(mounts) {
		m := mounts[path]
		cells := []any{path, m.Type, m.Accessor, show.Cell(m.Description)}
		if detailed {
			cells = append(cells, ownTTL(m.Config.DefaultLeaseTTL), ownTTL(m.Config.MaxLeaseTTL), show.Cell(joinPairs(m.Options)), m.UUID)
		}
		show.Row(out, cells...)
	}
}

func ownTTL(seconds int64) string {
	if seconds == 0 {
		return "system"
	}
	return show.Lifetime(seconds)
}

func joinPairs(m map[string]string) string {
	var all []string
	for _, name := range show.SortedKeys(m) {
		all = append(all, name+"="+m[name])
	}
	return strings.Join(all, ",")
}

// mountFlags are how a mount is set up.
type mountFlags struct {
	description, visibility string
	defaultTTL, maxTTL      time.Duration
	options                 []string
	version                 uint64
}

func (o *mountFlags) add(cmd *cobra.Command, k mountKind) {
	f := cmd.Flags()
	f.StringVar(&o.description, "description", "", "`TEXT` for people")
	f.DurationVar(&o.defaultTTL, "default-ttl", 0, "default `DURATION` of leases and tokens; 0: the system's")
	f.DurationVar(&o.maxTTL, "max-ttl", 0, "longest `DURATION` of leases and tokens; 0: the system's")
	f.StringVar(&o.visibility, "listing-visibility", "", "`VISIBILITY` is unauth (also shown to users who are not logged in) or hidden")
	f.StringArrayVar(&o.options, "option", nil, "`NAME=VALUE` of the type, repeatable")
	if k.prefix == "" {
		f.Uint64Var(&o.version, "version", 0, "of kv: `N` 1 or 2; without this flag it is 1, and 'conclave kv' needs 2, which keeps versions")
		cli.Complete(cmd, "version", "1", "2")
	}
	cli.Complete(cmd, "listing-visibility", "unauth", "hidden")
}

// config is what was said of the mount, as a body has it.
func (o *mountFlags) config(cmd *cobra.Command) (map[string]any, error) {
	out := map[string]any{}
	for flag, d := range map[string]time.Duration{"default-ttl": o.defaultTTL, "max-ttl": o.maxTTL} {
		if d < 0 {
			return nil, exit.UsageError("", "--%s %v is negative", flag, d)
		}
		if cli.Changed(cmd, flag) {
			out[map[string]string{"default-ttl": "default_lease_ttl", "max-ttl": "max_lease_ttl"}[flag]] = d.String()
		}
	}
	if cli.Changed(cmd, "listing-visibility") {
		out["listing_visibility"] = o.visibility
	}
	if cli.Changed(cmd, "description") {
		out["description"] = o.description
	}
	options, err := cli.Pairs("option", o.options)
	if err != nil {
		return nil, err
	}
	if o.version > 0 {
		options["version"] = fmt.Sprint(o.version)
	}
	if len(options) > 0 {
		out["options"] = options
	}
	return out, nil
}

func (k mountKind) enable(inv *cli.Invocation) *cobra.Command {
	var o mountFlags
	var path string
	example := k.example
	if k.prefix == "" {
		example += " --version 2"
	}
	cmd := &cobra.Command{
		Use:   "enable TYPE",
		Short: "Mount another " + k.thing,
		Long:  fmt.Sprintf("Mount another %s. TYPE is one of %s.", k.thing, strings.Join(k.types, ", ")),
		Example: fmt.Sprintf(`  conclave %s enable %s
  conclave %s enable %s --path team --description "of the team" --max-ttl 24h`, k.command, example, k.command, example),
		Args: cli.ExactArgs("TYPE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if path == "" {
				path = args[0]
			}
			mount, err := k.path(path)
			if err != nil {
				return err
			}
			config, err := o.config(cmd)
			if err != nil {
				return err
			}
			body := map[string]any{"type": args[0], "config": config}
			for _, name := range []string{"description", "options"} {
				if v, given := config[name]; given {
					body[name] = v
					delete(config, name)
				}
			}
			err = answers.Ask(inv, fmt.Sprintf("enabled %s %s at %s%s/", k.thing, args[0], k.prefix, mount), "", func(ctx context.Context, p client.Paths) (*client.Answer, error) {
				return p.Write(ctx, k.route+"/"+mount, body, client.PathOptions{})
			})
			if err == nil && args[0] == "kv" && o.version == 0 && !slices.ContainsFunc(o.options, func(s string) bool { return strings.HasPrefix(s, "version=") }) {
				show.Tell(inv.Err, "", "This mount has version 1 of kv, as in Vault. 'conclave kv', 'run' and 'import' need version 2: conclave secrets tune "+show.ShellWord(mount)+" --version 2")
			}
			return err
		},
	}
	cmd.Flags().StringVar(&path, "path", "", "mount it at `PATH` (default: TYPE)")
	o.add(cmd, k)
	return cmd
}

func (k mountKind) tune(inv *cli.Invocation) *cobra.Command {
	var o mountFlags
	cmd := &cobra.Command{
		Use:   "tune PATH",
		Short: "Change the settings of a mount, or show them",
		Long:  "Change the settings of a mount. Without a flag the command shows them, with the system's defaults.",
		Example: fmt.Sprintf(`  conclave %s tune team --default-ttl 1h --max-ttl 24h
  conclave %s tune team`, k.command, k.command),
		Args: cli.ExactArgs("PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			mount, err := k.path(args[0])
			if err != nil {
				return err
			}
			config, err := o.config(cmd)
			if err != nil {
				return err
			}
			return answers.Ask(inv, "tuned "+k.prefix+mount+"/", "", func(ctx context.Context, p client.Paths) (*client.Answer, error) {
				if len(config) == 0 {
					return p.Read(ctx, k.route+"/"+mount+"/tune", client.PathOptions{})
				}
				return p.Write(ctx, k.route+"/"+mount+"/tune", config, client.PathOptions{})
			})
		},
	}
	o.add(cmd, k)
	return cmd
}

func (k mountKind) move(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:     "move FROM TO",
		Short:   "Move a mount with all its data to another path",
		Long:    "Move a mount with all its data to another path, at once. Policies do not change: adapt the paths in them.",
		Example: fmt.Sprintf("  conclave %s move team people", k.command),
		Args:    cli.ExactArgs("FROM", "TO"),
		RunE: func(_ *cobra.Command, args []string) error {
			from, err := k.path(args[0])
			if err != nil {
				return err
			}
			to, err := k.path(args[1])
			if err != nil {
				return err
			}
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				answer, err := c.Paths.Write(ctx, "sys/remount", map[string]string{"from": k.prefix + from, "to": k.prefix + to}, client.PathOptions{})
				if err != nil {
					return err
				}
				inv.Warn(answer.Warnings)
				return answers.RenderDone(inv, "moved", fmt.Sprintf("%s%s/ to %s%s/", k.prefix, from, k.prefix, to), answer.Index)
			})
		},
	}
}

func (k mountKind) disable(inv *cli.Invocation) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "disable PATH",
		Short: "Remove a mount with all its data",
		Long: "Remove a mount for good, with its data, tokens and leases. On a terminal the command\n" +
			"asks first; elsewhere it needs --yes.",
		Example: fmt.Sprintf(`  conclave %s disable team
  conclave %s disable team --yes`, k.command, k.command),
		Args: cli.ExactArgs("PATH"),
		RunE: func(_ *cobra.Command, args []string) error {
			mount, err := k.path(args[0])
			if err != nil {
				return err
			}
			if err := inv.Confirm(yes, fmt.Sprintf("removes %s%s/ with all its data, for good", k.prefix, mount)); err != nil {
				return err
			}
			return answers.Ask(inv, "disabled "+k.prefix+mount+"/", "", func(ctx context.Context, p client.Paths) (*client.Answer, error) {
				// To end what is not there is no mistake to the API, but here it is one
				// of typing.
				if _, err := p.Read(ctx, k.route+"/"+mount, client.PathOptions{}); err != nil && exit.Code(err) != exit.Denied {
					return nil, err
				}
				return p.Delete(ctx, k.route+"/"+mount, client.PathOptions{})
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	return cmd
}
