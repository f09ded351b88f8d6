package program

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conclave-secrets/conclave/internal/format/duration"
)

// fieldDuration is a duration flag that accepts the same syntax as request fields: also days, such as 7d, and bare seconds.
type fieldDuration struct{ pflag.Value }

func (d fieldDuration) Set(s string) error {
	parsed, err := duration.Parse(s)
	if err != nil {
		return fmt.Errorf("it %w", err)
	}
	return d.Value.Set(parsed.String())
}

// takeFieldDurations makes a command's duration flags accept the syntax of request fields.
func takeFieldDurations(cmd *cobra.Command) {
	take := func(f *pflag.Flag) {
		if f.Value.Type() == "duration" {
			f.Value = fieldDuration{f.Value}
		}
	}
	cmd.Flags().VisitAll(take)
	cmd.PersistentFlags().VisitAll(take)
}
