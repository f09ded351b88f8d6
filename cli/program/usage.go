package program

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// This file lists a switch as "--yes" in the help. pflag would print "--yes[=true|false]".

func init() { cobra.AddTemplateFunc("flagUsages", flagUsages) }

func listSwitchesPlainly(root *cobra.Command) {
	plain := strings.NewReplacer(".LocalFlags.FlagUsages", "flagUsages .LocalFlags", ".InheritedFlags.FlagUsages", "flagUsages .InheritedFlags")
	root.SetUsageTemplate(plain.Replace(root.UsageTemplate()))
}

func flagUsages(flags *pflag.FlagSet) string {
	listed := pflag.NewFlagSet(flags.Name(), pflag.ContinueOnError)
	listed.SortFlags = flags.SortFlags
	flags.VisitAll(func(f *pflag.Flag) {
		shown := *f
		if f.Value.Type() == "bool" {
			shown.Value = plainSwitch{f.Value}
		}
		listed.AddFlag(&shown)
	})
	return listed.FlagUsages()
}

// A plainSwitch has the type of flag that pflag lists without values.
type plainSwitch struct{ pflag.Value }

func (plainSwitch) Type() string     { return "boolfunc" }
func (plainSwitch) IsBoolFlag() bool { return true }
