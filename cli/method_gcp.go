package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"net/url"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// proveGCP gets an ID token for the service account of the Application Default Credentials. A user's own credentials are skipped,
// because the auth method accepts only service accounts.
func proveGCP(ctx context.Context, inv *Invocation, fields map[string]string) (map[string]string, error) {
	hint := "Check the file in GOOGLE_APPLICATION_CREDENTIALS, or run 'gcloud auth application-default login --impersonate-service-account ACCOUNT'."
	file, err := findGoogleCredentials(inv)
	if err != nil {
		return nil, exit.UsageError(hint, "reading Google's default credentials: %w", err)
	}
	var jwt string
	audience, transport := "http://vault/"+fields["role"], &cloudTransport{}
	ctx = context.WithValue(ctx, oauth2.HTTPClient, transport.client(cloudAPITimeout))
	switch {
	case file.Type == google.ServiceAccount:
		jwt, err = file.exchangeKey(ctx, audience)
	case file.ImpersonationURL != "":
		jwt, err = file.impersonate(ctx, audience)
	default:
		hint = "Run this on a Google Cloud VM with a service account, or set GOOGLE_APPLICATION_CREDENTIALS to a service account's credentials file."
		jwt, err = instanceIDToken(ctx, transport.client(metadataTimeout), inv.variable("GCE_METADATA_HOST", linkLocal), audience)
	}
	if err != nil || jwt == "" {
		return nil, exit.UsageError(hint, "getting a token from Google: %w", transport.cause())
	}
	return map[string]string{"role": fields["role"], "jwt": jwt}, nil
}

// googleCredentials is a credentials file. The zero value stands for none.
type googleCredentials struct {
	Type             google.CredentialsType `json:"type"`
	ImpersonationURL string                 `json:"service_account_impersonation_url"`
	Delegates        []string               `json:"delegates"`
	Source           map[string]any         `json:"source_credentials"`
	raw              []byte
}

// findGoogleCredentials looks where google.FindDefaultCredentials does. That function yields no ID tokens, and probes the metadata
// service with its own HTTP client.
func findGoogleCredentials(inv *Invocation) (file googleCredentials, _ error) {
	name := inv.variable("GOOGLE_APPLICATION_CREDENTIALS", "")
	optional := name == ""
	if optional {
		dir := filepath.Join(inv.variable("HOME", ""), ".config")
		if runtime.GOOS == "windows" {
			dir = inv.variable("APPDATA", "")
		}
		if name = filepath.Join(dir, "gcloud", "application_default_credentials.json"); !filepath.IsAbs(name) {
			return file, nil
		}
	}
	text, err := readSecretFile(name)
	if unreadable, ok := errors.AsType[*fs.PathError](err); ok {
		if optional {
			return file, nil
		}
		err = unreadable.Err // without the name, which may be the key itself by mistake
	}
	if file.raw = []byte(text); err == nil && (json.Unmarshal(file.raw, &file) != nil || file.Type == "") {
		err = errors.New(name + " is not a JSON credentials file")
	}
	return file, err
}

// exchangeKey gets an ID token with a service account key.
func (f googleCredentials) exchangeKey(ctx context.Context, audience string) (string, error) {
	config, err := google.JWTConfigFromJSON(f.raw)
	if err != nil {
		return "", err
	}
	config.UseIDToken, config.PrivateClaims = true, map[string]any{"target_audience": audience}
	token, err := config.TokenSource(ctx).Token()
	if err != nil {
		return "", err
	}
	return token.AccessToken, nil
}

// impersonate gets an ID token from the IAM Credentials API.
func (f googleCredentials) impersonate(ctx context.Context, audience string) (string, error) {
	caller, err := f.caller(ctx)
	if err != nil {
		return "", err
	}
	body, err := json.Marshal(map[string]any{"audience": audience, "includeEmail": true, "delegates": f.Delegates})
	if err != nil {
		return "", err
	}
	text, err := fetchText(ctx, oauth2.NewClient(ctx, caller.TokenSource), http.MethodPost,
		strings.TrimSuffix(f.ImpersonationURL, ":generateAccessToken")+":generateIdToken", http.Header{"Content-Type": {"application/json"}}, body)
	if err != nil {
		return "", err
	}
	var response struct{ Token string }
	err = json.Unmarshal([]byte(text), &response)
	return response.Token, err
}

// caller returns the credentials that may impersonate the service account: the source credentials, or the federated identity.
func (f googleCredentials) caller(ctx context.Context) (*google.Credentials, error) {
	source := f.Source
	if source == nil {
		if err := json.Unmarshal(f.raw, &source); err != nil {
			return nil, err
		}
		delete(source, "service_account_impersonation_url")
	}
	raw, err := json.Marshal(source)
	if err != nil {
		return nil, err
	}
	kind, _ := source["type"].(string) // the library rejects a missing type
	return google.CredentialsFromJSONWithType(ctx, raw, google.CredentialsType(kind), "https://www.googleapis.com/auth/cloud-platform")
}

func instanceIDToken(ctx context.Context, client *http.Client, host, audience string) (string, error) {
	query := url.Values{"audience": {audience}, "format": {"full"}}
	return fetchText(ctx, client, http.MethodGet, "http://"+host+"/computeMetadata/v1/instance/service-accounts/default/identity?"+query.Encode(),
		http.Header{"Metadata-Flavor": {"Google"}}, nil)
}

// fetchText returns the body of a successful response.
func fetchText(ctx context.Context, client *http.Client, method, address string, header http.Header, body []byte) (string, error) {
	r, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	r.Header = header
	response, err := client.Do(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", errors.New(response.Status)
	}
	text, err := secretText(bounded.Credential.Read(response.Body, "the response"))
	return strings.TrimSpace(text), err
}
