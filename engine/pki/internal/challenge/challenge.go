// Package challenge validates ACME challenges: http-01 and dns-01 (RFC 8555), and tls-alpn-01 (RFC 8737).
//
// Invariant: it connects only to permitted addresses, whatever DNS and redirects say, and no failure quotes what it has read. Otherwise a
// client could use the cluster to read internal services.
package challenge

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/miekg/dns"

	"github.com/conclave-secrets/conclave/engine/internal/cname"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// The types of challenges.
const (
	HTTP = "http-01"
	DNS  = "dns-01"
	TLS  = "tls-alpn-01"
)

// A Request has everything that the result of a validation depends on.
type Request struct {
	Type       string
	Host       string // a domain without a wildcard, or an IP address
	Token      string
	Thumbprint string // of the account's key
	Network
}

// Network says where validation may connect.
type Network struct {
	Resolver string // host and port of a DNS server; "": the node's resolver
	// Permitted limits the addresses. If it is empty, all are permitted but the node's own and cloud metadata services.
	Permitted, Excluded []netip.Prefix
	HTTPPort, TLSPort   int
}

// A Failure is an ACME error.
type Failure struct {
	Type   string // the last part of the error's URN
	Detail string
}

func failure(kind, format string, args ...any) *Failure {
	return &Failure{kind, fmt.Sprintf(format, args...)}
}

const (
	timeout      = 8 * time.Second
	maxRedirects = 10
	maxBody      = 512
)

// Validate returns nil if the host proves that it has the key authorization.
func Validate(ctx context.Context, r Request) *Failure {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	switch authorization := r.Token + "." + r.Thumbprint; r.Type {
	case HTTP:
		return r.overHTTP(ctx, authorization)
	case DNS:
		return r.overDNS(ctx, sha256.Sum256([]byte(authorization)))
	default:
		return r.overTLS(ctx, sha256.Sum256([]byte(authorization)))
	}
}

// metadataServices are the addresses of cloud metadata services that are not link-local: AWS over IPv6, Alibaba and Azure.
var metadataServices = []netip.Addr{netip.MustParseAddr("fd00:ec2::254"), netip.MustParseAddr("100.100.100.200"), netip.MustParseAddr("168.63.129.16")}

func (n Network) permits(address netip.Addr) bool {
	address = address.Unmap().WithZone("")
	in := func(network netip.Prefix) bool { return network.Contains(address) }
	switch {
	case slices.ContainsFunc(n.Excluded, in):
		return false
	case address.IsGlobalUnicast() && !slices.Contains(metadataServices, address):
		return len(n.Permitted) == 0 || slices.ContainsFunc(n.Permitted, in)
	}
	// 0.0.0.0/0 does not permit these: the operator must name them.
	return slices.ContainsFunc(n.Permitted, func(network netip.Prefix) bool { return network.Bits() > 0 && in(network) })
}

var (
	errNotPermitted = errors.New("its address is not permitted: see challenge_permitted_ip_ranges in the CA's config/acme")
	errRedirect     = errors.New("it redirects too often, or to a port or scheme other than those of HTTP and HTTPS")
)

func (n Network) resolver() *net.Resolver {
	if n.Resolver == "" {
		return net.DefaultResolver
	}
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, n.Resolver)
	}}
}

// dial checks the address of each connection after it is resolved, so a name cannot resolve differently for the check.
func (n Network) dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if _, err := netip.ParseAddr(host); err != nil && host != "localhost" { // which the hosts file has only without a final dot
		host = dns.Fqdn(host) // no search domains
	}
	dialer := net.Dialer{Resolver: n.resolver(), Control: func(_, resolved string, _ syscall.RawConn) error {
		if to, err := netip.ParseAddrPort(resolved); err != nil || !n.permits(to.Addr()) {
			return errNotPermitted
		}
		return nil
	}}
	return dialer.DialContext(ctx, network, net.JoinHostPort(host, port))
}

func (r Request) unreachable(ctx context.Context, err error) *Failure {
	kind, why := "connection", reach.Why(ctx, err)
	for _, own := range []error{errNotPermitted, errRedirect} {
		if errors.Is(err, own) {
			why = own.Error()
		}
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		kind = "dns"
	}
	return failure(kind, "cannot validate %s at %s: %s", r.Type, r.Host, why)
}

