// Package auditcmd holds "conclave audit".
package auditcmd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/scan/content"
)

// Command is "conclave audit".
func Command(inv *cli.Invocation) *cobra.Command {
	return cli.Group("audit", "Read and verify audit logs",
		`An unsealed node records each request in audit/audit.log in its data directory: who, what, when,
why, and which rule decided. Values are recorded as keyed hashes. The records form a hash chain,
so that tampering is detectable.

'query', 'export', 'activity' and 'status' cover all nodes. 'verify' reads files, and 'query' can too.`,
		auditVerify(inv), auditQuery(inv), auditExport(inv), auditActivity(inv), auditStatus(inv), auditHashCommand(inv))
}

// auditFiles returns the files at the paths, with their rotated files.
func auditFiles(paths ...string) (all []string, err error) {
	var known []fs.FileInfo // skips duplicates: audit.log* lists the rotated files, which audit.log includes too
	for _, path := range paths {
		files, err := audit.Files(audit.Disk, path)
		if err == nil && len(files) == 0 {
			err = fmt.Errorf("there is no audit log at %s", path)
		}
		if err != nil {
			return nil, exit.Fail(exit.Usage, err,
				"Pass the node's audit log: audit/audit.log in its data directory, unless audit.file is set.")
		}
		for _, file := range files {
			info, err := os.Stat(file)
			if err != nil {
				return nil, exit.Fail(exit.Usage, err, "Check that the file is readable.")
			}
			if slices.ContainsFunc(known, func(k fs.FileInfo) bool { return os.SameFile(k, info) }) {
				continue
			}
			known = append(known, info)
			all = append(all, file)
			if isCompressed(file) && !strings.HasSuffix(file, audit.CompressedSuffix) {
				return nil, exit.Fail(exit.Usage, fmt.Errorf("%s is compressed", file), "Decompress it first, for example with: gunzip --keep "+file)
			}
		}
	}
	return all, nil
}

// isCompressed reports whether a file is compressed, for example by logrotate.
func isCompressed(name string) bool {
	f, err := os.Open(name)
	if err != nil {
		return false // the next read reports the error
	}
	defer f.Close()
	head := make([]byte, 8)
	n, _ := io.ReadFull(f, head)
	return content.Packed(head[:n])
}

func auditVerify(inv *cli.Invocation) *cobra.Command {
	var anchors []string
	var cluster bool
	cmd := &cobra.Command{
		Use:   "verify FILE...",
		Short: "Verify the hash chain of an audit log",
		Long: `Reads an audit log with its rotated files, and reports the first record that was edited, deleted,
inserted or moved. An empty or overwritten file is a fault too. An incomplete last record, as a
crash leaves it, is reported but is not a fault.

To detect a truncated log, or one that was rewritten with valid hashes, the command needs an anchor:
an earlier hash of the log. The cluster stores one every few seconds: use --cluster, with a token that
can read sys/audit/anchors. Or pass --anchor the value that an earlier run of this command printed.

If the log was moved, pass both the old FILE and the new one. The exit code is 5 if the log was altered.`,
		Example: `  conclave audit verify data/audit/audit.log
  conclave audit verify data/audit/audit.log --cluster
  conclave audit verify data/audit/audit.log /var/log/conclave/audit.log
  conclave audit verify data/audit/audit.log --anchor 4711:9f86d0…`,
		Args: cli.AtLeastOne("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			files, err := auditFiles(args...)
			if err != nil {
				return err
			}
			o := audit.VerifyOptions{Files: files, Live: true}
			for _, a := range anchors {
				head, err := audit.ParseHead(a)
				if err != nil {
					return exit.UsageError("An anchor is the last record that an earlier 'conclave audit verify' printed.", "--anchor: %v", err)
				}
				o.Anchors = append(o.Anchors, head)
			}
			if cluster {
				heads, err := clusterAnchors(inv, files)
				if err != nil {
					return err
				}
				o.Anchors = append(o.Anchors, heads...)
			}
			report, err := audit.Verify(cmd.Context(), o)
			var fault *audit.Fault
			if err != nil && !errors.As(err, &fault) {
				return exit.Fail(exit.Server, err, "Check that the file is readable.")
			}
			if rerr := inv.Render(report, func(w io.Writer) { tableReport(w, report) }); rerr != nil {
				return rerr
			}
			if fault != nil {
				return exit.Fail(exit.Conflict, fault, adviceFor(fault))
			}
			return nil
		},
	}
	cmd.Flags().StringSliceVar(&anchors, "anchor", nil, "`HEAD` printed by an earlier verification (repeatable)")
	cmd.Flags().BoolVar(&cluster, "cluster", false, "also compare with the anchors stored in the cluster")
	return offer.OfferFiles(cmd)
}

func adviceFor(fault *audit.Fault) string {
	const compare = "Compare it with the copies in other sinks, and check who had write access to the file."
	if fault.Kind == audit.FaultTruncated {
		return compare + " An archive or a copy lacks the newest records: pass the node's current log too."
	}
	return compare
}

func tableReport(w io.Writer, r audit.Report) {
	show.Row(w, "Node", r.Node)
	show.Row(w, "Cluster", r.Cluster)
	show.Row(w, "Files", r.Files)
	show.Row(w, "Records", r.Records)
	show.Row(w, "First", r.First)
	show.Row(w, "Last", r.Last)
	show.Row(w, "Anchors matched", r.Anchored)
	for _, c := range r.Cuts {
		show.Row(w, "Crash", fmt.Sprintf("%+v", c))
	}
	if r.TornBytes > 0 {
		show.Row(w, "Torn write", fmt.Sprintf("the log ends with %d bytes of record %d: it is being written, the node crashed, or the file was truncated",
			r.TornBytes, r.Last.Seq+1))
	}
	if r.Anchored == 0 && r.FaultCount == 0 {
		show.Row(w, "Not checked", "whether records are missing at the end; use --cluster or --anchor")
	}
	show.Row(w, "Faults", r.FaultCount)
	for _, f := range r.Faults {
		show.Row(w, "", f)
	}
}
