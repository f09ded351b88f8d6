package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/internal/access/devicelogin"
	"github.com/conclave-secrets/conclave/internal/network/hedge"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
)

// This file fetches a web UI's description of its cluster.

const maxSiteBytes = 64 << 10

type fetchedSite struct {
	devicelogin.Site
	verified bool // false: anyone on the network could have sent it
}

// A notReadyError has the description from a node that is sealed or has no leader. That node may not know the others.
type notReadyError struct{ site fetchedSite }

func (notReadyError) Error() string { return "the node is not ready" }

// readSite asks the nodes behind a URL until one that is ready responds. If none is, it takes the response of another.
func (inv *Invocation) readSite(ctx context.Context, origin *url.URL, ownCA []byte) (fetchedSite, error) {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool() // a machine without roots trusts only what the user names
	}
	roots.AppendCertsFromPEM(ownCA)
	site, failures := hedge.Do(ctx, origin.Hostname(), func(ctx context.Context, dial hedge.Dial) (fetchedSite, error) {
		return fetchSite(ctx, origin, httpclient.Options{TLS: &tls.Config{RootCAs: roots}, Timeout: inv.Timeout, MaxBody: maxSiteBytes, Dial: dial})
	})
	if notReady, is := errors.AsType[notReadyError](errors.Join(failures...)); is {
		return notReady.site, nil
	}
	return site, cmp.Or(failures...)
}

func fetchSite(ctx context.Context, origin *url.URL, o httpclient.Options) (site fetchedSite, _ error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, origin.String()+devicelogin.SitePath, nil)
	if err != nil {
		return site, err
	}
	response, err := httpclient.New(o).Do(request)
	site.verified = !errors.As(err, new(*tls.CertificateVerificationError))
	if !site.verified {
		o.TLS = &tls.Config{InsecureSkipVerify: true} // see checkCA
		response, err = httpclient.New(o).Do(request)
	}
	if err != nil {
		return site, exit.Fail(exit.Server, fmt.Errorf("reaching the web UI: %w", err),
			"Use the URL that your browser shows. An address of the gRPC API is written without https://.")
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK || json.NewDecoder(response.Body).Decode(&site.Site) != nil || len(site.Addresses) == 0 ||
		len(devicelogin.ParseCA([]byte(site.CA))) == 0 {
		return site, exit.Fail(exit.Server, fmt.Errorf("%s%s does not describe a Conclave cluster (HTTP status %d)", origin, devicelogin.SitePath,
			response.StatusCode), "Check the URL. A proxy must pass this path without a sign-in. For a cluster of an earlier release, "+
			"use 'conclave login METHOD --address HOST:PORT --cacert FILE'.")
	}
	if site.ClusterID == "" {
		return site, exit.Fail(exit.Sealed, fmt.Errorf("the node at %s belongs to no cluster yet", origin), "Run 'conclave operator init' first.")
	}
	if site.NotReady {
		return site, notReadyError{site}
	}
	return site, nil
}
