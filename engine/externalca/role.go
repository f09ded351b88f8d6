package externalca

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/net/idna"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A role says which names may be ordered, and at which CA.
type role struct {
	Account string         `json:"acme_account_name" doc:"the CA account that orders"`
	Domains engine.Strings `json:"allowed_domains" doc:"the domains of the certificates' names"`
	Options engine.Strings `json:"allowed_domain_options" doc:"any of bare_domains, subdomains and wildcards; default: the first two"`
	KeyType string         `json:"csr_generate_key_type" doc:"of the certificates' keys: ec-256 (default), ec-384, rsa-2048 or rsa-4096"`
	Profile string         `json:"profile" doc:"one of the CA's certificate profiles; default: the CA's choice"`
}

const (
	bareDomains = "bare_domains"
	subdomains  = "subdomains"
	wildcards   = "wildcards"

	maxDomains = 100
)

var roles = engine.Records[role]{What: "role", Path: "role", Dir: "role"}

func roleRoutes() []engine.Route {
	checked := roles
	checked.Check = checkRole
	return checked.Routes(engine.OnDelete(roles, "Remove a role that has no certificates", func(c *engine.Call, _ *named, name string, _ *role) error {
		names, err := certificatesOf(c, name)
		if len(names) > 0 {
			return engine.Invalid("the role has certificates, such as %s: delete them first", names[0])
		}
		return err
	}))
}

func checkRole(c *engine.Call, _ string, r *role) (err error) {
	if _, _, err := accounts.Need(c, r.Account, "acme_account_name names no account: register one at config/acme-account/NAME"); err != nil {
		return err
	}
	if r.Domains, err = dnsNames("allowed_domains", r.Domains, maxDomains); err != nil {
		return err
	}
	r.KeyType = cmp.Or(r.KeyType, defaultKeyType)
	if len(r.Options) == 0 {
		r.Options = engine.Strings{bareDomains, subdomains}
	}
	switch {
	case slices.ContainsFunc(r.Domains, func(d string) bool { return d[0] == '*' }):
		return engine.Invalid("allowed_domains takes no *: write the domain, and allow subdomains or wildcards in allowed_domain_options")
	case len(r.Options) > 3 || slices.ContainsFunc(r.Options, func(o string) bool { return o != bareDomains && o != subdomains && o != wildcards }):
		return engine.Invalid("allowed_domain_options takes bare_domains, subdomains and wildcards")
	case len(r.Profile) > 128:
		return engine.Invalid("profile must have at most 128 bytes")
	}
	return checkKeyType("csr_generate_key_type", r.KeyType)
}

// check rejects names that the role does not allow. They must come from dnsNames.
func (r *role) check(names []string) error {
	for i, name := range names {
		base, wild := strings.CutPrefix(name, "*.")
		if !slices.ContainsFunc(r.Domains, func(domain string) bool {
			below := strings.HasSuffix(base, "."+domain) && slices.Contains(r.Options, subdomains)
			if wild {
				return slices.Contains(r.Options, wildcards) && (below || base == domain)
			}
			return below || base == domain && slices.Contains(r.Options, bareDomains)
		}) {
			return engine.Invalid("the role does not allow name %d of identifiers: see its allowed_domains and allowed_domain_options", i+1)
		}
	}
	return nil
}

var hostNames = idna.New(idna.MapForLookup(), idna.BidiRule(), idna.VerifyDNSLength(true))

// dnsNames returns names in lower-case ASCII, without repeats. A name may begin with "*.".
func dnsNames(field string, typed []string, most int) (names engine.Strings, _ error) {
	if len(typed) == 0 || len(typed) > most {
		return nil, engine.Invalid("%s must have 1 to %d DNS names", field, most)
	}
	for i, text := range typed {
		base, wild := strings.CutPrefix(strings.TrimSuffix(strings.TrimSpace(text), "."), "*.")
		name, err := hostNames.ToASCII(base[:min(len(base), 1024)])
		if _, notIP := netip.ParseAddr(name); err != nil || notIP == nil || len(base) > 1024 || name == "" || strings.HasSuffix(name, ".") {
			return nil, engine.Invalid("name %d of %s is not a DNS name such as www.example.com", i+1, field)
		}
		if wild {
			name = "*." + name
		}
		names = sliceops.AppendNew(names, name)
	}
	return names, nil
}
