// Package suggest suggests the intended command or flag for a mistyped one.
package suggest

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/internal/command/spelling"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// synonyms maps our command names to those of similar tools.
var synonyms = map[string][]string{
	"get":        {"read", "show", "cat"},
	"put":        {"write", "set", "create", "add", "patch"},
	"write":      {"create", "add", "update", "edit"},
	"patch":      {"update", "edit"},
	"run":        {"exec"},
	"suspend":    {"disable", "lock"},
	"resume":     {"enable", "unlock"},
	"query":      {"search", "log"},
	"list":       {"ls", "dir", "scan"},
	"delete":     {"rm", "del", "remove"},
	"metadata":   {"meta"},
	"init":       {"initialize", "initialise", "bootstrap"},
	"join-token": {"join", "token", "invite"},
	"members":    {"nodes", "peers", "list-peers", "raft"},
	"remove":     {"rm", "remove-peer", "kick"},
	"transfer":   {"step-down"},
	"status":     {"health", "seal-status"},
	"grant":      {"create", "new"},
	"revoke":     {"rm", "delete"},
	"login":      {"signin", "authenticate"},
	"fmt":        {"format"},
	"explain":    {"why", "test"},
	"move":       {"remount", "mv"},
	"tune":       {"configure", "enable-versioning"},
	"server":     {"run", "serve", "start"},
	"backup":     {"snapshot"},

	"auth enable":     {"mount"},
	"auth disable":    {"unmount", "umount"},
	"secrets enable":  {"mount"},
	"secrets disable": {"unmount", "umount"},
}

// VaultFlags maps the flags of Vault's commands that have another name here. They are accepted as aliases.
var VaultFlags = map[string]string{
	"default-lease-ttl": "default-ttl", "max-lease-ttl": "max-ttl", "key-shares": "shares", "key-threshold": "threshold",
	"custom-metadata": "custom", "options": "option", "ca-cert": "cacert",
}

// flagSynonyms maps flags of similar tools to the flags to suggest instead.
var flagSynonyms = map[string]string{
	"output": "--format FORMAT", "o": "--format FORMAT", "f": "--format FORMAT", "json": "--format json", "yaml": "--format yaml",
	"addr": "--address HOST:PORT", "host": "--address HOST:PORT", "ca-cert": "--cacert FILE",
	"token": "--token-file FILE (or CONCLAVE_TOKEN)", "max-versions-kept": "--max-versions N", "key": "--field NAME", "remove-data": "--remove NAME",
	"token-only": "--no-store --field token", "user": "--who NAME", "y": "--yes", "renewable": "--not-renewable", "increment": "--ttl DURATION",
}

// absent maps flags of similar tools for unsupported features to a hint about the alternative.
var absent = map[string]string{
	"namespace":       "There are no namespaces. Each team can have a mount: 'conclave secrets enable kv --version 2 --path TEAM'.",
	"env-file":        "Store the file first: 'conclave kv import app/db .env'. Then write 'conclave run app/db -- COMMAND'.",
	"command":         "Write the command after '--'.",
	"tls-skip-verify": "Certificates are always verified. Pass the CA with --cacert or CONCLAVE_CACERT.",
}

// needless maps flags of similar tools that are unnecessary here to an explanation. Each key begins with the command group.
var needless = map[string]string{
	"login no-print": "The token is shown only with --field token or --no-store.",
	"operator init":  "The first key share starts the operation.",
}

// UnknownCommand returns the error for an unknown command, with a suggestion.
func UnknownCommand(cmd *cobra.Command, words ...string) error {
	name := words[0]
	if name == "raft" && len(words) > 1 { // Vault's raft commands are directly below "operator" here
		name = words[1]
	}
	what := "See '" + cmd.CommandPath() + " --help' for the available commands."
	near := NearestCommands(cmd, name)
	if len(near) == 0 {
		near = commandsElsewhere(cmd.Root(), name)
	}
	if len(near) > 0 {
		what = "Did you mean " + strings.Join(near, " or ") + "?"
	}
	if cmd.CommandPath() == "conclave kv" && (name == "set" || name == "add") { // its synonym, put, would drop the other fields
		what = "'conclave kv patch' sets fields of a secret and keeps the others. 'conclave env set' sets a variable of an environment."
	}
	return exit.UsageError(what, "unknown command %q for %q", name, cmd.CommandPath())
}

// isMeant reports whether name is a synonym of cmd.
func isMeant(cmd *cobra.Command, name string) bool {
	return slices.Contains(synonyms[cmd.Name()], name) || slices.Contains(synonyms[spelling.Name(cmd)], name)
}

// Closest returns the maximum edit distance for a suggestion, which is lower for a short name.
func Closest(name string) int { return min(2, max(1, len(name)/2)) }

