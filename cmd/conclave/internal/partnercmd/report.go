package partnercmd

import (
	"bytes"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/row"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/access/partner"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
)

const formatCSV = "csv"

var reportFormats = []string{show.FormatTable, show.FormatJSON, show.FormatYAML, formatCSV}

func report(inv *cli.Invocation) *cobra.Command {
	var format string
	cmd := onPartner(inv, row.Command{Use: "report NAME", Short: "Report a partner's terms and reads, in a form that you can share with it",
		Long: "Report a partner's terms, and which secrets it has read, when and how often. The report contains no secret values, and\n" +
			"nothing about other identities. Reads from the last minute may be missing.",
		Example: "  conclave share partner report acme\n  conclave share partner report acme --format csv > acme.csv", Verb: row.Read, Path: partnerPath + "/report",
		Prepare: func(*row.Request) error {
			if !slices.Contains(reportFormats, format) {
				return exit.UsageError("Use "+strings.Join(reportFormats, ", ")+".", "unknown --format %q", format)
			}
			return nil
		},
		Show: row.Decoded(func(r *partner.Report) error {
			if format == formatCSV {
				var text bytes.Buffer
				if err := sheetOf(*r).CSV(&text); err != nil {
					return err
				}
				return inv.Write(text.Bytes())
			}
			inv.Format = format
			return inv.Render(r, sheetOf(*r).Text)
		})})
	cmd.Flags().StringVar(&format, "format", show.FormatTable, "output `FORMAT`: "+strings.Join(reportFormats, ", "))
	cli.Complete(cmd, "format", reportFormats...)
	return cmd
}

func sheetOf(r partner.Report) *sheet.Sheet {
	s := &sheet.Sheet{Title: "Report for the partner " + r.Terms.Name}
	s.Add("Terms", "").Rows = termRows(r.Terms)
	reads := s.Add("Secrets read", "No reads are recorded.", "path", "first", "last", "times", "from")
	for _, read := range r.Reads {
		reads.Row(read.Path, read.First, read.Last, read.Times, strings.Join(read.Networks, ", "))
	}
	s.Note("Generated at %s. Reads from the preceding minute may be missing.", show.ShortStamp(r.Made))
	if r.More {
		s.Note("More paths were read than can be recorded; the least recently read are missing.")
	}
	return s
}
