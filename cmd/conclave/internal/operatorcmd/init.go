package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/seal/shamir"
)

func operatorInit(inv *cli.Invocation) *cobra.Command {
	var request client.InitRequest
	var holders holderFlags
	var rootHolder string
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Initialise a new cluster on one node",
		Long: `Initialise a new cluster on one node, the first of --address: create the root key, its
Shamir key shares, the CA and the root token.

The key shares and the token are shown only ONCE and are stored nowhere. Give each share to
a different key holder. With one --holder per share, each share is encrypted to its
key holder and written to a file, and the audit log names whoever enters it. A key holder
decrypts it with 'age -d -i my-key.txt FILE', or with 'gpg -dq FILE'.`,
		Example: `  conclave operator init
  conclave operator init --shares 7 --threshold 4 --format json
  conclave operator init --security-profile strict --threshold 2 --holder ann=@ann.pub --holder bob=@bob.pub`,
		Args: cli.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if len(holders.given) > 0 {
				if request.Holders, request.AgeRecipients, err = holders.read(cmd, &request.Shares); err != nil {
					return err
				}
			}
			if cli.Changed(cmd, "root-token-holder") && !slices.Contains(request.Holders, rootHolder) {
				return exit.UsageError("Name one of those in --holder.", "--root-token-holder is not a key holder")
			}
			if _, err := safeguard.ProfileNamed(request.SecurityProfile); err != nil {
				return exit.UsageError("Use strict or standard.", "--security-profile names no profile")
			}
			if n := len(request.AgeRecipients); n != 0 && n != request.Shares {
				return exit.UsageError("Repeat --age-recipient once for each share, in order.",
					"%d age recipients for %d shares", n, request.Shares)
			}
			if request.Shares < 1 || request.Shares > 255 || request.Threshold < 1 || request.Threshold > request.Shares ||
				(request.Threshold == 1 && request.Shares > 1) {
				return exit.UsageError("Use 1 to 255 shares and a threshold from 2 to their number (1 only for one share).",
					"a threshold of %d with %d shares is invalid", request.Threshold, request.Shares)
			}
			return inv.WithNode(func(ctx context.Context, c *client.Client) error {
				return initialise(ctx, inv, c, request, holders, rootHolder)
			})
		},
	}
	cmd.Flags().IntVar(&request.Shares, "shares", 5, "split the root key into `N` key shares")
	cmd.Flags().IntVar(&request.Threshold, "threshold", 3, "`N` key shares unseal a node")
	cmd.Flags().StringArrayVar(&request.AgeRecipients, "age-recipient", nil, "age `RECIPIENT` to whom a share is encrypted; once per share")
	cmd.Flags().StringVar(&rootHolder, "root-token-holder", "", "encrypt the root token to the key holder `NAME`")
	cmd.Flags().StringVar(&request.SecurityProfile, "security-profile", safeguard.Standard, "`PROFILE` standard, or strict for production")
	holders.add(cmd, "age-recipient")
	return cli.ShowsOnce(inv, cmd, "The cluster was initialised, but its key shares and root token were lost with this output, "+
		"so it cannot be unsealed. It holds no data yet: stop the node, move its data directory aside, and start over.")
}

func initialise(ctx context.Context, inv *cli.Invocation, c *client.Client, r client.InitRequest, holders holderFlags, rootHolder string) error {
	if err := checkNoExistingCluster(ctx, inv); err != nil {
		return err
	}
	result, err := c.Operator.Init(ctx, r)
	if err != nil {
		return err
	}
	files := holders.saveShares(inv, r.Holders, result.Shares)
	token := result.RootToken.Reveal()
	if n := slices.Index(r.Holders, rootHolder); n >= 0 {
		if token, err = shamir.EncryptTo(r.AgeRecipients[n], token); err != nil {
			return err
		}
		result.RootToken = client.NewToken(token)
		token = holders.save(inv, rootHolder+".root-token", token)
	}
	if err := renderInit(inv, r, result, files, token); err != nil {
		return err
	}
	if result.SecurityProfile == "" && (r.SecurityProfile != safeguard.Standard || len(r.Holders) > 0) {
		return exit.Fail(exit.Server, errors.New("the node runs an earlier release, which has ignored the security profile and the names"),
			"Upgrade it, move its data directory aside, and start over.")
	}
	return nil
}

// renderInit prints the result. files and token are those of holderFlags.save.
func renderInit(inv *cli.Invocation, q client.InitRequest, r client.InitResult, files []string, token string) error {
	view := struct {
		ClusterID string   `json:"cluster_id"`
		Shares    []string `json:"shares"`
		Threshold int      `json:"threshold"`
		RootToken string   `json:"root_token"`
		CAPEM     string   `json:"ca_pem"`
		Holders   []string `json:"holders,omitempty"`
	}{r.ClusterID, []string{}, r.Threshold, r.RootToken.Reveal(), string(r.CAPEM), q.Holders}
	for _, s := range r.Shares {
		view.Shares = append(view.Shares, s.Reveal())
	}
	return inv.Render(view, func(out io.Writer) {
		for i, share := range view.Shares {
			if files != nil {
				showSaved(out, fmt.Sprintf("Share %d, for %s:", i+1, q.Holders[i]), files[i])
			} else if len(q.AgeRecipients) > 0 {
				show.Row(out, fmt.Sprintf("Share %d, for its key holder:", i+1))
				show.Row(out, show.Armored(share))
			} else {
				show.Row(out, fmt.Sprintf("Share %d:", i+1), share)
			}
		}
		show.Row(out)
		showSaved(out, "Root token:", token)
		show.Row(out, "Cluster:", view.ClusterID)
		show.Row(out)
		show.Row(out, fmt.Sprintf("Any %d of the %d shares unseal a node: conclave operator unseal", r.Threshold, len(view.Shares)))
		kept := "The shares and the token are shown only once and are stored nowhere."
		if files != nil {
			kept = "Give each share to its key holder. The cluster has no copy."
		}
		show.Row(out, show.Block(kept+" Without enough\nshares the secrets cannot be recovered."))
		show.Row(out, "The node's ca.pem now holds the cluster's CA: clients must reload it.")
	})
}
