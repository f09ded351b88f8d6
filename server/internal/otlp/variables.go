package otlp

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// This file applies the variables that the exporter ignores when it is given an HTTP client.

func variable(name string) string {
	return cmp.Or(strings.TrimSpace(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_"+name)), strings.TrimSpace(os.Getenv("OTEL_EXPORTER_OTLP_"+name)))
}

func timeout() time.Duration {
	milliseconds, err := strconv.ParseUint(variable("TIMEOUT"), 10, 32)
	if err != nil { // the exporter logs an invalid value
		return 10 * time.Second
	}
	return time.Duration(milliseconds) * time.Millisecond
}

// withCertificates adds the client certificate, and the CAs unless secure has some. Nil stays nil.
func withCertificates(secure *tls.Config) (*tls.Config, error) {
	if secure == nil {
		return nil, nil
	}
	secure = secure.Clone()
	if file := variable("CERTIFICATE"); file != "" && secure.RootCAs == nil {
		pem, err := bounded.PEM.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("reading OTEL_EXPORTER_OTLP_CERTIFICATE: %w", err)
		}
		if secure.RootCAs = certfile.Authorities(pem); secure.RootCAs == nil {
			return nil, errors.New("reading OTEL_EXPORTER_OTLP_CERTIFICATE: the file has no PEM certificate")
		}
	}
	if file := variable("CLIENT_CERTIFICATE"); file != "" {
		pair, err := readKeyPair(file, variable("CLIENT_KEY"))
		if err != nil {
			return nil, fmt.Errorf("reading OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY: %w", err)
		}
		secure.Certificates = []tls.Certificate{pair}
	}
	return secure, nil
}

func readKeyPair(certificateFile, keyFile string) (tls.Certificate, error) {
	certificate, err := bounded.PEM.ReadFile(certificateFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := bounded.PEM.ReadFile(keyFile)
	if cause := errors.Unwrap(err); cause != nil { // without the file name, which may be the key itself by mistake
		return tls.Certificate{}, cause
	}
	return tls.X509KeyPair(certfile.PEM(certificate), certfile.PEM(key))
}
