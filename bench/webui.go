package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"strings"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// pages measures the web UI's response time with all secrets in one directory. That is the worst case, because names are
// unordered on disk. It excludes rendering in the browser.
func pages(ctx context.Context, s settings, cluster *testprocess.Cluster, r *report) error {
	fmt.Printf("writing %d secrets …\n", s.secrets)
	err := each(ctx, cluster, 128, s.secrets, func(ctx context.Context, c *client.Client, n int) error {
		_, err := c.Secrets.Put(ctx, fmt.Sprintf("many/service-%06d", n), client.Data{"password": client.Text(passwordOf(n))}, client.PutOptions{})
		return err
	})
	if err != nil {
		return err
	}
	origin := "https://" + cluster.Nodes[0].HTTP
	browser, err := signedIn(cluster, origin)
	if err != nil {
		return err
	}
	last := fmt.Sprintf("%06d", s.secrets-1)
	for _, view := range []struct {
		what, address, shows string
		mark                 float64
	}{
		{"page: the top folder", "/ui/secrets/", "many/", 200},
		{"page: a folder with all", "/ui/secrets/secret/many/", "service-000000", 300},
		{"page: search, one is found", "/ui/search?q=" + last, "service-" + last, 300},
		{"page: search, all are found", "/ui/search?q=service", "service-000000", 300},
	} {
		out := closedLoop(ctx, 1, s.length/4, func(context.Context, int, int) error {
			return shows(view.shows)(browser.Get(origin + view.address))
		})
		if out.done == 0 || out.failed > 0 {
			return fmt.Errorf("%s: %s", view.what, out.detail())
		}
		r.add(view.what, ms(out.percentile(.5)), "ms", fmt.Sprintf("%d secrets; %s", s.secrets, out.detail())).atMost(view.mark)
	}
	return nil
}

func signedIn(cluster *testprocess.Cluster, origin string) (*http.Client, error) {
	pem, err := os.ReadFile(cluster.CAFile())
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	jar, err := cookiejar.New(nil)
	if err != nil {
		return nil, err
	}
	browser := &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	return browser, shows("Sign out")(browser.PostForm(origin+"/ui/sign-in", url.Values{"by": {"token"}, "token": {cluster.RootToken.Reveal()}}))
}

// shows checks that a response contains text.
func shows(text string) func(*http.Response, error) error {
	return func(answer *http.Response, err error) error {
		if err != nil {
			return err
		}
		body, err := io.ReadAll(answer.Body)
		if err = errors.Join(err, answer.Body.Close()); err == nil && !strings.Contains(string(body), text) {
			err = fmt.Errorf("the page (%s) lacks %q", answer.Status, text)
		}
		return err
	}
}
