// Package transit is the provider whose key is in the transit engine of a Vault or OpenBao cluster. It uses only four calls of
// Vault's API, which does not justify linking an SDK.
package transit

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
	"github.com/conclave-secrets/conclave/internal/network/loopback"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/seal/auto"
)

// Kind is the provider as operators configure it.
var Kind = auto.Kind{
	Name: "transit",
	Settings: []auto.Setting{
		{Name: "address", Value: "URL", Required: true,
			Usage: "auto-unseal with the transit engine of another Conclave cluster, Vault or OpenBao at this address"},
		{Name: "key", Value: "NAME", Required: true, Usage: "the key in that engine"},
		{Name: "token_file", Value: "FILE", Required: true,
			Usage: "a token that may encrypt and decrypt with the key; the node reads it for each call, and renews it"},
		{Name: "mount", Value: "PATH", Usage: "where the engine is mounted (default transit)"},
		{Name: "namespace", Value: "NAME", Usage: "the namespace of the engine and the token (default: none)"},
		{Name: "ca_file", Value: "FILE", Usage: "CA certificates of the server (PEM) (default: the system's)"},
	},
	New: newWrapper,
}

type wrapper struct {
	address                                  *url.URL
	mount, key, namespace, tokenFile, caFile string
}

var (
	keyName  = regexp.MustCompile(`^\w([\w.-]*\w)?$`)
	pathName = regexp.MustCompile(`^\w[\w.-]*(/\w[\w.-]*)*$`)
)

func newWrapper(v map[string]string) (auto.Keeper, error) {
	address, err := url.Parse(v["address"])
	k := &wrapper{address: address, mount: cmp.Or(strings.Trim(v["mount"], "/"), "transit"), key: v["key"],
		namespace: strings.Trim(v["namespace"], "/"), tokenFile: v["token_file"], caFile: v["ca_file"]}
	switch {
	case err != nil || address.Host == "" || address.User != nil || address.RawQuery != "" || address.Scheme != "https" && address.Scheme != "http":
		return nil, &auto.SettingError{Name: "address", Problem: "must be an address such as https://vault.example.com:8200, without a password"}
	case address.Scheme == "http" && !loopback.Host(address.Hostname()):
		return nil, &auto.SettingError{Name: "address",
			Problem: "must begin with https:// unless it is on this machine, because the token and a key cross the network"}
	case !keyName.MatchString(k.key):
		return nil, &auto.SettingError{Name: "key", Problem: "must be the name of a key, without the path of its engine"}
	case !pathName.MatchString(k.mount):
		return nil, &auto.SettingError{Name: "mount", Problem: "must be a path such as transit"}
	case k.namespace != "" && !pathName.MatchString(k.namespace):
		return nil, &auto.SettingError{Name: "namespace", Problem: "must be a path such as team/platform"}
	}
	return k, nil
}

// Wrap implements auto.Keeper.
func (k *wrapper) Wrap(ctx context.Context, key redact.Bytes) ([]byte, error) {
	a, err := k.call(ctx, http.MethodPost, k.mount+"/encrypt/"+k.key, map[string]string{"plaintext": base64.StdEncoding.EncodeToString(key.Expose())})
	return []byte(a.Data.Ciphertext), err
}

// Unwrap implements auto.Keeper.
func (k *wrapper) Unwrap(ctx context.Context, wrapped []byte) (redact.Bytes, error) {
	a, err := k.call(ctx, http.MethodPost, k.mount+"/decrypt/"+k.key, map[string]string{"ciphertext": string(wrapped)})
	return redact.New(a.Data.Plaintext), err
}

// Tend implements auto.Tender. It renews the token, and asks to be called again after a third of the token's TTL.
func (k *wrapper) Tend(ctx context.Context) auto.Care {
	unrenewed := func(err error) auto.Care {
		return auto.Care{Within: time.Minute, Warning: "the token was not renewed, and may expire: " + err.Error()}
	}
	found, err := k.call(ctx, http.MethodGet, "auth/token/lookup-self", nil)
	if err != nil {
		return unrenewed(err)
	}
	token := found.Data
	if token.ExpireTime == "" {
		return auto.Care{}
	}
	if token.Renewable {
		renewed, err := k.call(ctx, http.MethodPost, "auth/token/renew-self", map[string]string{})
		if err != nil {
			return unrenewed(err)
		}
		token.TTL = renewed.Auth.LeaseDuration
	}
	care := auto.Care{Within: time.Duration(min(max(token.TTL, 1), 1<<31)) * time.Second / 3}
	// A role's token inherits the role's period without reporting it, but a renewal never leaves it below its creation TTL.
	periodic := token.Period > 0 || token.Role != "" && token.TTL >= token.CreationTTL
	if !token.Renewable || !periodic || token.ExplicitMaxTTL > 0 {
		care.Warning = fmt.Sprintf("the token in %s will expire although the node renews it: unless an agent replaces it, "+
			"use one from 'vault token create -orphan -period=720h'", k.tokenFile)
	}
	return care
}

