// Package awscmd holds "conclave secrets aws".
package awscmd

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/client"
)

// Command is "conclave secrets aws". The engine itself declares the other commands.
func Command(inv *cli.Invocation) *cobra.Command {
	return cli.Group("aws", "Issue AWS credentials", "Issue AWS credentials: STS sessions, temporary IAM users and rotated access keys.\n\n"+
		"The auth method for AWS workloads is 'conclave auth aws'.", credentialProcess(inv))
}

// processOutput is the format that AWS's SDKs expect of a credential_process.
type processOutput struct {
	Version         int
	AccessKeyID     string `json:"AccessKeyId"`
	SecretAccessKey string
	SessionToken    string `json:",omitempty"`
	Expiration      time.Time
}

// staticRefresh is when an SDK reads a static role again. botocore refreshes on every request in the last 15 minutes.
const staticRefresh = 20 * time.Minute

func credentialProcess(inv *cli.Invocation) *cobra.Command {
	var (
		mount        offer.MountFlag
		static       bool
		roleARN, ttl string
	)
	cmd := &cobra.Command{
		Use:   "credential-process ROLE",
		Short: "Print a role's credentials for the AWS CLI and SDKs",
		Long: `Print a role's credentials for the AWS CLI and SDKs. Name the command in ~/.aws/config:

  [profile deploy]
  credential_process = conclave secrets aws credential-process deploy

SDKs run it again before the credentials expire. The AWS CLI runs it for each command, so
prefer STS roles: a role of the type iam_user creates a user each time.`,
		Example: `  conclave secrets aws credential-process deploy
  conclave secrets aws credential-process mailer --static`,
		Args: cli.ExactArgs("ROLE"),
		RunE: func(_ *cobra.Command, args []string) error {
			path, parameters := mount.In("creds", args[0]), map[string][]string{}
			for name, value := range map[string]string{"role_arn": roleARN, "ttl": ttl} {
				if value != "" {
					parameters[name] = []string{value}
				}
			}
			switch {
			case args[0] == "" || strings.Contains(args[0], "/"):
				return exit.UsageError("Pass only the name, and set the mount with --mount.", "ROLE must be a name without a slash")
			case static && len(parameters) > 0:
				return exit.UsageError("Omit them.", "--role-arn and --ttl do not apply to a static role")
			case static:
				path = mount.In("static-creds", args[0])
			}
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				if err := mount.Mistaken(ctx, c, "aws"); err != nil {
					return err
				}
				asked := time.Now()
				answer, err := c.Paths.Read(ctx, path, client.PathOptions{Parameters: parameters, Lasting: true})
				if err != nil {
					return err
				}
				var got struct {
					ID     string `json:"access_key"`
					Secret string `json:"secret_key"`
					Token  string `json:"session_token"`
					TTL    int64  `json:"ttl"`
				}
				if err := answer.Decode(&got); err != nil {
					return err
				}
				lasts := answer.LeaseDuration
				if static {
					lasts = staticRefresh
				} else if got.Token != "" { // STS credentials outlive a lease that ends with its token
					lasts = time.Duration(got.TTL) * time.Second
				}
				return json.NewEncoder(inv.Out).Encode(processOutput{1, got.ID, got.Secret, got.Token, asked.Add(lasts).UTC().Truncate(time.Second)})
			})
		},
	}
	mount.Add(cmd, "aws")
	cmd.Flags().BoolVar(&static, "static", false, "ROLE is a static role; its grace period should be at least 20m")
	cmd.Flags().StringVar(&roleARN, "role-arn", "", "`ARN` of the IAM role to assume, if the role allows several")
	cmd.Flags().StringVar(&ttl, "ttl", "", "lifetime of STS credentials, as a `DURATION` of at least 15m")
	cmd.ValidArgsFunction = mount.Completing(inv, "roles")
	return cmd
}
