// Package cname looks up one CNAME record. The standard library's LookupCNAME is for hosts: it also asks for addresses, and its result
// for an alias without any differs between systems.
package cname

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/miekg/dns"
)

// MaxChain is how many aliases a caller follows before it assumes a loop.
const MaxChain = 8

// Lookup returns the target of the CNAME record at a fully qualified name, or "" if there is none. An empty resolver means those of the node.
func Lookup(ctx context.Context, resolver, name string) (target string, err error) {
	servers := []string{resolver}
	if resolver == "" {
		config, err := dns.ClientConfigFromFile("/etc/resolv.conf")
		if err != nil {
			return "", fmt.Errorf("reading the node's resolvers: %w", err)
		}
		servers = nil
		for _, server := range config.Servers {
			servers = append(servers, net.JoinHostPort(server, config.Port))
		}
	}
	err = errors.New("the node has no resolver")
	for _, server := range servers {
		if target, err = ask(ctx, server, name); err == nil {
			break
		}
	}
	return target, err
}

func ask(ctx context.Context, server, name string) (string, error) {
	const udpBytes = 1232 // which has room for any two names
	answer, _, err := new(dns.Client).ExchangeContext(ctx, new(dns.Msg).SetQuestion(name, dns.TypeCNAME).SetEdns0(udpBytes, false), server)
	if err != nil {
		return "", err
	}
	if answer.Rcode != dns.RcodeSuccess && answer.Rcode != dns.RcodeNameError {
		return "", errors.New("it answered " + dns.RcodeToString[answer.Rcode])
	}
	return In(answer, name), nil
}

// In returns the target of name in a response, or "".
func In(answer *dns.Msg, name string) string {
	for _, record := range answer.Answer {
		if alias, ok := record.(*dns.CNAME); ok && dns.CanonicalName(alias.Hdr.Name) == dns.CanonicalName(name) {
			return dns.CanonicalName(alias.Target)
		}
	}
	return ""
}
