// Package quotacmd holds "conclave quota".
package quotacmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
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

const quotasPath = "sys/quotas/"

// The kinds of quotas.
const (
	leaseCount = "lease-count"
	rateLimit  = "rate-limit"
)

var quotaKinds = []string{leaseCount, rateLimit}

const quotaHelp = `A quota limits a mount, or a path and everything below it. There are two kinds: lease-count
limits how many leases exist, including the tokens of logins; rate-limit limits how many
requests come in an interval. A quota applies to the whole cluster. Requests beyond it are
refused at once, and the error says when to try again. Root tokens are never refused.`

func Command(inv *cli.Invocation) *cobra.Command {
	cmd := cli.Group("quota", "Limit leases and requests", quotaHelp,
		quotaList(inv), quotaRead(inv), quotaWrite(inv), quotaDelete(inv))
	for _, sub := range cmd.Commands() {
		if strings.Contains(sub.Use, "KIND") {
			sub.ValidArgsFunction = offerQuotas(inv)
		}
	}
	return cmd
}

// offerQuotas completes a kind, and then the names of quotas of this kind.
func offerQuotas(inv *cli.Invocation) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) == 0 {
			return quotaKinds, cobra.ShellCompDirectiveNoFileComp
		}
		names := func(ctx context.Context, c *client.Client, _ string) ([]string, error) {
			return answers.ListNames(ctx, c, quotasPath+args[0])
		}
		return offer.Names(inv, names)(cmd, args[1:], typed)
	}
}

// quotaPath is where a quota lies.
func quotaPath(args []string) (string, error) {
	if !slices.Contains(quotaKinds, args[0]) {
		return "", exit.UsageError("Use one of "+strings.Join(quotaKinds, ", ")+".", "there are no quotas of the kind %q", args[0])
	}
	if args[1] == "" || strings.Contains(args[1], "/") {
		return "", exit.UsageError("Use letters, digits, - and _.", "the name of a quota is not empty and has no slash")
	}
	return quotasPath + args[0] + "/" + args[1], nil
}

// quotaView is a quota in JSON and YAML.
type quotaView struct {
	Type      string  `json:"type"`
	Name      string  `json:"name"`
	Path      string  `json:"path"`
	GroupBy   string  `json:"group_by"`
	MaxLeases uint64  `json:"max_leases,omitempty"`
	Counter   *uint64 `json:"counter,omitempty"`
	Rate      float64 `json:"rate,omitempty"`
	Interval  int64   `json:"interval,omitempty"` // seconds
}

// limit tells what a quota allows.
func (q quotaView) limit() string {
	if q.Type == rateLimit {
		return fmt.Sprintf("%v requests in %v", q.Rate, time.Duration(q.Interval)*time.Second)
	}
	text := fmt.Sprintf("%d leases", q.MaxLeases)
	if q.Counter != nil {
		text += fmt.Sprintf(", %d are alive", *q.Counter)
	}
	return text
}

// per tells whom a quota counts apart, in the word of the flag.
func (q quotaView) per() string {
	for per, group := range quotaGroups {
		if group == q.GroupBy {
			return per
		}
	}
	return q.GroupBy
}

func readQuota(ctx context.Context, c *client.Client, path string) (q quotaView, index uint64, err error) {
	answer, err := c.Paths.Read(ctx, path, client.PathOptions{})
	if err != nil {
		return q, 0, err
	}
	return q, answer.Index, answer.Decode(&q)
}

func quotaList(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the quotas and their limits",
		Example: `  conclave quota list`,
		Args:    cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				quotas, err := allQuotas(ctx, c)
				if err != nil {
					return err
				}
				view := struct {
					Quotas []quotaView `json:"quotas"`
				}{quotas}
				return inv.Render(view, func(out io.Writer) {
					show.Row(out, "KIND", "NAME", "PATH", "LIMIT", "PER")
					for _, q := range quotas {
						show.Row(out, q.Type, q.Name, show.Cell(q.Path), q.limit(), q.per())
					}
				})
			})
		},
	}
}

// allQuotas reads the quotas of both kinds. One that is deleted meanwhile is none.
func allQuotas(ctx context.Context, c *client.Client) ([]quotaView, error) {
	quotas := []quotaView{}
	for _, kind := range quotaKinds {
		names, err := answers.ListNames(ctx, c, quotasPath+kind)
		if err != nil && !errors.Is(err, client.ErrNotFound) {
			return nil, err
		}
		for _, name := range names {
			q, _, err := readQuota(ctx, c, quotasPath+kind+"/"+name)
			switch {
			case errors.Is(err, client.ErrNotFound):
			case err != nil:
				return nil, err
			default:
				quotas = append(quotas, q)
			}
		}
	}
	return quotas, nil
}

