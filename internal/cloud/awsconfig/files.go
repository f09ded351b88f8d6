package awsconfig

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"os"
	"slices"

	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

const (
	caBundleVariable = "AWS_CA_BUNDLE"
)

// TLS trusts the CAs in AWS_CA_BUNDLE in addition to the system's. Its errors are of type *Error.
func TLS() (*tls.Config, error) { return trusting(os.Getenv(caBundleVariable)) }

func trusting(bundle string) (*tls.Config, error) {
	if bundle == "" {
		return &tls.Config{}, nil
	}
	pem, err := readBundle(bundle)
	if err != nil {
		return nil, err
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		return nil, &Error{"reading the system's CAs: " + err.Error()}
	}
	roots.AppendCertsFromPEM(pem)
	return &tls.Config{RootCAs: roots}, nil
}

// withCABundle decodes AWS_CA_BUNDLE for the SDK, which would reject a BOM.
func withCABundle(o *config.LoadOptions) error {
	bundle := os.Getenv(caBundleVariable)
	if bundle == "" {
		return nil
	}
	pem, err := readBundle(bundle)
	o.CustomCABundle = bytes.NewReader(pem)
	return err
}

// checkSharedFiles reports a shared file that is too large, or whose first profile the SDK would overlook, and so use another identity.
func checkSharedFiles(*config.LoadOptions) error {
	for _, name := range []string{cmp.Or(os.Getenv("AWS_CONFIG_FILE"), config.DefaultSharedConfigFilename()),
		cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), config.DefaultSharedCredentialsFilename())} {
		if err := bounded.Data.Check(name); err != nil { // the SDK has no limit
			return &Error{err.Error()}
		}
		if hasBOM(name) {
			return &Error{name + " begins with a byte order mark: save it as UTF-8 without one"}
		}
	}
	return nil
}

// hasBOM leaves pipes and unreadable files to the SDK.
func hasBOM(name string) bool {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return false
	}
	raw, err := bounded.Data.ReadFile(name)
	return err == nil && slices.ContainsFunc([]string{"\ufeff", "\xff\xfe", "\xfe\xff"}, func(bom string) bool { return bytes.HasPrefix(raw, []byte(bom)) })
}

func readBundle(name string) ([]byte, error) {
	text, err := readText("the CA bundle", name, bounded.PEM)
	if err == nil && certfile.Authorities(text) == nil {
		err = &Error{"the CA bundle " + name + " has no PEM certificate"}
	}
	return certfile.PEM(text), err
}

// A tokenFile, unlike the SDK's, has a size limit, and may end with a newline.
type tokenFile string

// GetIdentityToken implements stscreds.IdentityTokenRetriever.
func (f tokenFile) GetIdentityToken() ([]byte, error) {
	text, err := readText("the token file", string(f), bounded.Credential)
	return bytes.TrimSpace(text), err
}

// GetToken implements endpointcreds.AuthTokenProvider.
func (f tokenFile) GetToken() (string, error) {
	token, err := f.GetIdentityToken()
	return string(token), err
}

func readText(what, name string, limit bounded.Limit) (_ []byte, err error) {
	defer func() {
		if err != nil {
			err = &Error{"reading " + what + ": " + err.Error()}
		}
	}()
	raw, err := limit.ReadFile(name)
	if err != nil {
		return nil, err
	}
	return textfile.Decode(raw)
}
