package externalca

import (
	"encoding/xml"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"
)

// resolverOf returns the address of a resolver that has these aliases.
func resolverOf(t *testing.T, aliases map[string]string) string {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	must(t, err)
	started := make(chan error, 2)
	server := &dns.Server{PacketConn: conn, NotifyStartedFunc: func() { started <- nil }, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		out, name := new(dns.Msg).SetRcode(q, dns.RcodeNameError), q.Question[0].Name
		if target := aliases[name]; target != "" {
			out.Rcode, out.Answer = dns.RcodeSuccess, []dns.RR{&dns.CNAME{Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeCNAME, Class: dns.ClassINET}, Target: target}}
		} else if strings.Contains(name, "failing") {
			out.Rcode = dns.RcodeServerFailure
		}
		_ = w.WriteMsg(out) // the client reports a missing response
	})}
	go func() { started <- server.ActivateAndServe() }()
	must(t, <-started)
	t.Cleanup(func() { must(t, server.Shutdown()) })
	return conn.LocalAddr().String()
}

// followsAliases needs an alias for _acme-challenge.example.com in the provider's zone, and one for that alias in another zone.
func followsAliases(t *testing.T, p provider, values func() string) {
	t.Helper()
	for _, name := range []string{"alias.example.com", "*.shop.example.org"} {
		for _, want := range []string{"a", ""} {
			must(t, p.change(t.Context(), txtRecord{name, "a"}, want != ""))
			if values() != want {
				t.Errorf("the target of %s has %q, want %q", name, values(), want)
			}
		}
	}
}

func TestRoute53FollowsAliases(t *testing.T) {
	const target, alias = "_acme-challenge.example.com.", "_acme-challenge.alias.example.com."
	var mu sync.Mutex
	stored := ""
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		list := func(name, kind, value string) {
			fmt.Fprintf(w, "<R><ResourceRecordSets><ResourceRecordSet><Name>%s</Name><Type>%s</Type><ResourceRecords><ResourceRecord><Value>%s</Value>"+
				"</ResourceRecord></ResourceRecords></ResourceRecordSet></ResourceRecordSets></R>", name, kind, value)
		}
		var change struct {
			Action string `xml:"ChangeBatch>Changes>Change>Action"`
			Name   string `xml:"ChangeBatch>Changes>Change>ResourceRecordSet>Name"`
			Value  string `xml:"ChangeBatch>Changes>Change>ResourceRecordSet>ResourceRecords>ResourceRecord>Value"`
		}
		switch name := r.URL.Query().Get("name"); {
		case name == alias:
			list(name, "CNAME", strings.TrimSuffix(target, "."))
		case name == target && stored != "":
			list(name, "TXT", stored)
		case r.Method == http.MethodGet:
			list("example.com.", "NS", "ns.")
		case xml.NewDecoder(r.Body).Decode(&change) != nil || change.Name != target:
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, "<ErrorResponse><Error><Code>InvalidChangeBatch</Code></Error></ErrorResponse>")
		case change.Action == "DELETE":
			stored = ""
		default:
			stored = change.Value
		}
	}))
	defer mock.Close()
	p := &route53Zone{Zone: "Z1", KeyID: "AKIA", Secret: "s", Endpoint: mock.URL}
	p.Resolver = "resolver.example.com"
	wantError(t, p.check(), "dns_resolver must be")
	p.Resolver = resolverOf(t, map[string]string{"_acme-challenge.shop.example.org.": alias})
	must(t, p.check())
	followsAliases(t, p, func() string {
		mu.Lock()
		defer mu.Unlock()
		return strings.Trim(stored, `"`)
	})
	wantError(t, p.change(t.Context(), txtRecord{"example.org", "a"}, true), "is no CNAME")
}
