package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/servercmd"
	"github.com/conclave-secrets/conclave/internal/operator/diagnose"
	"github.com/conclave-secrets/conclave/internal/operator/nodestatus"
)

// The exit codes of "conclave operator diagnose", beside those of all commands.
const (
	exitWarnings = 9
	exitCritical = 10
)

func operatorDiagnose(inv *cli.Invocation) *cobra.Command {
	var file, dataDir string
	cmd := &cobra.Command{
		Use:   "diagnose",
		Short: "Check the cluster for current and upcoming problems",
		Long: `Check the cluster for current and upcoming problems, and suggest a fix for each:
nodes that are down or sealed, quorum, versions, clocks, disks and when they will fill,
certificates, backups, the audit log, rotations, and system limits.

It queries every node directly, so it also works without a leader. Sealed nodes report
less, as do all nodes if you have no token; skipped checks are listed. The token
must be allowed to read sys/metrics, and sys/members with sudo.

With --config or --data-dir it checks this machine instead of querying nodes: use that for a
node that does not start, or is sealed. Run it as the node's user. If the node is stopped, it also
reads the data directory, without changing it, and names each damaged file.

Exit codes: 0 only notes, 9 warnings, 10 something is critical, 11 only notes but a safeguard was not
examined, or a server of an earlier release lacks a check.`,
		Example: `  conclave operator diagnose
  conclave operator diagnose --format json
  conclave operator diagnose --config /etc/conclave/node.hcl --data-dir /var/lib/conclave`,
		Args: cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			if file != "" || dataDir != "" {
				report, err := servercmd.DiagnoseMachine(inv, file, dataDir)
				if err != nil {
					return err
				}
				return renderDiagnosis(inv, report)
			}
			return withSurveyor(inv, 0, func(ctx context.Context, s *nodestatus.Surveyor) error {
				found := s.Look(ctx)
				s.CheckControls(ctx, found)
				if ctx.Err() != nil { // interrupted, so the nodes are not at fault
					return context.Cause(ctx)
				}
				return renderDiagnosis(inv, diagnose.Examine(found))
			})
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "check this machine and its node's HCL `FILE` instead of querying nodes")
	cmd.Flags().StringVar(&dataDir, "data-dir", "", "the node's data `DIR`, if the configuration file does not set it")
	return cmd
}

// withSurveyor runs do, which queries all nodes, until Ctrl-C. longest is the extra time that a query may take.
func withSurveyor(inv *cli.Invocation, longest time.Duration, do func(context.Context, *nodestatus.Surveyor) error) (err error) {
	inv.TargetCluster()
	token, err := inv.Token()
	if err != nil {
		return err
	}
	// Each pass makes three requests in sequence: status, members and metrics.
	s := &nodestatus.Surveyor{Addresses: inv.Nodes(), Patience: inv.Timeout / 3, Connect: func(address string) (*client.Client, error) {
		return inv.ConnectBy([]string{address}, func(cfg *client.Config) {
			cfg.Token, cfg.RetryFor, cfg.Timeout, cfg.AttemptTimeout = token, time.Nanosecond, inv.Timeout+longest, inv.Timeout+longest
		})
	}}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := s.Prepare(); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return do(ctx, s)
}

func renderDiagnosis(inv *cli.Invocation, r *diagnose.Report) error {
	err := inv.Render(r, func(out io.Writer) {
		for _, f := range r.Findings {
			show.Row(out, f.Severity, findingSubject(f))
			show.Row(out, "", f.Problem)
			show.Row(out, "", "Next: "+exit.Sentence(f.Next))
			show.Row(out, "", "")
		}
		if r.Quorum != nil {
			show.Row(out, "quorum", r.Quorum)
		}
		if len(r.Passed) > 0 {
			show.Row(out, "good", strings.Join(r.Passed, ", "))
		}
		if len(r.Passed) > 0 && len(r.Silent) > 0 {
			show.Row(out, "unchecked", "whatever needs the metrics of "+strings.Join(r.Silent, ", ")+", such as disk, memory, audit log and certificates")
		}
		if len(r.Unchecked) > 0 {
			show.Row(out, "unchecked", strings.Join(r.Unchecked, ", "))
		}
		for _, note := range r.NotExamined {
			show.Row(out, "unchecked", note.String()+".")
		}
	})
	switch {
	case err != nil:
		return err
	case r.Count(diagnose.Critical) > 0:
		return exit.With(exitCritical)
	case r.Count(diagnose.Warning) > 0:
		return exit.With(exitWarnings)
	case len(r.NotExamined) > 0:
		return exit.With(exit.NotExamined)
	}
	return nil
}

func findingSubject(f diagnose.Finding) string {
	if len(f.Nodes) == 0 {
		return f.Check
	}
	return fmt.Sprintf("%s (%s)", f.Check, strings.Join(f.Nodes, ", "))
}
