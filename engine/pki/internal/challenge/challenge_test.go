package challenge

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miekg/dns"
)

func networks(texts ...string) (out []netip.Prefix) {
	for _, text := range texts {
		out = append(out, netip.MustParsePrefix(text))
	}
	return out
}

func TestPermittedAddresses(t *testing.T) {
	const own = "127.0.0.1 ::1 ::ffff:127.0.0.1 0.0.0.0 :: 169.254.169.254 fe80::1%eth0 fd00:ec2::254 100.100.100.200 168.63.129.16 224.0.0.1 "
	for _, c := range []struct {
		Network
		permitted, other string
	}{
		{Network{}, "10.0.0.1 192.0.2.1 fd00::1", own},
		{Network{Permitted: networks("0.0.0.0/0", "::/0")}, "10.0.0.1 fd00::1", own},
		{Network{Permitted: networks("10.0.0.0/8"), Excluded: networks("10.9.0.0/16")}, "10.0.0.1 ::ffff:10.0.0.1", own + "192.0.2.1 10.9.0.1 ::ffff:10.9.0.1"},
		{Network{Permitted: networks("127.0.0.1/32")}, "127.0.0.1", "127.0.0.2 10.0.0.1"},
	} {
		for want, addresses := range map[bool]string{true: c.permitted, false: c.other} {
			for address := range strings.FieldsSeq(addresses) {
				if c.permits(netip.MustParseAddr(address)) != want {
					t.Errorf("%v permits %s: %v", c.Network, address, !want)
				}
			}
		}
	}
}

// Neither a redirect nor a failure's text lets a client read another service.
func TestHTTPReachesNothingElse(t *testing.T) {
	var reached atomic.Bool
	internal := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { reached.Store(true) }))
	defer internal.Close()
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch token := r.URL.Path[strings.LastIndex(r.URL.Path, "/")+1:]; token {
		case "port":
			http.Redirect(w, r, internal.URL, http.StatusFound)
		case "address":
			http.Redirect(w, r, "http://"+strings.Replace(r.Host, "127.0.0.1", "127.0.0.2", 1), http.StatusFound)
		case "loop":
			http.Redirect(w, r, r.URL.Path, http.StatusFound)
		case "moved":
			http.Redirect(w, r, "/target", http.StatusFound)
		case "target":
			fmt.Fprintln(w, "moved.thumbprint")
		case "long":
			fmt.Fprint(w, "long.thumbprint", strings.Repeat(" ", maxBody))
		default:
			fmt.Fprint(w, "confidential")
		}
	}))
	defer host.Close()
	network := Network{Permitted: networks("127.0.0.1/32"), HTTPPort: host.Listener.Addr().(*net.TCPAddr).Port}
	if got := Validate(t.Context(), Request{HTTP, "localhost", "moved", "thumbprint", network}); got != nil {
		t.Errorf("localhost: %v", got)
	}
	for token, want := range map[string]string{"moved": "<nil>", "port": "redirects", "loop": "redirects", "address": "not permitted",
		"long": "incorrectResponse", "other": "incorrectResponse"} {
		got := fmt.Sprint(Validate(t.Context(), Request{HTTP, "127.0.0.1", token, "thumbprint", network}))
		if !strings.Contains(got, want) || strings.Contains(got, "confidential") || reached.Load() {
			t.Errorf("%s: got %s, want %s; reached the other service: %v", token, got, want, reached.Load())
		}
	}
}

func TestTLSNeedsTheProtocol(t *testing.T) {
	host := httptest.NewTLSServer(http.NotFoundHandler())
	defer host.Close()
	network := Network{Permitted: networks("127.0.0.1/32"), TLSPort: host.Listener.Addr().(*net.TCPAddr).Port}
	if got := Validate(t.Context(), Request{TLS, "127.0.0.1", "token", "thumbprint", network}); got == nil || got.Type != "tls" {
		t.Errorf("an ordinary HTTPS server: %v", got)
	}
}

// The server is authoritative, so it returns an alias without the target's records.
func TestDNSFollowsAliases(t *testing.T) {
	digest := sha256.Sum256([]byte("token.print"))
	zone := map[string]string{"_acme-challenge.example.com.": "CNAME a.example.net.", "a.example.net.": "CNAME b.example.org.",
		"b.example.org.": "TXT " + base64.RawURLEncoding.EncodeToString(digest[:]), "_acme-challenge.loop.example.com.": "CNAME _acme-challenge.loop.example.com."}
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	go dns.ActivateAndServe(nil, conn, dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		out, name := new(dns.Msg).SetReply(q), q.Question[0].Name
		out.Authoritative = true
		if zone[name] != "" {
			record, _ := dns.NewRR(name + " " + zone[name]) // the zone is well-formed
			out.Answer = []dns.RR{record}
		}
		_ = w.WriteMsg(out) // the client reports a missing response
	}))
	for host, valid := range map[string]bool{"example.com": true, "loop.example.com": false, "other.example.com": false} {
		r := Request{Type: DNS, Host: host, Token: "token", Thumbprint: "print", Resolver: conn.LocalAddr().String()}
		if failure := Validate(t.Context(), r); (failure == nil) != valid {
			t.Errorf("%s: got %v", host, failure)
		}
	}
}
