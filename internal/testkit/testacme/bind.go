package testacme

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
)

// TSIGSecret is the key "acme", which may update TXT records in BIND's zone.
const TSIGSecret = "c2VjcmV0LW9mLXRoZS1uYW1lLXNlcnZlci1mb3ItYWNtZQ=="

// The server neither resolves nor notifies, and fetches no trust anchor, so it sends nothing but answers.
const bindConfig = `
options {
	directory "%s"; pid-file none; session-keyfile none;
	listen-on port %d { 127.0.0.1; }; listen-on-v6 { none; };
	recursion no; notify no; dnssec-validation no;
};
controls { };
key "acme" { algorithm hmac-sha256; secret "%s"; };
zone "example.com" { type primary; file "zone"; update-policy { grant acme zonesub TXT; }; };
zone "example.net" { type primary; file "aliases"; update-policy { grant acme zonesub TXT; }; };
`

const bindZone = "$TTL 60\n@ SOA ns hostmaster 1 60 60 60 60\n@ NS ns\nns A 127.0.0.1\n"

const bindAlias = "_acme-challenge.alias CNAME challenges.example.net.\n"

// StartBIND runs BIND as the primary of example.com and example.net until the test ends, and returns its address. The challenges of
// alias.example.com are delegated to challenges.example.net.
func StartBIND(t testing.TB) string {
	named := testenv.Program(t, "named", "/usr/sbin/named")
	s, err := testserver.New("BIND", "bind")
	testserver.Need(t, err)
	t.Cleanup(func() { testserver.Need(t, s.Stop(syscall.SIGTERM)) })
	testserver.Need(t, errors.Join(s.Write("named.conf", fmt.Appendf(nil, bindConfig, s.Path(""), s.Port, TSIGSecret)),
		s.Write("zone", []byte(bindZone+bindAlias)), s.Write("aliases", []byte(bindZone))))
	testserver.Need(t, s.Start(func(context.Context) error {
		_, err := TXT(s.Address(), "example.com")
		return err
	}, named, "-g", "-4", "-n", "1", "-c", s.Path("named.conf")))
	return s.Address()
}
