package partners

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/partners"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/partner"
)

func describePartner(c *core.Call, p *partners.Partner) (*partner.Partner, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	out := &partner.Partner{Name: p.Name, State: partner.Active, Identity: p.Login.Who(table), Paths: p.Paths, Since: p.Created.At,
		Until:    cmp.Or(p.Ended.At, p.Until),
		Networks: p.Networks, Rate: p.Rate, Interval: engine.Duration(p.Interval), Purpose: p.Purpose, Sponsor: p.Sponsor, Review: p.Review,
		CreatedBy: p.Created.By, Reviewed: p.Reviewed.At, ReviewedBy: p.Reviewed.By, EndedBy: p.Ended.By}
	if p.Over(c.Tokens.Tx) {
		out.State = partner.Ended
	} else if p.Overdue(c.Tokens.Tx) {
		out.State = partner.Overdue
	}
	return out, nil
}

func readPartner(c *core.Call, q *partnerName) (*partner.Partner, error) {
	p, err := q.find(c)
	if err != nil {
		return nil, err
	}
	return describePartner(c, p)
}

func listPartners(c *core.Call, _ *struct{}) (*partner.List, error) {
	all, err := partners.All(c.Tokens.Tx)
	if err != nil || len(all) == 0 {
		return nil, cmp.Or[error](err, &engine.NotFoundError{What: "partners"})
	}
	out := &partner.List{}
	for _, p := range all {
		shown, err := describePartner(c, p)
		if err != nil {
			return nil, err
		}
		out.Keys, out.Partners = append(out.Keys, p.Name), append(out.Partners, shown)
	}
	return out, nil
}

func reportOnPartner(c *core.Call, q *partnerName) (*partner.Report, error) {
	p, err := q.find(c)
	if err != nil {
		return nil, err
	}
	shown, err := describePartner(c, p)
	if err != nil {
		return nil, err
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	done, err := usage.CurrentIdentity(c.Tokens.Mounts, shown.Identity)
	if err != nil {
		return nil, err
	}
	denied, err := deny.For(&c.Tokens)
	if err != nil {
		return nil, err
	}
	done = cmp.Or(done, &usage.Identity{})
	out := &partner.Report{Terms: shown.Terms, Made: c.Now().UTC(), Reads: []partner.Read{}, More: done.More}
	for _, used := range done.Paths {
		if used.Operation != usage.Read || used.Failed || denied.Request(used.Path) {
			continue
		}
		r, err := readsOfPath(c, table, shown.Identity, used)
		if err != nil {
			return nil, err
		}
		if wasReadSince(r, shown.Since) {
			out.Reads = append(out.Reads, *r)
		}
	}
	slices.SortFunc(out.Reads, func(a, b partner.Read) int { return strings.Compare(a.Path, b.Path) })
	return out, nil
}

// wasReadSince reports whether the last read was at or after since. It excludes the reads that a login made before it became a
// partner.
func wasReadSince(r *partner.Read, since time.Time) bool {
	if r.Times == 0 {
		since = since.Truncate(time.Hour)
	}
	return !r.Last.Before(since)
}

// readsOfPath returns when and how often the partner has read one path.
func readsOfPath(c *core.Call, table *mounts.Table, who string, used usage.Path) (*partner.Read, error) {
	r := &partner.Read{Path: used.Path, Last: used.Last}
	m, rest := table.Find(used.Path)
	if m == nil { // the mount was disabled since
		return r, nil
	}
	readers, err := usage.CurrentReaders(c.Tokens.Mounts, m.ID, rest)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(readers.List, func(one usage.Reader) bool { return one.Who == who && one.Times > 0 })
	if i < 0 { // it was evicted by other readers
		return r, nil
	}
	own := readers.List[i]
	r.First, r.Last, r.Times = own.First, own.Last, own.Times
	for _, network := range own.Networks {
		r.Networks = append(r.Networks, network.String())
	}
	return r, nil
}
