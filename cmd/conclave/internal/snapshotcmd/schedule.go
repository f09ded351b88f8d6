package snapshotcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/answers"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/cli"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/offer"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/show"
)

const snapshotAutoPath = "sys/storage/raft/snapshot-auto/"

// schedulePath is where the settings of a schedule lie.
func schedulePath(name string) (string, error) {
	if name == "" || strings.Contains(name, "/") {
		return "", exit.UsageError("Use letters, digits, - and _.", "the name of a schedule is not empty and has no slash")
	}
	return snapshotAutoPath + "config/" + name, nil
}

// offerSchedules completes the name of a schedule.
func offerSchedules(inv *cli.Invocation, cmd *cobra.Command) *cobra.Command {
	cmd.ValidArgsFunction = offer.Names(inv, func(ctx context.Context, c *client.Client, _ string) ([]string, error) {
		return answers.ListNames(ctx, c, snapshotAutoPath+"config")
	})
	return cmd
}

// scheduleFlags are the fields of a schedule, as flags.
type scheduleFlags struct {
	interval                                                 time.Duration
	retain                                                   int
	directory, bucket, prefix, region, endpoint, key, secret string
	pathStyle                                                bool
}

func snapshotSchedule(inv *cli.Invocation) *cobra.Command {
	var f scheduleFlags
	cmd := &cobra.Command{
		Use:   "schedule NAME",
		Short: "Let the cluster save snapshots by itself",
		Long: `Let the cluster save snapshots by itself: one at once, and one in each interval. The leader makes
them. It reads each one back and opens every value in it. Only then the snapshot counts as good, and
the oldest good one beyond --retain is removed.

They are stored in a directory, which must exist on every node and should be a shared mount, or in a
bucket of a service with the S3 API. The command asks for the secret of the bucket's key, without echo,
or reads it from standard input. If the schedule exists already, only the given settings change.`,
		Example: `  conclave operator snapshot schedule daily --interval 24h --retain 7 --directory /mnt/backups
  conclave operator snapshot schedule s3 --interval 1h --retain 48 --bucket backups --prefix conclave/ \
      --region eu-central-1 --access-key-id AKIA... --secret-key @secret.txt
  conclave operator snapshot schedule daily --retain 14`,
		Args: cli.ExactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := schedulePath(args[0])
			if err != nil {
				return err
			}
			body, err := scheduleFields(inv, cmd, f)
			if err != nil {
				return err
			}
			return answers.Ask(inv, "wrote schedule "+args[0]+"; see 'conclave operator snapshot schedules' for what comes of it", "", func(ctx context.Context, p client.Paths) (*client.Answer, error) {
				return p.Write(ctx, path, body, client.PathOptions{})
			})
		},
	}
	flags := cmd.Flags()
	flags.DurationVar(&f.interval, "interval", 0, "`DURATION` between snapshots, at least 1m")
	flags.IntVar(&f.retain, "retain", 1, "keep `N` good ones")
	flags.StringVar(&f.directory, "directory", "", "save them in `DIRECTORY` of the node that leads")
	flags.StringVar(&f.bucket, "bucket", "", "save them in `BUCKET`")
	flags.StringVar(&f.prefix, "prefix", "", "`PREFIX` of the objects in the bucket")
	flags.StringVar(&f.region, "region", "", "`REGION` of the bucket")
	flags.StringVar(&f.endpoint, "endpoint", "", "`URL` of the service, if it is not Amazon's")
	flags.BoolVar(&f.pathStyle, "path-style", false, "ask for endpoint/bucket and not for bucket.endpoint")
	flags.StringVar(&f.key, "access-key-id", "", "`ID` of the key that nodes use there")
	flags.StringVar(&f.secret, "secret-key", "", "take the secret of that key from `@FILE`, or - for standard input")
	cmd.MarkFlagsMutuallyExclusive("directory", "bucket")
	return offerSchedules(inv, cmd)
}

