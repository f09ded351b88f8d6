package jwt

import (
	"cmp"
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/oauth2"
	oauthjwt "golang.org/x/oauth2/jwt"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
)

// This file reads groups and custom schemas from the Directory API of Google's Admin SDK.

const (
	adminSDK = "Google's Admin SDK"
	// maxGroupRequests bounds the pages and parent groups that one login reads.
	maxGroupRequests = 200
)

// A workspaceQuery asks Google Workspace about a user.
type workspaceQuery struct {
	config          providerConfig
	user            string
	groups, schemas bool
}

// serviceAccount returns the OAuth client of gsuite_service_account.
func (p providerConfig) serviceAccount() (*oauthjwt.Config, error) {
	var key struct {
		Email    string `json:"client_email"`
		ID       string `json:"private_key_id"`
		PEM      string `json:"private_key"`
		TokenURL string `json:"token_uri"`
	}
	err := json.Unmarshal([]byte(strings.TrimPrefix(string(p.ServiceAccount), "\ufeff")), &key)
	if block, _ := pem.Decode([]byte(key.PEM)); err != nil || key.Email == "" || block == nil {
		return nil, engine.Invalid("gsuite_service_account in provider_config must be the contents of a service account's JSON key file, not its name")
	}
	if err := platform.CheckURL("token_uri", key.TokenURL); err != nil {
		return nil, err
	}
	if err := platform.CheckURL("directory_url", p.DirectoryURL); err != nil {
		return nil, err
	}
	return &oauthjwt.Config{Email: key.Email, PrivateKey: []byte(key.PEM), PrivateKeyID: key.ID, Subject: p.Impersonate,
		TokenURL: cmp.Or(key.TokenURL, "https://oauth2.googleapis.com/token")}, nil
}

func (f *config) askGoogle(c *engine.Call, r *role, said jose.Claims) (directoryEntry, error) {
	p := f.Provider
	q := workspaceQuery{p, r.user(said), bool(valueOf(p.FetchGroups)) && r.GroupsClaim != "", bool(valueOf(p.FetchUserInfo)) && p.Schemas != ""}
	if q.user == "" || !q.groups && !q.schemas { // role.login rejects a token without a user
		return directoryEntry{}, nil
	}
	return engine.Work(c, q, askWorkspace)
}

func askWorkspace(ctx context.Context, q workspaceQuery) (found directoryEntry, _ error) {
	ctx, cancel := context.WithTimeout(ctx, directoryTimeout)
	defer cancel()
	access, err := q.accessToken(ctx)
	if err != nil {
		return found, err
	}
	base := strings.TrimSuffix(cmp.Or(q.config.DirectoryURL, "https://admin.googleapis.com"), "/") + "/admin/directory/v1/"
	get := func(path string, query url.Values, out any) error {
		return askDirectory(ctx, adminSDK, "", http.MethodGet, base+path+"?"+query.Encode(), "", access, out)
	}
	if q.schemas {
		var user struct{ CustomSchemas jose.Claims }
		query := url.Values{"projection": {"custom"}, "customFieldMask": {q.config.Schemas}, "fields": {"customSchemas"}}
		if err := get("users/"+url.PathEscape(q.user), query, &user); err != nil {
			return found, err
		}
		found.claims = user.CustomSchemas
	}
	if q.groups {
		found.groups, err = q.listGroups(get)
	}
	return found, err
}

// accessToken requests only the scopes that q needs, because Google rejects one that was not delegated.
func (q workspaceQuery) accessToken(ctx context.Context) (engine.Secret, error) {
	account, err := q.config.serviceAccount()
	if err != nil {
		return "", err
	}
	if q.groups {
		account.Scopes = append(account.Scopes, "https://www.googleapis.com/auth/admin.directory.group.readonly")
	}
	if q.schemas {
		account.Scopes = append(account.Scopes, "https://www.googleapis.com/auth/admin.directory.user.readonly")
	}
	transport := &accountTransport{ctx: ctx}
	token, err := account.TokenSource(context.WithValue(ctx, oauth2.HTTPClient, &http.Client{Transport: transport})).Token()
	if down, ok := errors.AsType[*auth.UnavailableError](transport.err); ok {
		return "", down
	}
	if rejected, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return "", directoryRejection("Google rejected gsuite_service_account: " + providerText(string(rejected.Body)))
	} else if err != nil {
		return "", directoryRejection("the private key in gsuite_service_account is invalid, or Google's response is malformed")
	}
	return engine.Secret(token.AccessToken), nil
}

// accountTransport adds what package oauth2/jwt drops: the request's context, and the type of a transport error.
type accountTransport struct {
	ctx context.Context
	err error
}

// RoundTrip implements http.RoundTripper.
func (t *accountTransport) RoundTrip(r *http.Request) (response *http.Response, _ error) {
	response, t.err = tokenTransport{}.RoundTrip(r.WithContext(t.ctx))
	return response, t.err
}

// listGroups returns the addresses of the user's groups, and of their parents up to the configured depth.
func (q workspaceQuery) listGroups(get func(string, url.Values, any) error) ([]any, error) {
	type request struct {
		member, page string
		depth        engine.Int
	}
	groups := []any{}
	queue := []request{{member: q.user}}
	for i := 0; i < len(queue); i++ {
		if len(queue) > maxGroupRequests {
			return nil, directoryRejection("listing the user's groups takes more than 200 requests; lower groups_recurse_max_depth")
		}
		next := queue[i]
		query := url.Values{"userKey": {next.member}, "fields": {"nextPageToken,groups(email)"}}
		if next.page != "" {
			query.Set("pageToken", next.page)
		}
		if q.config.Domain != "" {
			query.Set("domain", q.config.Domain)
		}
		var page struct {
			Groups        []struct{ Email string }
			NextPageToken string
		}
		if err := get("groups", query, &page); err != nil {
			return nil, err
		}
		if page.NextPageToken != "" {
			queue = append(queue, request{next.member, page.NextPageToken, next.depth})
		}
		for _, group := range page.Groups {
			if slices.Contains(groups, any(group.Email)) {
				continue
			}
			groups = append(groups, group.Email)
			if next.depth < valueOf(q.config.Depth) {
				queue = append(queue, request{member: group.Email, depth: next.depth + 1})
			}
		}
	}
	return groups, nil
}
