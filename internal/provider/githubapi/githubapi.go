// Package githubapi configures GitHub's client library.
package githubapi

import (
	"net/http"

	"github.com/google/go-github/v94/github"
)

// New returns a client for the API at a URL, with the transport and timeout of base. Without a token it adds no credential.
// It follows no redirect, so that only configuration decides where credentials and secrets are sent.
func New(base *http.Client, url, token string) (*github.Client, error) {
	options := []github.ClientOptionsFunc{
		github.WithTransport(noRedirects{base.Transport}),
		github.WithTimeout(base.Timeout),
		github.WithURLs(&url, nil),
	}
	if token != "" {
		options = append(options, github.WithAuthToken(token))
	}
	return github.NewClient(options...)
}

// noRedirects removes the target of a redirect, because the library has no option for http.Client.CheckRedirect.
type noRedirects struct{ next http.RoundTripper }

func (n noRedirects) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := n.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	response.Header.Del("Location")
	return response, nil
}
