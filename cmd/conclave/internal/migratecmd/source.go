package migratecmd

import (
	"cmp"
	"crypto/tls"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/migrate"
)

// sourceFlags describe the source server. None of them takes the token itself.
type sourceFlags struct {
	from, address, tokenFile, namespace, caFile string
	rate                                        int
}

func (s *sourceFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.from, "from", "", "`KIND` of the source: vault or openbao")
	cli.Complete(cmd, "from", "vault", "openbao")
	f.StringVar(&s.address, "source", "", "`URL` of the source (default: VAULT_ADDR)")
	f.StringVar(&s.tokenFile, "source-token-file", "", "`FILE` with the source's token (default: VAULT_TOKEN, then ~/.vault-token)")
	f.StringVar(&s.namespace, "source-namespace", "", "`NAMESPACE` of the source to copy (default: VAULT_NAMESPACE)")
	f.StringVar(&s.caFile, "source-cacert", "", "PEM `FILE` with the CA of the source's certificate (default: VAULT_CACERT, then the system's)")
	f.IntVar(&s.rate, "rate", 0, "limit requests to the source to `N` per second (default: no limit)")
}

// setting reads an environment variable of the source's CLI.
func (s *sourceFlags) setting(inv *cli.Invocation, name string) string {
	if value, _ := inv.Env("BAO_" + name); value != "" && s.from == "openbao" {
		return value
	}
	value, _ := inv.Env("VAULT_" + name)
	return value
}

func (s *sourceFlags) open(inv *cli.Invocation) (*migrate.Source, error) {
	address, err := url.Parse(cmp.Or(s.address, s.setting(inv, "ADDR")))
	switch {
	case s.from != "vault" && s.from != "openbao":
		return nil, exit.UsageError("Use --from vault or --from openbao. For files, use 'conclave kv import'.", "--from is missing or invalid")
	case s.rate < 0:
		return nil, exit.UsageError("Omit it for no limit.", "--rate %d is negative", s.rate)
	case err != nil || address.Scheme != "http" && address.Scheme != "https" || address.Host == "" || address.User != nil:
		return nil, exit.UsageError("Write --source https://HOST:8200, or set VAULT_ADDR.", "the source's address is missing, or is not a valid URL")
	}
	token, err := s.token(inv)
	if err != nil {
		return nil, err
	}
	config, err := s.tls(inv)
	if err != nil {
		return nil, err
	}
	if address.Scheme == "http" && !reach.Loopback(address.Hostname()) {
		inv.Warn([]string{"the source's address begins with http://, so its token and all secrets cross the network unencrypted"})
	}
	return &migrate.Source{Address: address, Token: token, Namespace: cmp.Or(s.namespace, s.setting(inv, "NAMESPACE")), Rate: s.rate,
		Transport: migrate.NewTransport(config)}, nil
}

func (s *sourceFlags) token(inv *cli.Invocation) (client.Token, error) {
	const hint = "Set VAULT_TOKEN, or use --source-token-file."
	source := "@" + s.tokenFile
	if s.tokenFile == "" {
		if text := strings.TrimSpace(s.setting(inv, "TOKEN")); text != "" {
			return client.NewToken(text), nil
		}
		home, _ := inv.Env("HOME")
		stored := filepath.Join(home, ".vault-token")
		if _, err := os.Stat(stored); home == "" || errors.Is(err, fs.ErrNotExist) {
			return client.Token{}, exit.UsageError(hint, "there is no token for the source")
		}
		source = "@" + stored
	}
	text, err := inv.Credential("source's token", source)
	return client.NewToken(strings.TrimSpace(text)), err
}

func (s *sourceFlags) tls(inv *cli.Invocation) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: s.setting(inv, "TLS_SERVER_NAME")}
	if file := cmp.Or(s.caFile, s.setting(inv, "CACERT")); file != "" {
		pem, err := bounded.PEM.ReadFile(file)
		if err != nil {
			return nil, exit.UsageError("Check --source-cacert and VAULT_CACERT.", "reading the source's CA certificate: %w", err)
		}
		if config.RootCAs = certfile.Authorities(pem); config.RootCAs == nil {
			return nil, exit.UsageError("Check --source-cacert and VAULT_CACERT.", "%s has no PEM certificate", file)
		}
	}
	if file := s.setting(inv, "CLIENT_CERT"); file != "" {
		pair, err := readKeyPair(file, cmp.Or(s.setting(inv, "CLIENT_KEY"), file))
		if err != nil {
			return nil, exit.UsageError("Check VAULT_CLIENT_CERT and VAULT_CLIENT_KEY.", "reading the certificate for the source: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

func readKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	certificate, certErr := bounded.PEM.ReadFile(certFile)
	key, keyErr := bounded.PEM.ReadFile(keyFile)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(certfile.PEM(certificate), certfile.PEM(key))
}
