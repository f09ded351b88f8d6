package externalca

import (
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// A primary is a name server for example.com that accepts updates with the key "acme.". TestRFC2136 uses BIND instead.
type primary struct {
	mu     sync.Mutex
	values map[string]bool
}

const primaryKey = "a2V5"

func (p *primary) ServeDNS(w dns.ResponseWriter, q *dns.Msg) {
	p.mu.Lock()
	defer p.mu.Unlock()
	out, name := new(dns.Msg).SetReply(q), q.Question[0].Name
	header := func(name string, kind uint16) dns.RR_Header {
		return dns.RR_Header{Name: name, Rrtype: kind, Class: dns.ClassINET}
	}
	soa := &dns.SOA{Hdr: header("example.com.", dns.TypeSOA), Ns: "ns.", Mbox: "ops."}
	switch {
	case q.IsTsig() == nil || w.TsigStatus() != nil:
		out.Rcode = dns.RcodeNotAuth
	case q.RecursionDesired || !dns.IsSubDomain("example.com.", name):
		out.Rcode = dns.RcodeRefused
	case strings.Contains(name, "alias"):
		out.Answer, out.Ns = []dns.RR{&dns.CNAME{Hdr: header(name, dns.TypeCNAME), Target: strings.Replace(name, ".alias", "", 1)}}, []dns.RR{soa}
	case strings.Contains(name, "delegated"):
		out.Ns = []dns.RR{&dns.NS{Hdr: header(name, dns.TypeNS), Ns: "ns."}}
	case q.Opcode == dns.OpcodeQuery:
		out.Rcode, out.Ns = dns.RcodeNameError, []dns.RR{soa}
	case name != "example.com." || q.Ns[0].Header().Name != "_acme-challenge.example.com.":
		out.Rcode = dns.RcodeNameError
	case q.Ns[0].Header().Class == dns.ClassNONE:
		delete(p.values, q.Ns[0].(*dns.TXT).Txt[0])
	default:
		p.values[q.Ns[0].(*dns.TXT).Txt[0]] = true
	}
	if out.Rcode != dns.RcodeNotAuth {
		out.SetTsig("acme.", dns.HmacSHA256, 300, time.Now().Unix())
	}
	_ = w.WriteMsg(out) // the client reports a missing response
}

func TestDynamicUpdatesAreSignedAndStayInTheZone(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	zone, started := &primary{values: map[string]bool{}}, make(chan error, 2)
	server := &dns.Server{Listener: listener, Handler: zone, TsigSecret: map[string]string{"acme.": primaryKey}, NotifyStartedFunc: func() { started <- nil },
		MsgAcceptFunc: func(dns.Header) dns.MsgAcceptAction { return dns.MsgAccept }}
	go func() { started <- server.ActivateAndServe() }()
	must(t, <-started)
	p := &rfc2136{Nameserver: listener.Addr().String(), KeyName: "Acme", Secret: primaryKey}
	p.Resolver = resolverOf(t, map[string]string{"_acme-challenge.shop.example.org.": "_ACME-challenge.alias.example.com.",
		"_acme-challenge.loop.example.org.": "_acme-challenge.loop.example.org."})
	values := func() string {
		zone.mu.Lock()
		defer zone.mu.Unlock()
		return strings.Join(slices.Sorted(maps.Keys(zone.values)), " ")
	}
	exercise(t, p, values)
	followsAliases(t, p, values)
	for name, want := range map[string]string{"example.org": "is no CNAME", "loop.example.org": "form a loop", "failing.example.org": "check dns_resolver",
		"delegated.example.com": "in none of its zones",
		"other.example.com":     "NXDOMAIN"} {
		wantError(t, p.change(t.Context(), txtRecord{name, "a"}, true), want)
	}
	p.Secret = "d3Jvbmc="
	wantError(t, p.change(t.Context(), txtRecord{"example.com", "a"}, true), "rejected the signature")
	must(t, server.Shutdown())
	wantError(t, p.change(t.Context(), txtRecord{"example.com", "a"}, true), "connection refused")
}
