// Package spelling combines the commands of several packages, and resolves their other spellings.
//
// Invariant: each command exists once. Another spelling is replaced in the arguments before they are parsed, so it has the same
// flags, output and exit codes, and appears in no help or completion.
package spelling

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// A Rename has a command's current name, and a spelling that keeps working. Both are the words after the program's name.
type Rename struct{ Current, Released string }

// annotation begins the key of the root's annotation that maps a released spelling to its current name.
const annotation = "spelling of "

// Alias records the released spellings in root. It panics for a current name that does not exist, which any test run reveals.
func Alias(root *cobra.Command, renames []Rename) {
	root.Annotations = map[string]string{}
	for _, r := range renames {
		if Find(root, r.Current) == nil {
			panic("there is no command " + r.Current)
		}
		root.Annotations[annotation+r.Released] = r.Current
	}
}

// AliasFlag makes a command accept a guessed name for one of its flags.
func AliasFlag(root *cobra.Command, command, guessed, name string) {
	Find(root, command).Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, typed string) pflag.NormalizedName {
		if typed == guessed {
			typed = name
		}
		return pflag.NormalizedName(typed)
	})
}

// Group stands for a group that another package builds, such as "auth userpass", with further commands for it. Add resolves it.
func Group(name string, commands ...*cobra.Command) *cobra.Command {
	group := &cobra.Command{Use: name}
	group.AddCommand(commands...)
	return group
}

// Add adds commands to parent, and those of a Group to the group that it names.
func Add(parent *cobra.Command, commands ...*cobra.Command) {
	for _, cmd := range commands {
		if cmd.Runnable() {
			parent.AddCommand(cmd)
		} else {
			Add(Find(parent, cmd.Use), cmd.Commands()...)
		}
	}
}

// Walk calls visit for cmd, and then for all commands below it.
func Walk(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		Walk(sub, visit)
	}
}

// Find returns the command that the words name below cmd, or nil.
func Find(cmd *cobra.Command, words string) *cobra.Command {
	for word := range strings.FieldsSeq(words) {
		i := slices.IndexFunc(cmd.Commands(), func(sub *cobra.Command) bool { return sub.Name() == word })
		if i < 0 {
			return nil
		}
		cmd = cmd.Commands()[i]
	}
	return cmd
}

// Name returns the words of a command after the program's name.
func Name(cmd *cobra.Command) string {
	_, name, _ := strings.Cut(cmd.CommandPath(), " ")
	return name
}

// verbs maps the verbs that users try to ours: the first one that the group has, with the flag if one is named. A guess must not
// do more than the user means, so "create" never replaces anything, and "set" is not "kv put", which drops the other fields.
var verbs = map[string][]string{
	"ls":       {"list"},
	"read":     {"get"},
	"get":      {"read"},
	"show":     {"read", "get"},
	"lookup":   {"read", "get"},
	"describe": {"read"},
	"write":    {"put"},
	"put":      {"write"},
	"set":      {"write"},
	"create":   {"write --only-new=true", "put --cas=0"},
	"add":      {"create", "write --only-new=true"},
	"move":     {"rename"},
	"history":  {"metadata get"},
	"rm":       {"delete", "unset"},
	"del":      {"delete", "unset"},
	"remove":   {"delete", "unset"},
}

// Resolve replaces a released spelling or a guessed verb in the arguments with the current name.
func Resolve(root *cobra.Command, args []string) []string {
	switch last := len(args) - 1; {
	case last > 0 && args[0] == "help":
		return append(args[:1:1], Resolve(root, args[1:])...)
	case last > 0 && (args[0] == cobra.ShellCompRequestCmd || args[0] == cobra.ShellCompNoDescRequestCmd):
		return slices.Concat(args[:1], Resolve(root, args[1:last]), args[last:]) // the last word is still being typed
	}
	cmd, rest, err := root.Find(args)
	if err != nil {
		return args
	}
	words := positions(cmd, rest)
	for n := len(words); n > 0; n-- {
		typed, others := strings.Fields(Name(cmd)), slices.Clone(rest)
		for i, at := range words[:n] {
			typed, others = append(typed, rest[at]), slices.Delete(others, at-i, at-i+1)
		}
		current := root.Annotations[annotation+strings.Join(typed, " ")]
		if current == "" && n == 1 {
			current = guess(cmd, rest[words[0]])
		}
		if current != "" {
			return Resolve(root, append(strings.Fields(current), others...))
		}
	}
	return args
}

// positions returns the indexes of the leading arguments that could be the names of commands. It skips flags as cobra does.
func positions(cmd *cobra.Command, args []string) (words []int) {
	const longest = 4
	for i := 0; i < len(args) && args[i] != "--" && len(words) < longest; i++ {
		switch arg := args[i]; {
		case strings.HasPrefix(arg, "-"):
			f := cmd.Flag(strings.TrimLeft(arg, "-"))
			if !strings.Contains(arg, "=") && (f == nil || f.NoOptDefVal == "") {
				i++ // its value
			}
		case arg == "" || strings.Contains(arg, " "):
			return words
		default:
			words = append(words, i)
		}
	}
	return words
}

// guess returns what a verb means in a group, or "". In a command that takes an argument, the word is that argument.
func guess(group *cobra.Command, verb string) string {
	if strings.Contains(strings.TrimSuffix(group.Use, " [COMMAND]"), " ") {
		return ""
	}
	for _, meant := range verbs[verb] {
		name, flag, _ := strings.Cut(meant, " --")
		flag, _, _ = strings.Cut(flag, "=")
		if cmd := Find(group, name); cmd != nil && (flag == "" || cmd.Flag(flag) != nil) {
			return Name(group) + " " + meant
		}
	}
	return ""
}