// response has the fields of all four calls.
type response struct {
	Errors []string `json:"errors"`
	Data   struct {
		Ciphertext     string `json:"ciphertext"`
		Plaintext      []byte `json:"plaintext"`
		ExpireTime     string `json:"expire_time"` // "": never
		TTL            int64  `json:"ttl"`         // seconds, like the following
		CreationTTL    int64  `json:"creation_ttl"`
		ExplicitMaxTTL int64  `json:"explicit_max_ttl"`
		Period         int64  `json:"period"`
		Renewable      bool   `json:"renewable"`
		Role           string `json:"role"`
	} `json:"data"`
	Auth struct {
		LeaseDuration int64 `json:"lease_duration"`
	} `json:"auth"`
}

func (k *wrapper) call(ctx context.Context, method, path string, fields map[string]string) (response, error) {
	token, err := auto.ReadLine(k.tokenFile, "token")
	if err != nil {
		return response{}, err
	}
	token = strings.TrimSpace(token)
	at := k.address.JoinPath("v1", path).String()
	status, body, err := k.send(ctx, method, at, token, fields)
	if err != nil {
		return response{}, err
	}
	defer redact.Wipe(body)
	var a response
	unread := json.Unmarshal(body, &a)
	switch {
	case status != http.StatusOK:
		said := auto.Quote(strings.Join(a.Errors, "; "), token, fields["plaintext"])
		return response{}, fmt.Errorf("%s answers %d (%s)%s", at, status, cmp.Or(said, http.StatusText(status)), k.advice(status, path))
	case unread != nil:
		return response{}, fmt.Errorf("%s does not respond like Vault or OpenBao", at)
	}
	return a, nil
}

func (k *wrapper) advice(status int, path string) string {
	switch {
	case status == http.StatusForbidden:
		return fmt.Sprintf(": put a valid token into %s that may use %s, and check that this path exists", k.tokenFile, path)
	case status == http.StatusNotFound:
		return ": check that a transit engine is mounted at " + k.mount
	case status/100 == 3:
		return ": redirects are not followed with the token, so use the address of the active server or a load balancer"
	}
	return ""
}

// send opens a new connection for each request, because calls are rare and the CA file may change.
func (k *wrapper) send(ctx context.Context, method, at, token string, fields map[string]string) (status int, body []byte, err error) {
	trust := &tls.Config{MinVersion: tls.VersionTLS12}
	if k.caFile != "" {
		pem, err := auto.ReadFile(k.caFile, 4<<20)
		if err != nil {
			return 0, nil, fmt.Errorf("reading the CA certificates: %w", err)
		}
		if trust.RootCAs = certfile.Authorities(pem); trust.RootCAs == nil {
			return 0, nil, fmt.Errorf("%s has no certificate in PEM", k.caFile)
		}
	}
	var sent []byte
	if fields != nil {
		if sent, err = json.Marshal(fields); err != nil {
			return 0, nil, err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, at, bytes.NewReader(sent))
	if err != nil {
		return 0, nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("X-Vault-Request", "true")
	request.Header.Set("X-Vault-Token", token)
	if k.namespace != "" {
		request.Header.Set("X-Vault-Namespace", k.namespace)
	}
	response, err := httpclient.New(httpclient.Options{TLS: trust}).Do(request)
	err = errors.Unwrap(err) // drop the URL, which the messages already include
	if unknown := new(tls.CertificateVerificationError); errors.As(err, &unknown) {
		return 0, nil, fmt.Errorf("calling %s: %w: put its CA in ca_file, and use a host name that is in its certificate", at, err)
	}
	if err != nil {
		return 0, nil, fmt.Errorf("calling %s: %w", at, err)
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return 0, nil, fmt.Errorf("calling %s: %w", at, err)
	}
	return response.StatusCode, body, nil
}