func quotaRead(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "read KIND NAME",
		Short: "Show a quota, and how much of it is used",
		Example: `  conclave quota read lease-count readers
  conclave quota read rate-limit logins --format json`,
		Args: cli.ExactArgs("KIND", "NAME"),
		RunE: func(_ *cobra.Command, args []string) error {
			path, err := quotaPath(args)
			if err != nil {
				return err
			}
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				q, index, err := readQuota(ctx, c, path)
				if err != nil {
					return err
				}
				view := struct {
					quotaView
					Index uint64 `json:"index"`
				}{q, index}
				return inv.Render(view, func(out io.Writer) {
					show.Row(out, "path", show.Cell(q.Path))
					show.Row(out, "limit", q.limit())
					show.Row(out, "per", q.per())
				})
			})
		},
	}
}

func quotaWrite(inv *cli.Invocation) *cobra.Command {
	var path, per string
	var (
		leases uint64
		rate   float64
	)
	var interval time.Duration
	cmd := &cobra.Command{
		Use:   "write KIND NAME",
		Short: "Write a quota",
		Long: `Write a quota. It replaces one of that name.

A lease-count quota on a whole mount includes the leases that exist already. On other paths
it counts only leases that are granted from now on. Requests with a root token count, but
are never refused.

--per identity counts for each user who has logged in. A token without a login counts by
itself, so whoever may create tokens can get around the limit.`,
		Example: `  conclave quota write lease-count readers --path database/creds/reader --max-leases 100
  conclave quota write lease-count each --path database --max-leases 5 --per identity
  conclave quota write rate-limit logins --path auth/approle --rate 50 --interval 1s --per address`,
		Args: cli.ExactArgs("KIND", "NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			at, err := quotaPath(args)
			if err != nil {
				return err
			}
			given := func(flag string) bool { return cmd.Flags().Changed(flag) }
			if given("path") {
				if err := cli.Filled("--path", path, "leave --path out"); err != nil {
					return err
				}
			}
			by, known := quotaGroups[per]
			switch {
			case !known:
				return exit.UsageError("Use all, identity or address.", "unknown --per %q", per)
			case args[0] == leaseCount && (leases == 0 || given("rate") || given("interval")):
				return exit.UsageError("", "a quota of the kind %s takes --max-leases, above 0", leaseCount)
			case args[0] == rateLimit && (rate == 0 || given("max-leases")):
				return exit.UsageError("", "a quota of the kind %s takes --rate, above 0, and --interval", rateLimit)
			}
			body := map[string]any{"path": path, "group_by": by}
			if args[0] == leaseCount {
				body["max_leases"] = leases
			} else {
				body["rate"], body["interval"] = rate, interval.String()
			}
			return answers.Ask(inv, "wrote quota "+args[1], "", func(ctx context.Context, p client.Paths) (*client.Answer, error) {
				return p.Write(ctx, at, body, client.PathOptions{})
			})
		},
	}
	cmd.Flags().StringVar(&path, "path", "", "`PATH` to limit, with everything below it (default: the whole cluster)")
	cmd.Flags().StringVar(&per, "per", "all", "count separately for each `WHOM`: all (one count for everybody), identity or address")
	cmd.Flags().Uint64Var(&leases, "max-leases", 0, "lease-count: how many leases may be alive, `N`")
	cmd.Flags().Float64Var(&rate, "rate", 0, "rate-limit: how many requests may come in an interval, `N`")
	cmd.Flags().DurationVar(&interval, "interval", time.Second, "rate-limit: `DURATION` of the interval, at least 1s")
	cli.Complete(cmd, "per", "all", "identity", "address")
	return cmd
}

// quotaGroups spells --per for the API.
var quotaGroups = map[string]string{"all": "none", "identity": "entity", "address": "ip"}

func quotaDelete(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:     "delete KIND NAME",
		Short:   "Delete a quota; the leases that it counted stay",
		Example: `  conclave quota delete lease-count readers`,
		Args:    cli.ExactArgs("KIND", "NAME"),
		RunE: func(_ *cobra.Command, args []string) error {
			path, err := quotaPath(args)
			if err != nil {
				return err
			}
			return answers.Ask(inv, "deleted quota "+args[1], "", func(ctx context.Context, p client.Paths) (*client.Answer, error) {
				return p.Delete(ctx, path, client.PathOptions{})
			})
		},
	}
}