// NearestCommands returns the subcommands that are most similar to name, quoted.
func NearestCommands(cmd *cobra.Command, name string) []string {
	var near []string
	distance := Closest(name)
	for _, sub := range cmd.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		d := textfile.Distance(name, sub.Name())
		if isMeant(sub, name) {
			d = 0
		}
		if d < distance {
			near = nil
		}
		if d <= distance {
			near, distance = append(near, "'"+sub.CommandPath()+"'"), d
		}
	}
	return near
}

// Most is the maximum number of suggestions from other groups.
const Most = 3

// commandsElsewhere returns the commands in any group that have exactly this name, or else this synonym, quoted.
func commandsElsewhere(root *cobra.Command, name string) []string {
	var same, meant []string
	var look func(*cobra.Command)
	look = func(cmd *cobra.Command) {
		for _, sub := range cmd.Commands() {
			if !sub.IsAvailableCommand() {
				continue
			}
			switch {
			case sub.Name() == name:
				same = append(same, "'"+sub.CommandPath()+"'")
			case isMeant(sub, name):
				meant = append(meant, "'"+sub.CommandPath()+"'")
			}
			look(sub)
		}
	}
	look(root)
	if len(same) == 0 {
		same = meant
	}
	slices.SortStableFunc(same, func(a, b string) int { return strings.Count(a, " ") - strings.Count(b, " ") })
	return sliceops.First(same, Most)
}

// FlagError turns a flag parsing error into a usage error with a hint.
func FlagError(cmd *cobra.Command, err error) error {
	see := "See '" + cmd.CommandPath() + " --help'."
	var unknown *pflag.NotExistError
	var value *pflag.InvalidValueError
	var missing *pflag.ValueRequiredError
	switch {
	case errors.As(err, &unknown):
		if args := cmd.Flags().Args(); len(args) > 0 && cmd.HasSubCommands() && !strings.Contains(cmd.Use, " ") {
			return UnknownCommand(cmd, args...) // the flag belongs to the intended subcommand
		}
		name := unknown.GetSpecifiedName()
		if word, _, _ := strings.Cut(unknown.GetSpecifiedShortnames(), "="); len(word) > 1 {
			name, err = word, fmt.Errorf("unknown flag: --%s", word)
		}
		instead, known := flagSynonyms[name]
		flag, _, _ := strings.Cut(strings.TrimPrefix(instead, "--"), " ")
		near := nearestFlag(cmd, name)
		switch {
		case known && cmd.Flag(flag) != nil:
			see = "Write " + instead + "."
		case needless[GroupOf(cmd)+" "+name] != "":
			see = "Omit it. " + needless[GroupOf(cmd)+" "+name]
		case absent[name] != "":
			see = absent[name]
		case near != "":
			see = "Did you mean --" + near + "?"
		case takesCommand(cmd):
			see = "If it belongs to the command that you start, write '--' before that command: '" + cmd.CommandPath() + " … -- COMMAND'."
		}
	case errors.As(err, &missing) && missing.GetSpecifiedName() == "reason" && cmd.Flags().Lookup("require-reason") != nil:
		see = "--require-reason makes others give a reason for access; --reason TEXT is your own reason for this command."
	case errors.As(err, &value):
		// The cause refers to Go's parsers, which does not help the user.
		flag := value.GetFlag()
		return exit.UsageError(allowed(flag, see), "--%s: %q is not %s", flag.Name, value.GetValue(), kindOf(flag))
	}
	return exit.UsageError(see, "%w", err)
}

// takesCommand reports whether a command starts another one, which follows a '--'.
func takesCommand(cmd *cobra.Command) bool { return strings.Contains(cmd.Use, "-- COMMAND") }

// kindOf describes the type of a flag's value.
func kindOf(f *pflag.Flag) string {
	switch f.Value.Type() {
	case "duration":
		return "a duration"
	case "int", "uint64":
		return "a number"
	case "bool":
		return "true or false"
	case input.MomentType:
		return "a time or an index"
	case input.DeadlineType:
		return "a future date"
	}
	return "a valid value"
}

// allowed returns a hint with a valid value for the flag.
func allowed(f *pflag.Flag, otherwise string) string {
	switch f.Value.Type() {
	case "duration":
		return "Write a number and a unit, such as 90s, 15m, 36h or 7d."
	case "uint64":
		return "Write a whole number, 0 or greater."
	case input.MomentType:
		return "Write it as 2026-12-20T10:00:00Z, as '2026-12-20 10:00' (UTC), as an age (2h), or as the index from an earlier response."
	case input.DeadlineType:
		return input.DeadlineForms
	}
	return otherwise
}

func nearestFlag(cmd *cobra.Command, name string) string {
	best, distance := "", Closest(name)+1
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if d := textfile.Distance(name, f.Name); d < distance {
			best, distance = f.Name, d
		}
	})
	return best
}

// GroupOf is the first word after "conclave".
func GroupOf(cmd *cobra.Command) string {
	first, _, _ := strings.Cut(strings.TrimPrefix(cmd.CommandPath(), "conclave "), " ")
	return first
}
