package servercmd

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/internal/runtime/interrupt"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/server"
	"github.com/conclave-secrets/conclave/ui/views"
)

// runServer runs a node until a signal or a fatal error. load reloads its configuration.
func runServer(cfg server.Config, load func() (server.Config, error), log io.Writer) error {
	level := new(slog.LevelVar)
	level.Set(cfg.Log.Least())
	logger := loggerAt(cfg.Log, level, log)
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP) // before the start, which SIGHUP would otherwise kill
	defer signal.Stop(hangup)
	if err := seal.HardenProcess(); err != nil {
		return ServerFailure("hardening the process", err)
	}
	ctx, stop := interrupt.Context()
	defer stop()
	if slices.Contains(cfg.Maintenance, cfg.NodeName) {
		return serveMaintenance(ctx, cfg, logger)
	}
	limitMemory()
	go paceCollector(ctx)
	cfg.Catalog = catalogue.Builtin(catalogue.Limits{MaxValueBytes: cfg.Limits.MaxValueBytes, MaxPathBytes: cfg.Limits.MaxPathBytes})
	cfg.Page = views.Site()
	node, err := server.Start(ctx, cfg, logger)
	if err != nil {
		return failedToStart(ServerFailure("starting the node", err), logger)
	}
	go reportToSystemd(ctx, node.Status, logger)
	ended := make(chan error, 1)
	go func() { ended <- node.Wait() }()
	go func() {
		for {
			select {
			case <-hangup:
				node.Reload(ctx, load, level)
			case <-ctx.Done():
				return
			}
		}
	}()
	select {
	case <-ctx.Done():
		stop() // a second signal kills the process immediately
		notify(logger, daemon.SdNotifyStopping, statusAssignment("stopping"))
		if err := node.Close(); err != nil {
			return ServerFailure("stopping the node", err)
		}
		return nil
	case err := <-ended:
		if cerr := closeFailed(node, cfg.ShutdownTimeout); cerr != nil {
			logger.Debug("closing after a failure", "error", cerr) // usually the same error again
		}
		if err != nil {
			return ServerFailure("running the node", err)
		}
		return nil
	}
}

// errClose means that the process exits although the node has not stopped.
var errClose = errors.New("the node did not stop in time")

// closeFailed closes a node after a fatal error. A graceful stop may wait for a goroutine that is blocked on the failed disk.
// Everything acknowledged is durable, so the process may exit without waiting.
func closeFailed(node *server.Node, patience time.Duration) error {
	closed := make(chan error, 1)
	go func() { closed <- node.Close() }()
	select {
	case err := <-closed:
		return err
	case <-time.After(patience):
		return errClose
	}
}
