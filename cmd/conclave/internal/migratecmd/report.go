package migratecmd

import (
	"fmt"
	"io"
	"time"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/migrate"
)

const (
	shownPaths  = 10               // paths listed for each cause in the table
	logInterval = 10 * time.Second // between progress lines without a terminal
)

// progress prints the progress of a pass to standard error.
func progress(inv *cli.Invocation) func(comparing bool, done int) {
	pace, format := logInterval, "%s: %d done\n"
	if inv.ErrIsTerminal {
		pace, format = cli.ProgressPace, "\r\x1b[K%s: %d done "
	}
	shown := time.Now()
	return func(comparing bool, done int) {
		if time.Since(shown) < pace {
			return
		}
		shown = time.Now()
		verb := "migrating"
		if comparing {
			verb = "comparing"
		}
		fmt.Fprintf(inv.Err, format, verb, done)
	}
}

func endProgress(inv *cli.Invocation) { inv.ShowProgress("").End() }

func render(inv *cli.Invocation, mode migrate.Mode, report *migrate.Report, examined assessment.Result) error {
	view := struct {
		DryRun bool `json:"dry_run"`
		*migrate.Report
	}{mode == migrate.DryRun, report}
	return inv.Render(view, func(w io.Writer) {
		copied := "COPIED"
		if view.DryRun {
			copied = "TO COPY"
		}
		show.Row(w, "WHAT", "FOUND", copied, "EQUAL")
		for _, kind := range migrate.Kinds {
			if c := report.Counts[kind]; c != nil {
				show.Row(w, string(kind), c.Found, c.Copied, c.Equal)
			}
		}
		for rest := report.Findings; len(rest) > 0; {
			rest = rest[showCause(w, rest):]
		}
		for _, sentence := range examined.NotExamined() {
			fmt.Fprintf(w, "\n%s\n", show.Cell(sentence))
		}
	})
}

// showCause prints the leading findings that have the same cause, and returns their number.
func showCause(w io.Writer, findings []migrate.Finding) (n int) {
	first := findings[0]
	fmt.Fprintf(w, "\n%s: %s\n", first.State, show.Cell(first.Why))
	for ; n < len(findings) && findings[n].State == first.State && findings[n].Why == first.Why && findings[n].Next == first.Next; n++ {
		if n < shownPaths {
			fmt.Fprintf(w, "    %s\n", show.Cell(findings[n].Path))
		}
	}
	if n > shownPaths {
		fmt.Fprintf(w, "    and %d more, which --format json lists\n", n-shownPaths)
	}
	fmt.Fprintf(w, "  %s\n", first.Next)
	return n
}
