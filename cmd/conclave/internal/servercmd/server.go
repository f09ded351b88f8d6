// Package servercmd holds "conclave server" and the settings of a node: flags, environment and the file. The
// node itself is package server.
package servercmd

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/server"
)

// Command is "conclave server".
func Command(inv *cli.Invocation) *cobra.Command {
	var file string
	var check bool
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Run a node",
		Long: `Run a node until SIGINT or SIGTERM.

Each setting is a flag (--api-address), an environment variable (CONCLAVE_API_ADDRESS)
and a key in the file of --config (address in the block api). A flag takes precedence over a
variable, a variable over the file, and the file over the default.

On SIGHUP the node reloads the file, and applies log.level, tracing, audit sinks,
audit log retention, and certificates. It logs the changed settings that need a
restart. An invalid file changes nothing.

Under a systemd unit with Type=notify, the node reports when it has started, and
whether it is sealed. It then exits with 78 if it cannot start without an operator.`,
		Example: `  conclave server --config /etc/conclave/node.hcl --check
  conclave server --data-dir /var/lib/conclave
  CONCLAVE_JOIN_TOKEN=… conclave server --config /etc/conclave/node.hcl --join node1:8210`,
		Args: cli.ExactArgs(),
	}
	cmd.Flags().StringVar(&file, "config", "", "HCL `FILE` with settings (env CONCLAVE_CONFIG)")
	cmd.Flags().BoolVar(&check, "check", false, "check the configuration and its ports, files and directories, and exit with 0 if valid or 1 if not")
	for _, s := range Settings {
		if s.list {
			cmd.Flags().StringSlice(s.Flag(), nil, "`"+s.Value+"`: "+s.Usage)
		} else {
			f := cmd.Flags().VarPF(&settingText{kind: s.Value}, s.Flag(), "", s.Usage)
			if s.truth {
				f.NoOptDefVal = "true"
			}
		}
	}
	cli.Complete(cmd, "log-level", "debug", "info", "warn", "error")
	cli.Complete(cmd, "log-format", "text", "json")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if file == "" {
			file, _ = inv.Env("CONCLAVE_CONFIG")
		}
		from := sources{file: file, env: inv.Env, flags: givenFlags(cmd.Flags()), readFile: readFileNamed}
		cfg, err := from.load()
		if err != nil {
			failure := exit.Fail(exit.Usage, fmt.Errorf("configuring the server: %w", err),
				"See 'conclave server --help' for the settings; try again with --check.")
			if check {
				return failure
			}
			return failedToStart(failure, NewLogger(server.LogConfig{}, inv.Err))
		}
		if check {
			return checkServer(inv, cfg)
		}
		return runServer(cfg, from.load, inv.Err)
	}
	return cmd
}

// checkServer validates a configuration on this machine.
func checkServer(inv *cli.Invocation, cfg server.Config) error {
	notes, err := server.Check(cfg)
	if err != nil {
		wrong := ServerFailure("checking the configuration", err)
		wrong.Code = exit.Usage
		return wrong
	}
	answer := map[string]any{"valid": true}
	if len(notes) > 0 {
		answer["notes"] = notes
	}
	return inv.Render(answer, func(out io.Writer) {
		show.Row(out, "The configuration is valid.")
		for _, note := range notes {
			show.Row(out, note)
		}
	})
}

// settingText is the text of a setting on the command line. Its kind is what
// the help shows for the value.
type settingText struct{ text, kind string }

func (s *settingText) String() string     { return s.text }
func (s *settingText) Set(v string) error { s.text = v; return nil }
func (s *settingText) Type() string       { return s.kind }

// givenFlags returns the settings on the command line by flag.
func givenFlags(flags *pflag.FlagSet) map[string]string {
	out := map[string]string{}
	for _, s := range Settings {
		f := flags.Lookup(s.Flag())
		if f == nil || !f.Changed {
			continue
		}
		out[s.Flag()] = f.Value.String()
		if list, ok := f.Value.(pflag.SliceValue); ok {
			out[s.Flag()] = strings.Join(list.GetSlice(), ",")
		}
	}
	return out
}

// NewLogger returns a node's logger.
func NewLogger(cfg server.LogConfig, w io.Writer) *slog.Logger { return loggerAt(cfg, cfg.Least(), w) }

// loggerAt is NewLogger with a level that may change.
func loggerAt(cfg server.LogConfig, level slog.Leveler, w io.Writer) *slog.Logger {
	options := &slog.HandlerOptions{Level: level, ReplaceAttr: plainErrors}
	if cfg.Format == "json" {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}

// plainErrors logs errors by their message. The text handler would print them
// with %+v, which for those of some libraries is a stack trace.
func plainErrors(_ []string, a slog.Attr) slog.Attr {
	if err, ok := a.Value.Any().(error); ok {
		a.Value = slog.StringValue(err.Error())
	}
	return a
}

// ServerFailure returns the error for a node that could not start or continue, with the server's hint.
func ServerFailure(activity string, err error) *exit.Failure {
	var (
		wrong *server.SettingError
		port  *server.PortError
		dir   *server.DataDirError
		join  *server.JoinError
	)
	out := &exit.Failure{Code: exit.Server, Err: fmt.Errorf("%s: %w", activity, err)}
	switch {
	case errors.As(err, &wrong):
		out.Code, out.Hint = exit.Usage, "See 'conclave server --help' for the settings."
	case errors.As(err, &port):
		out.Hint = "Stop the process that uses the address, or set another " + port.Setting + "."
	case errors.As(err, &dir):
		out.Hint = dir.Hint
	case errors.As(err, &join):
		out.Hint = join.Hint
	default:
		out.Hint = adviceNode(err)
	}
	return out
}
