package main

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

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/diagnose"
	"github.com/conclave-secrets/conclave/internal/survey"
)

// The exit codes of "conclave operator diagnose", beside those of all commands.
const (
	exitWarnings = 9
	exitCritical = 10
)

func operatorDiagnose(inv *invocation) *cobra.Command {
	var file, dataDir string
	cmd := &cobra.Command{
		Use:   "diagnose",
		Short: "Find what is wrong with the cluster, and what will be",
		Long: `Find what is wrong with the cluster and what will be, each with the next step:
nodes that are down or sealed, quorum, versions, clocks, disks and when they fill,
certificates, backups, the audit log, rotations, and the limits of the system.

It asks every node by itself, so it also works when there is no leader. Sealed nodes,
and all nodes without a token, tell less; it says what it could not check. The token
must be allowed to read sys/metrics, and sys/members with sudo.

With --config or --data-dir it asks no node, and looks at this machine instead: for a
node that does not start, or is sealed. Run it as the node's user.

Exit codes: 0 nothing but notes, 9 warnings, 10 something is critical.`,
		Example: `  conclave operator diagnose
  conclave operator diagnose --format json
  conclave operator diagnose --config /etc/conclave/node.hcl --data-dir /var/lib/conclave`,
		Args: exactArgs(),
		RunE: func(*cobra.Command, []string) error {
			if file != "" || dataDir != "" {
				report, err := inv.diagnoseMachine(file, dataDir)
				if err != nil {
					return err
				}
				return inv.renderDiagnosis(report)
			}
			return inv.withSurveyor(0, func(ctx context.Context, s *survey.Surveyor) error {
				found := s.Look(ctx)
				if ctx.Err() != nil { // the nodes are not to blame
					return context.Cause(ctx)
				}
				return inv.renderDiagnosis(diagnose.Examine(found))
			})
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "look at this machine and at the HCL `FILE` of its node, and ask no node")
	cmd.Flags().StringVar(&dataDir, "data-dir", "", "the `DIR` that the node is started with, if its file does not name it")
	return cmd
}

// withSurveyor runs what asks all nodes, until Ctrl-C. longest is what a question may take beyond the usual time.
func (inv *invocation) withSurveyor(longest time.Duration, do func(context.Context, *survey.Surveyor) error) (err error) {
	token, err := inv.token()
	if err != nil {
		return err
	}
	// A look asks three times, one after the other: for the status, the members and the metrics.
	s := &survey.Surveyor{Addresses: inv.nodes(), Patience: inv.timeout / 3, Connect: func(address string) (*client.Client, error) {
		return inv.connectBy([]string{address}, func(cfg *client.Config) {
			cfg.Token, cfg.RetryFor, cfg.Timeout, cfg.AttemptTimeout = token, time.Nanosecond, inv.timeout+longest, inv.timeout+longest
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

func (inv *invocation) renderDiagnosis(r *diagnose.Report) error {
	err := inv.render(r, func(out io.Writer) {
		for _, f := range r.Findings {
			row(out, f.Severity, findingSubject(f))
			row(out, "", f.Problem)
			row(out, "", "Next: "+sentence(f.Next))
			row(out, "", "")
		}
		if r.Quorum != nil {
			row(out, "quorum", r.Quorum)
		}
		if len(r.Passed) > 0 {
			row(out, "good", strings.Join(r.Passed, ", "))
		}
		if len(r.Unchecked) > 0 {
			row(out, "unchecked", strings.Join(r.Unchecked, ", "))
		}
	})
	switch {
	case err != nil:
		return err
	case r.Count(diagnose.Critical) > 0:
		return exitWith(exitCritical)
	case r.Count(diagnose.Warning) > 0:
		return exitWith(exitWarnings)
	}
	return nil
}

func findingSubject(f diagnose.Finding) string {
	if len(f.Nodes) == 0 {
		return f.Check
	}
	return fmt.Sprintf("%s (%s)", f.Check, strings.Join(f.Nodes, ", "))
}