// scheduleFields spells the flags that were given for the API.
func scheduleFields(inv *cli.Invocation, cmd *cobra.Command, f scheduleFlags) (map[string]any, error) {
	body := map[string]any{}
	for flag, field := range map[string]struct {
		name  string
		value any
	}{
		"interval": {"interval", f.interval.String()}, "retain": {"retain", f.retain}, "directory": {"path_prefix", f.directory}, "bucket": {"aws_s3_bucket", f.bucket},
		"prefix": {"path_prefix", f.prefix}, "region": {"aws_s3_region", f.region}, "endpoint": {"aws_s3_endpoint", f.endpoint},
		"path-style": {"aws_s3_force_path_style", f.pathStyle}, "access-key-id": {"aws_access_key_id", f.key},
	} {
		if cli.Changed(cmd, flag) {
			body[field.name] = field.value
		}
	}
	switch {
	case cli.Changed(cmd, "directory") && cli.Changed(cmd, "prefix"):
		return nil, exit.UsageError("Leave out --prefix.", "a directory has no --prefix")
	case cli.Changed(cmd, "directory"):
		body["storage_type"] = "local"
	case cli.Changed(cmd, "bucket"):
		body["storage_type"] = "aws-s3"
	}
	if cli.Changed(cmd, "access-key-id") || cli.Changed(cmd, "secret-key") {
		secret, err := inv.Credential("secret key", f.secret)
		if err != nil {
			return nil, err
		}
		body["aws_secret_access_key"] = secret
	}
	if len(body) == 0 {
		return nil, exit.UsageError("Give --interval, and --directory or --bucket.", "the schedule has no settings")
	}
	return body, nil
}

func snapshotUnschedule(inv *cli.Invocation) *cobra.Command {
	return offerSchedules(inv, &cobra.Command{
		Use:     "unschedule NAME",
		Short:   "Delete a schedule; its snapshots stay",
		Example: `  conclave operator snapshot unschedule daily`,
		Args:    cli.ExactArgs("NAME"),
		RunE: func(_ *cobra.Command, args []string) error {
			path, err := schedulePath(args[0])
			if err != nil {
				return err
			}
			return answers.Ask(inv, "deleted schedule "+args[0], "", func(ctx context.Context, p client.Paths) (*client.Answer, error) {
				return p.Delete(ctx, path, client.PathOptions{})
			})
		},
	})
}

// scheduleView is a schedule with what came of it, in JSON and YAML.
type scheduleView struct {
	Name         string `json:"name"`
	Interval     int64  `json:"interval"` // seconds
	Retain       int    `json:"retain"`
	StorageType  string `json:"storage_type"`
	PathPrefix   string `json:"path_prefix"`
	Bucket       string `json:"aws_s3_bucket,omitempty"`
	LastVerified string `json:"last_snapshot_verified"`
	LastURL      string `json:"last_snapshot_url"`
	LastSize     int64  `json:"last_snapshot_size"`
	LastNode     string `json:"last_snapshot_node"`
	LastError    string `json:"last_snapshot_error"`
	Failures     int    `json:"consecutive_errors"`
	Running      string `json:"snapshot_start"`
	Next         string `json:"next_snapshot_start"`
	Kept         int    `json:"snapshots_kept"`
	Warning      string `json:"warning,omitempty"`
}

// state tells how it stands with a schedule.
func (s scheduleView) state() string {
	switch {
	case s.Failures > 0:
		return fmt.Sprintf("failing, %d in a row: %s", s.Failures, s.LastError)
	case s.Warning != "":
		return "good, but old ones stay: " + s.Warning
	case s.LastVerified == "":
		return "the first is on its way"
	}
	return "good"
}

func snapshotSchedules(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "schedules",
		Short: "List the schedules and their results",
		Example: `  conclave operator snapshot schedules
  conclave operator snapshot schedules --format json`,
		Args: cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				all, err := allSchedules(ctx, c)
				if err != nil {
					return err
				}
				view := struct {
					Schedules []scheduleView `json:"schedules"`
				}{all}
				return inv.Render(view, func(out io.Writer) {
					show.Row(out, "NAME", "EVERY", "KEPT", "LAST VERIFIED", "WHERE", "STATE")
					for _, s := range all {
						show.Row(out, s.Name, time.Duration(s.Interval)*time.Second, fmt.Sprintf("%d of %d", s.Kept, s.Retain), show.Cell(s.LastVerified), show.Cell(s.LastURL), s.state())
					}
				})
			})
		},
	}
}

// allSchedules reads the schedules. One that is deleted meanwhile is none.
func allSchedules(ctx context.Context, c *client.Client) ([]scheduleView, error) {
	all := []scheduleView{}
	names, err := answers.ListNames(ctx, c, snapshotAutoPath+"config")
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return nil, err
	}
	for _, name := range names {
		s := scheduleView{Name: name}
		for _, part := range []string{"config/", "status/"} {
			var answer *client.Answer
			if answer, err = c.Paths.Read(ctx, snapshotAutoPath+part+name, client.PathOptions{}); err == nil {
				err = answer.Decode(&s)
			}
			if err != nil {
				break
			}
		}
		switch {
		case errors.Is(err, client.ErrNotFound):
		case err != nil:
			return nil, err
		default:
			all = append(all, s)
		}
	}
	return all, nil
}
