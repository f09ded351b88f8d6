package reports

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/policy"
)

type identityRequest struct {
	Who string `path:"who" doc:"auth mount and name, such as userpass/ann or approle/web; or another name, id or e-mail address that matches one login"`
}

func reportIdentity(a *reportQuery, q *identityRequest) (*insight.Identity, error) {
	table, err := a.Mounts.Table()
	if err != nil {
		return nil, err
	}
	i, err := principal.Lookup(a.Tokens, q.Who, func(who string) (*usage.Identity, error) { return usage.CurrentIdentity(a.Mounts, who) })
	if err != nil {
		return nil, err
	}
	out := &insight.Identity{Basis: a.Basis, Visitor: summarizeIdentity(table, i, a.Basis.Now)}
	withheld := slices.ContainsFunc(i.Policies, a.denied.Policy)
	for _, p := range i.Paths {
		if a.denied.Request(p.Path) {
			withheld = true
			continue
		}
		out.Paths.Rows = append(out.Paths.Rows, insight.Deed{Path: p.Path, Operation: p.Operation, Secret: secretReadBy(table, p),
			Written: secretWrittenBy(table, p), Last: p.Last})
	}
	out.Paths.More = i.More
	out.Paths = out.Paths.First(maxRows)
	if a.denied.Account(i.Who) {
		out.Policies, withheld = []string{}, true
	}
	if withheld {
		out.WhyNot = "Your policies deny its account, one of its policies, or a secret that it has used."
		return out, nil
	}
	out.Narrower, out.WhyNot, err = a.leastPrivilegePolicy(i)
	return out, err
}

// secretReadBy returns the secret that an operation returned, or "".
func secretReadBy(table *mounts.Table, p usage.Path) string {
	if m, rest := table.Find(p.Path); m != nil && p.Operation == usage.Read && !p.Failed {
		if name := m.ItemAt(rest); name != "" {
			return m.Path + name
		}
	}
	return ""
}

func secretWrittenBy(table *mounts.Table, p usage.Path) string {
	if m, _ := table.Find(p.Path); m == nil || !m.Manifest.KeyValue || !slices.Contains([]string{"create", "update", "patch"}, p.Operation) {
		return ""
	}
	p.Operation = usage.Read
	return secretReadBy(table, p)
}

func summarizeIdentity(table *mounts.Table, i *usage.Identity, now time.Time) insight.Visitor {
	v := insight.Visitor{Who: i.Who, Name: i.Name, Role: i.Role, Entity: i.Entity, Policies: i.Policies, First: i.First,
		Last: i.Last, Networks: []netip.Prefix{}}
	for _, n := range i.Networks {
		if now.Sub(n.Last) < insight.Quarter {
			v.Networks = append(v.Networks, n.Network)
		}
	}
	for _, p := range i.Paths {
		if now.Sub(p.Last) < insight.Quarter && secretReadBy(table, p) != "" {
			v.Read++
		}
	}
	return v
}

// leastPrivilegePolicy generates a policy that allows only what an identity has done recently, or says why it cannot.
func (a *reportQuery) leastPrivilegePolicy(i *usage.Identity) (text, whyNot string, err error) {
	recent := func(t time.Time) bool { return a.Basis.Now.Sub(t) < insight.Quarter }
	switch {
	case slices.Contains(i.Policies, "root"):
		return "", "A root token has no rules that could be narrowed.", nil
	case i.More && (len(i.Paths) < usage.MaxPaths || recent(i.Paths[len(i.Paths)-1].Last)):
		return "", "It uses more paths than are recorded, so a generated policy would be incomplete.", nil
	}
	texts, used, kept := map[string]string{}, map[string]policy.Capability{}, map[string]bool{}
	for _, name := range i.Policies {
		text, there, err := a.Rights.PolicyText(name)
		if err != nil {
			return "", "", err
		}
		if there && name != defaultPolicy {
			texts[name] = text
		}
	}
	for _, r := range i.Rules {
		kept[r.Pattern] = kept[r.Pattern] || recent(r.Elsewhere)
	}
	table, err := a.Mounts.Table()
	if err != nil {
		return "", "", err
	}
	for _, p := range i.Paths {
		c, known := policy.ParseCapability(p.Operation)
		if !known { // a watch
			c = policy.CapabilityRead
		}
		if m, rest := table.Find(p.Path); m != nil && m.IssuingWrites(rest) != nil { // recorded as a read
			c |= policy.CapabilityUpdate
		}
		if c == policy.CapabilityList || c == policy.CapabilityScan {
			p.Path = strings.TrimSuffix(p.Path, "/") + "/"
		}
		if recent(p.Last) {
			used[p.Path] |= c
		}
	}
	if text, err = policy.Narrow(texts, used, func(pattern string) bool { return kept[pattern] }); err != nil {
		return "", "Its policies cannot be written as one: " + err.Error() + ".", nil
	}
	if text == "" {
		whyNot = "It has used no policy but default within 90 days, so it needs no other."
	}
	return text, whyNot, nil
}

type externalAccessRequest struct {
	rowLimit
	Inside engine.Strings `json:"inside" doc:"networks that count as internal, in addition to the private ranges"`
}

// isPublicNetwork reports whether a network is outside the private ranges.
func isPublicNetwork(n netip.Prefix) bool {
	return n.Addr().IsGlobalUnicast() && !n.Addr().IsPrivate() && !sharedAddresses.Overlaps(n)
}

// sharedAddresses (RFC 6598) are often used for pods and overlay networks.
var sharedAddresses = netip.MustParsePrefix("100.64.0.0/10")

func reportExternalAccess(a *reportQuery, q *externalAccessRequest) (*insight.Outside, error) {
	var inside []netip.Prefix
	for _, text := range q.Inside {
		n, err := netip.ParsePrefix(text)
		if err != nil {
			return nil, engine.Invalid("inside must be networks, such as 203.0.113.0/24")
		}
		inside = append(inside, n)
	}
	inForce, err := a.activePartners()
	if err != nil {
		return nil, err
	}
	s, err := a.currentSurvey()
	all := insight.List[insight.Visitor]{More: s.Outside.Total > len(s.Outside.Rows)}
	for _, v := range s.Outside.Rows {
		// Usage is recorded per network. A network counts as internal only if all of it is.
		v.Networks = slices.DeleteFunc(slices.Clone(v.Networks), func(n netip.Prefix) bool {
			return slices.ContainsFunc(inside, func(own netip.Prefix) bool { return own.Overlaps(n) && own.Bits() <= n.Bits() })
		})
		if len(v.Networks) > 0 {
			all.Rows = append(all.Rows, v)
		}
	}
	return &insight.Outside{Basis: a.Basis, Partners: inForce, Identities: all.First(q.rows())}, err
}

func byLastSeen(a, b insight.Visitor) int {
	return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Who, b.Who))
}
