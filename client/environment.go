package client

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/conclave-secrets/conclave/internal/command/tokenfile"
)

// FromEnvironment returns the configuration that the command line would use here:
//
//	CONCLAVE_ADDR     addresses of nodes, separated by commas; default 127.0.0.1:8210
//	CONCLAVE_CACERT   file with the authority's certificate; default: the roots of the system
//	CONCLAVE_TOKEN    the token; default: the one that 'conclave login' stored in
//	                  $CONCLAVE_HOME/token, or ~/.config/conclave/token. A login goes
//	                  before the CONCLAVE_TOKEN that was set when it happened
//	CONCLAVE_REASON   why secrets are read
//	CONCLAVE_CLIENT_CERT, CONCLAVE_CLIENT_KEY   files with a certificate to show, and its key
//
// From its first successful call on, the client renews either token until its maximum TTL.
//
// With the stored token, the address and the CA default to those of its login. New reports any problem with the configuration.
// Change fields such as Login before calling it.
func FromEnvironment() Config {
	cfg := Config{
		Addresses: []string{"127.0.0.1:" + DefaultPort},
		CAFile:    os.Getenv("CONCLAVE_CACERT"),
		CertFile:  os.Getenv("CONCLAVE_CLIENT_CERT"),
		KeyFile:   os.Getenv("CONCLAVE_CLIENT_KEY"),
		Reason:    os.Getenv("CONCLAVE_REASON"),
		Token:     NewToken(tokenfile.Token(os.LookupEnv)),
	}
	if text := os.Getenv("CONCLAVE_ADDR"); text != "" {
		cfg.Addresses = strings.Split(text, ",")
	}
	if cfg.Token.IsZero() {
		cfg.useStoredLogin()
	} else {
		cfg.fixed = &fixedToken{token: cfg.Token}
	}
	return cfg
}

func (cfg *Config) useStoredLogin() {
	target := tokenfile.Cluster{Addresses: cfg.Addresses, CAFile: cfg.CAFile}
	switch kept, err := tokenfile.Default(os.LookupEnv); {
	case os.Getenv("CONCLAVE_ADDR") != "":
	case err != nil:
		cfg.Login = TokenFrom(func() (Token, error) { return Token{}, err })
		return
	case len(kept.Addresses) > 0:
		target = kept.Cluster
	}
	file := tokenfile.For(os.LookupEnv, target)
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return
	}
	cfg.Addresses, cfg.CAFile, cfg.Login = target.Nodes(os.LookupEnv), cmp.Or(cfg.CAFile, target.CAFile), TokenFile(file)
	cfg.Login.read = func() (Token, error) {
		file := tokenfile.For(os.LookupEnv, target) // a login at another cluster moves it
		if info, err := os.Stat(file); err == nil && tokenfile.Exposed(info) {
			return Token{}, fmt.Errorf("reading the stored token: %s is readable by other users; restrict it with chmod 600", file)
		}
		return TokenFile(file).read()
	}
}
