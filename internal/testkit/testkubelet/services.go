package testkubelet

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"

	"github.com/miekg/dns"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
)

// Endpoints returns those to which a Service sends new connections.
func (c *Cluster) Endpoints(service string) (ready []discoveryv1.Endpoint) {
	all, err := get[discoveryv1.EndpointSliceList](c, "/apis/discovery.k8s.io/v1/namespaces/"+Namespace+"/endpointslices")
	c.check(err)
	for _, slice := range all.Items {
		if slice.Labels[discoveryv1.LabelServiceName] == service {
			ready = append(ready, slice.Endpoints...)
		}
	}
	return slices.DeleteFunc(ready, func(e discoveryv1.Endpoint) bool { return !*e.Conditions.Ready })
}

// resolve returns the address of POD.SERVICE.NAMESPACE.svc, that of any ready pod for SERVICE.NAMESPACE.svc, or "".
func (c *Cluster) resolve(name string) string {
	name, _, _ = strings.Cut(name, "."+Namespace+".svc")
	pod, service, isPod := strings.Cut(name, ".")
	if !isPod {
		service = name
	}
	found := slices.DeleteFunc(c.Endpoints(service), func(e discoveryv1.Endpoint) bool { return isPod && e.TargetRef.Name != pod })
	if len(found) == 0 {
		return ""
	}
	return found[rand.N(len(found))].Addresses[0]
}

// Dial connects to a Service or a pod by its name, as another pod would.
func (c *Cluster) Dial(ctx context.Context, address string) (net.Conn, error) {
	name, port, _ := strings.Cut(address, ":")
	if ip := c.resolve(name); ip != "" {
		return c.Machine.DialContext(ctx, "tcp", ip+":"+port)
	}
	return nil, fmt.Errorf("%s has no ready pod", name)
}

func (c *Cluster) serveDNS() {
	port, err := c.Machine.ListenPacket(c.t.Context(), 53)
	testserver.Need(c.t, err)
	context.AfterFunc(c.t.Context(), func() { _ = port.Close() }) // that ends the server
	c.running.Go(func() {
		c.check(dns.ActivateAndServe(nil, port, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
			reply, q := new(dns.Msg).SetReply(query), query.Question[0]
			reply.Authoritative = true
			if q.Qtype == dns.TypeA {
				if ip := c.resolve(q.Name); ip != "" {
					reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.ParseIP(ip)}}
				}
			}
			c.check(w.WriteMsg(reply))
		})))
	})
}
