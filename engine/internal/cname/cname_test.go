package cname

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/miekg/dns"
)

func alias(name, target string) dns.RR {
	return &dns.CNAME{Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeCNAME, Class: dns.ClassINET}, Target: target}
}

// serve starts a resolver on loopback, and returns its address.
func serve(t *testing.T) string {
	socket, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	started, ended := make(chan struct{}), make(chan error, 1)
	server := &dns.Server{PacketConn: socket, NotifyStartedFunc: func() { close(started) }, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		answer := new(dns.Msg).SetReply(q)
		switch q.Question[0].Name {
		case "alias.test.":
			answer.Answer = []dns.RR{alias("next.test.", "last.test."), alias("ALIAS.test.", "Next.test.")}
		case "host.test.":
			answer.Answer = []dns.RR{&dns.TXT{Hdr: dns.RR_Header{Name: "host.test.", Rrtype: dns.TypeTXT, Class: dns.ClassINET}, Txt: []string{"x"}}}
		case "dangling.test.":
			answer.Rcode, answer.Answer = dns.RcodeNameError, []dns.RR{alias("dangling.test.", "missing.test.")}
		case "broken.test.":
			answer.Rcode = dns.RcodeServerFailure
		default:
			answer.Rcode = dns.RcodeNameError
		}
		if err := w.WriteMsg(answer); err != nil {
			t.Error(err)
		}
	})}
	go func() { ended <- server.ActivateAndServe() }()
	select {
	case <-started:
	case err := <-ended:
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(server.Shutdown(), <-ended); err != nil {
			t.Error(err)
		}
	})
	return socket.LocalAddr().String()
}

func TestLookupFollowsOneAlias(t *testing.T) {
	resolver := serve(t)
	for name, want := range map[string]string{"alias.test.": "next.test.", "dangling.test.": "missing.test.", "host.test.": "", "missing.test.": ""} {
		if got, err := Lookup(t.Context(), resolver, name); err != nil || got != want {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, want)
		}
	}
}

func TestAFailureIsNotTakenForAMissingAlias(t *testing.T) {
	resolver := serve(t)
	if _, err := Lookup(t.Context(), resolver, "broken.test."); err == nil || err.Error() != "it answered SERVFAIL" {
		t.Errorf("got %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Lookup(ctx, resolver, "alias.test."); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
