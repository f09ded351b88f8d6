package externalca

import (
	"context"
	"errors"
	"net/netip"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/cname"
	"github.com/conclave-secrets/conclave/engine/reach"
)

// aliasSettings belong to the providers that follow a CNAME at _acme-challenge. A webhook gets the original name, and follows it itself.
type aliasSettings struct {
	Resolver string `json:"dns_resolver,omitempty" doc:"IP:PORT of a resolver for CNAME records outside the provider's zones; default: the node's"`
}

func (s *aliasSettings) checkResolver() error {
	if _, err := netip.ParseAddrPort(s.Resolver); s.Resolver != "" && err != nil {
		return engine.Invalid("dns_resolver must be an IP address and a port, such as 10.0.0.2:53")
	}
	return nil
}

// errOtherZone means that a provider does not have the zone of a name.
var errOtherZone = errors.New("the name is in another zone")

// atCanonicalName calls change for a name, and for each alias that it returns instead of changing anything. The resolver is asked only
// about names outside the provider's zones, because nodes often see another view of those than the CA does.
func (s *aliasSettings) atCanonicalName(ctx context.Context, name string, change func(name string) (alias string, err error)) error {
	first := name
	for range cname.MaxChain {
		alias, err := change(name)
		if errors.Is(err, errOtherZone) {
			if alias, err = cname.Lookup(ctx, s.Resolver, name); err != nil {
				return &engine.OutsideError{System: "the DNS resolver", Cause: err,
					Why: name + " is in none of the provider's zones, and its CNAME could not be looked up (" + reach.Why(ctx, err) + "): check dns_resolver"}
			} else if alias == "" {
				return &engine.OutsideError{System: "the DNS provider",
					Why: name + " is in none of its zones, and is no CNAME: use the provider that has the zone, or add a CNAME into one of its zones"}
			}
		}
		name = alias
		if err != nil || alias == "" {
			return err
		}
	}
	return &engine.OutsideError{System: "the DNS provider", Why: "the CNAME records from " + first + " form a loop, or too long a chain"}
}