func (r Request) overHTTP(ctx context.Context, authorization string) *Failure {
	client := httpclient.New(httpclient.Options{NoProxy: true, Dial: r.dial, MaxBody: maxBody,
		TLS: &tls.Config{InsecureSkipVerify: true}, // a host that redirects to HTTPS has no valid certificate yet
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			port, known := map[string]int{"http": r.HTTPPort, "https": r.TLSPort}[next.URL.Scheme]
			if !known || len(via) > maxRedirects || next.URL.Port() != "" && next.URL.Port() != strconv.Itoa(port) {
				return errRedirect
			}
			return nil
		}})
	host := strings.TrimSuffix(net.JoinHostPort(r.Host, strconv.Itoa(r.HTTPPort)), ":80")
	url := "http://" + host + "/.well-known/acme-challenge/" + r.Token
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return r.unreachable(ctx, err)
	}
	response, err := client.Do(request)
	if err != nil {
		return r.unreachable(ctx, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return failure("unauthorized", "%s responded with the status %d", url, response.StatusCode)
	}
	if body, err := io.ReadAll(response.Body); err != nil || strings.TrimSpace(string(body)) != authorization {
		return failure("incorrectResponse", "%s did not respond with the key authorization", url)
	}
	return nil
}

func (r Request) overDNS(ctx context.Context, digest [sha256.Size]byte) *Failure {
	name := "_acme-challenge." + r.Host
	records, err := r.lookupTXT(ctx, dns.Fqdn(name))
	if err != nil {
		return failure("dns", "found no TXT record for %s: check that it has reached the CA's DNS resolver", name)
	}
	if !slices.Contains(records, base64.RawURLEncoding.EncodeToString(digest[:])) {
		return failure("incorrectResponse", "none of the %d TXT records for %s has the digest of the key authorization", len(records), name)
	}
	return nil
}

// lookupTXT follows the aliases that the resolver has not followed, as an authoritative server does not into another of its zones.
func (n Network) lookupTXT(ctx context.Context, name string) (records []string, err error) {
	for range cname.MaxChain {
		if records, err = n.resolver().LookupTXT(ctx, name); err == nil {
			break
		}
		if name, _ = cname.Lookup(ctx, n.Resolver, name); name == "" { // if this fails too, the missing TXT record is the error
			break
		}
	}
	return records, err
}

const alpnProtocol = "acme-tls/1"

var oidACMEIdentifier = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 31}

func (r Request) overTLS(ctx context.Context, digest [sha256.Size]byte) *Failure {
	plain, err := r.dial(ctx, "tcp", net.JoinHostPort(r.Host, strconv.Itoa(r.TLSPort)))
	if err != nil {
		return r.unreachable(ctx, err)
	}
	defer plain.Close()
	serverName, ip := r.Host, net.ParseIP(r.Host)
	if reverse, err := dns.ReverseAddr(r.Host); err == nil { // RFC 8738, section 6
		serverName = reverse
	}
	conn := tls.Client(plain, &tls.Config{ServerName: serverName, NextProtos: []string{alpnProtocol}, InsecureSkipVerify: true}) // it is self-signed
	if conn.HandshakeContext(ctx) != nil || conn.ConnectionState().NegotiatedProtocol != alpnProtocol {
		return failure("tls", "%s does not complete a TLS handshake for the protocol %s", r.Host, alpnProtocol)
	}
	c := conn.ConnectionState().PeerCertificates[0]
	named := len(c.DNSNames)+len(c.IPAddresses)+len(c.EmailAddresses)+len(c.URIs) == 1 &&
		(ip == nil && sliceops.ContainsFold(c.DNSNames, r.Host) ||
			slices.ContainsFunc(c.IPAddresses, ip.Equal))
	proves := slices.ContainsFunc(c.Extensions, func(e pkix.Extension) bool {
		var sent []byte
		rest, err := asn1.Unmarshal(e.Value, &sent)
		return e.Id.Equal(oidACMEIdentifier) && e.Critical && err == nil && len(rest) == 0 && bytes.Equal(sent, digest[:])
	})
	if !named || !proves {
		return failure("incorrectResponse", "the certificate of %s does not have only that name and the digest of the key authorization", r.Host)
	}
	return nil
}
