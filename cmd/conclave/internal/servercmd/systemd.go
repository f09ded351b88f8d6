package servercmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/internal/runtime/transient"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/server"
)

// This file reports to systemd, if that has started the node from a unit with Type=notify. Otherwise it does nothing.

// exitNeedsOperator is the exit code after which the unit does not restart the node: EX_CONFIG of sysexits.h.
const exitNeedsOperator = 78

// statusInterval is how often the node's line in "systemctl status" is brought up to date.
const statusInterval = time.Second

// notify sends systemd some assignments, such as daemon.SdNotifyReady.
func notify(logger *slog.Logger, assignments ...string) {
	if _, err := daemon.SdNotify(false, strings.Join(assignments, "\n")); err != nil {
		logger.Warn("could not report the node's state to systemd; check NOTIFY_SOCKET", "error", err)
	}
}

// statusAssignment returns the assignment that sets the line in "systemctl status".
func statusAssignment(text string) string {
	return "STATUS=" + strings.Join(strings.Fields(text), " ")
}

func underSystemd() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

// reportToSystemd says that the node has started, and then reports each change of its state until ctx ends. A sealed node counts as
// started, because it is waiting for its key holders.
func reportToSystemd(ctx context.Context, status func(context.Context) (*conclavev1.GetStatusResponse, error), logger *slog.Logger) {
	if !underSystemd() {
		return
	}
	notify(logger, daemon.SdNotifyReady)
	tick := time.NewTicker(statusInterval)
	defer tick.Stop()
	reported := ""
	for {
		s, err := status(ctx)
		if ctx.Err() != nil {
			return
		}
		text := describeState(s)
		if err != nil {
			text = "the node cannot read its own state: " + err.Error()
		}
		if text != reported {
			notify(logger, statusAssignment(text))
			reported = text
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// describeState returns the line in "systemctl status" for a running node.
func describeState(s *conclavev1.GetStatusResponse) string {
	switch {
	case !s.GetInitialized():
		return "not initialised: waiting for 'conclave operator init' or a join token"
	case s.Hindrance == conclavev1.Hindrance_HINDRANCE_REMOVED:
		return "removed from the cluster"
	case s.Sealed && s.Threshold == 0:
		return "sealed: waiting for the cluster's state"
	case s.Sealed:
		return fmt.Sprintf("sealed: %d of %d key shares entered", len(s.ShareIndexes), s.Threshold)
	case s.Hindrance != conclavev1.Hindrance_HINDRANCE_UNSPECIFIED:
		reason := strings.ToLower(strings.TrimPrefix(s.Hindrance.String(), "HINDRANCE_"))
		return fmt.Sprintf("unsealed, but not ready (%s): run 'conclave status'", reason)
	}
	return "unsealed and ready, " + s.Role
}

// failedToStart reports a failed start to systemd, and returns it with the exit code that decides whether systemd tries again.
func failedToStart(failure *exit.Failure, logger *slog.Logger) *exit.Failure {
	if !underSystemd() {
		return failure
	}
	next := "will try again"
	if needsOperator(failure) {
		failure.Code = exitNeedsOperator
		next = "needs an operator"
	}
	notify(logger, statusAssignment(fmt.Sprintf("did not start, and %s: %v", next, failure.Err)))
	return failure
}

// needsOperator reports whether each further start would fail in the same way. That holds only for faults in the configuration and
// in the data directory. Any other fault may pass, such as a port in use or a cluster that cannot be reached.
func needsOperator(failure *exit.Failure) bool {
	if transient.Is(failure) {
		return false
	}
	return failure.Code == exit.Usage || errors.As(failure, new(*server.DataDirError))
}
