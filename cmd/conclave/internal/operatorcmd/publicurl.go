package operatorcmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/addresses"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/network/hedge"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
	"github.com/conclave-secrets/conclave/internal/network/weborigin"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

const publicURLPath = "sys/config/public-url"

func operatorPublicURL(inv *cli.Invocation) *cobra.Command {
	var remove bool
	cmd := &cobra.Command{
		Use:   "public-url [URL]",
		Short: "Show or set the URL at which users reach the cluster",
		Long: `Show or set the cluster's public URL: that of a load balancer, or of a DNS name with the addresses of all
nodes. Invitations, shared links, CI workflows and SSO redirects use it, so they keep working when a node
is down. All nodes add its host to their certificates. A change needs a token with sudo.

The command also checks that the URL leads to this cluster from this machine. The host of the previous
URL stays in the certificates, as one of sys/config/names.

Exit codes: 9 the URL is in effect, but does not lead to this cluster.`,
		Example: `  conclave operator public-url https://secrets.example.com:8200
  conclave operator public-url
  conclave operator public-url --remove`,
		Args: cli.AtMostOne,
		RunE: inv.OnCluster(func(ctx context.Context, c *client.Client, args []string) error {
			var err error
			switch {
			case remove && len(args) > 0:
				return exit.UsageError("Use only one of them.", "a URL and --remove are mutually exclusive")
			case remove:
				_, err = c.Paths.Delete(ctx, publicURLPath, client.PathOptions{})
			case len(args) > 0:
				_, err = c.Paths.Write(ctx, publicURLPath, map[string]string{"url": args[0]}, client.PathOptions{})
			}
			if err != nil {
				return err
			}
			return showPublicURL(ctx, inv, c, remove || len(args) > 0)
		}),
	}
	cmd.Flags().BoolVar(&remove, "remove", false, "remove the stored URL")
	return cmd
}

type publicURLView struct {
	URL      string `json:"url"`
	Source   string `json:"source,omitempty"` // stored, or setting
	Verified bool   `json:"verified"`
	Problem  string `json:"problem,omitempty"` // why it is not verified
}

func showPublicURL(ctx context.Context, inv *cli.Invocation, c *client.Client, changed bool) error {
	var stored struct{ URL string }
	if err := answers.Read(ctx, c, publicURLPath, nil, &stored); err != nil {
		return err
	}
	status, err := cli.ClusterStatus(ctx, inv, c) // that node has just served a read, so it is up to date
	if err != nil {
		return err
	}
	view := publicURLView{URL: stored.URL, Source: "stored"}
	if stored.URL == "" {
		view = publicURLView{URL: status.PublicURL, Source: "setting"}
	}
	if view.URL == "" {
		return inv.Render(publicURLView{}, func(out io.Writer) { show.Row(out, "The cluster has no public URL.") })
	}
	if err := awaitPublicURL(ctx, inv, view.URL, status.ClusterID); err != nil {
		view.Problem = err.Error()
		show.Tell(inv.Err, "warning", "This machine does not reach the cluster at its public URL: "+view.Problem+
			". Links that you send out lead there, so correct the URL, the DNS name or the load balancer first.")
	}
	view.Verified = view.Problem == ""
	if warning := addresses.Of(status).OneNode(view.URL); warning != "" {
		show.Tell(inv.Err, "warning", warning)
	}
	if changed {
		show.Tell(inv.Err, "", "What was set up earlier, such as SSO, CI workflows and CAs, still uses its old address, so keep that working.")
	}
	err = inv.Render(view, func(out io.Writer) {
		show.Row(out, "public URL", view.URL)
		if view.Source == "setting" {
			show.Row(out, "source", "the node's setting public_url")
		}
		show.Row(out, "verified", show.YesNo(view.Verified))
	})
	if err != nil || view.Verified {
		return err
	}
	return exit.With(exitWarnings)
}

const (
	// certificateWait is how long the nodes may take to add a name to their certificates.
	certificateWait = 5 * time.Second
	maxHealthBytes  = 64 << 10
)

// awaitPublicURL returns an error unless a node of the cluster responds at origin, with a certificate that this machine trusts.
func awaitPublicURL(ctx context.Context, inv *cli.Invocation, origin, clusterID string) error {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool() // a machine without roots trusts only what the user names
	}
	if inv.CAFile() != "" {
		text, err := bounded.PEM.ReadFile(inv.CAFile())
		if err != nil {
			return err
		}
		roots.AppendCertsFromPEM(certfile.PEM(text))
	}
	parsed, err := weborigin.Parse(origin)
	if err != nil {
		return fmt.Errorf("it %w", err)
	}
	waiting, cancel := context.WithTimeout(ctx, certificateWait)
	defer cancel()
	for {
		_, failures := hedge.Do(ctx, parsed.Host, func(ctx context.Context, dial hedge.Dial) (struct{}, error) {
			web := httpclient.New(httpclient.Options{TLS: &tls.Config{RootCAs: roots}, Timeout: certificateWait, MaxBody: maxHealthBytes, Dial: dial})
			return struct{}{}, checkHealthAt(ctx, web, origin, clusterID)
		})
		if !errors.As(errors.Join(failures...), new(x509.HostnameError)) || backoff.Sleep(waiting, certificateWait/20) != nil {
			return cmp.Or(failures...)
		}
	}
}

func checkHealthAt(ctx context.Context, web *http.Client, origin, clusterID string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, origin+"/v1/sys/health?standbyok=true", nil)
	if err != nil {
		return err
	}
	response, err := web.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	var health struct {
		ClusterID string `json:"cluster_id"`
	}
	if json.NewDecoder(response.Body).Decode(&health) != nil || response.StatusCode != http.StatusOK {
		return fmt.Errorf("the response is not that of a node that is ready (HTTP status %d)", response.StatusCode)
	}
	if health.ClusterID != clusterID {
		return errors.New("another cluster responds there")
	}
	return nil
}
