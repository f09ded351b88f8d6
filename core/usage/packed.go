package usage

import (
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/fsm"
)

// Every node writes, hashes and replicates each byte of the journal, the repeat batches and the tables. So they are packed: each
// field stores only its difference from the previous item. This file has the order of the fields, and coder.go their encodings.

// packed is the stored form of a chunk or a repeat batch.
type packed struct {
	Uses []byte `json:"packed"`
}

func (p *packed) Pack(to []byte) []byte { return append(to, p.Uses...) }

func (p *packed) Unpack(data []byte) error {
	p.Uses = data
	return nil
}

// pack encodes uses. It omits Network, which is derived from Address.
func pack(uses []Use) []byte {
	var c coder
	before := &Use{}
	for i := range uses {
		c.use(&uses[i], before)
		before = &uses[i]
	}
	return c.data
}

// unpack visits the uses. They may share their lists of policies.
func unpack(data []byte, visit func(*Use)) error {
	c := coder{reads: true, data: data}
	var none, u Use
	for len(c.data) > 0 {
		u = c.use(&none, &u)
		if c.damaged {
			return errDamaged
		}
		visit(&u)
	}
	return nil
}

func (r *recount) Pack(to []byte) []byte {
	c := coder{data: to}
	c.recount(*r)
	return c.data
}

func (r *recount) Unpack(data []byte) error {
	c := coder{reads: true, data: data}
	*r = c.recount(nil)
	return c.end()
}

func (c *coder) recount(r recount) recount {
	var latest int64
	return list(c, r, nil, func(n, _ count) (got count) {
		if c.flag(n.last != 0) {
			latest = c.number(n.last, latest)
			got = count{uint64(c.number(int64(n.times), 0)), latest}
		}
		return got
	})
}

func (c *coder) use(u, before *Use) (got Use) {
	got.Who, got.Operation = c.text(u.Who, before.Who), c.text(u.Operation, before.Operation)
	got.Path, got.Mount = c.text(u.Path, before.Path), c.text(u.Mount, before.Mount)
	got.Within = c.count(u.Within, len(got.Path))
	got.Beside = c.flag(u.Beside)
	got.Outcome = Outcome(c.text(string(u.Outcome), string(before.Outcome)))
	got.Policy, got.Pattern = c.text(u.Policy, before.Policy), c.text(u.Pattern, before.Pattern)
	got.Address = c.address(u.Address, before.Address)
	got.Network = NetworkOf(got.Address)
	got.Last = c.time(u.Last, before.Last)
	got.First = c.time(u.First, got.Last)
	got.Times = uint64(c.number(int64(u.Times), 0))
	got.Bearer = c.bearer(&u.Bearer, &before.Bearer)
	got.Tokens = list(c, u.Tokens, before.Tokens, func(k, before Token) Token { return c.token(k, before, got.Last) })
	return got
}

func (c *coder) bearer(b, before *Bearer) (got Bearer) {
	got.Name, got.Role, got.Entity = c.text(b.Name, before.Name), c.text(b.Role, before.Role), c.text(b.Entity, before.Entity)
	got.Policies = before.Policies
	if c.flag(!slices.Equal(b.Policies, before.Policies)) {
		got.Policies = list(c, b.Policies, before.Policies, c.text)
	}
	return got
}

// token leaves out Told. last is a time near that of its last read.
func (c *coder) token(k, before Token, last time.Time) Token {
	m, earlier := k.mark(), before.mark()
	m.Key, m.Ends = c.word(m.Key, earlier.Key), fsm.LogTime(c.number(int64(m.Ends), int64(earlier.Ends)))
	k.Last = c.time(k.Last, last)
	if c.reads {
		return m.at(k.Last)
	}
	return k
}

// Pack and Unpack make Readers a txn.Packer.
func (r *Readers) Pack(to []byte) []byte {
	c := coder{data: to}
	c.readers(r)
	return c.data
}

// Unpack reads what Pack has written.
func (r *Readers) Unpack(data []byte) error {
	c := coder{reads: true, data: data}
	*r = c.readers(&Readers{})
	return c.end()
}

func (c *coder) readers(r *Readers) Readers {
	return Readers{List: series(c, r.List, c.reader), More: c.flag(r.More)}
}

func (c *coder) reader(r, before Reader) (got Reader) {
	got.Who, got.Name, got.Role = c.text(r.Who, before.Who), c.text(r.Name, before.Name), c.text(r.Role, before.Role)
	got.Last = c.time(r.Last, before.Last)
	got.First, got.Watched = c.time(r.First, got.Last), c.time(r.Watched, before.Watched)
	got.Times = uint64(c.number(int64(r.Times), 0))
	got.Policy, got.Pattern = c.text(r.Policy, before.Policy), c.text(r.Pattern, before.Pattern)
	got.Address = c.address(r.Address, before.Address)
	got.Networks = list(c, r.Networks, before.Networks, c.network)
	got.Tokens = series(c, r.Tokens, func(k, before Token) Token {
		token := c.token(k, before, got.Last)
		token.Told = c.time(k.Told, got.Watched)
		return token
	})
	return got
}

// Pack and Unpack make Identity a txn.Packer.
func (i *Identity) Pack(to []byte) []byte {
	c := coder{data: to}
	c.identity(i)
	return c.data
}

// Unpack reads what Pack has written.
func (i *Identity) Unpack(data []byte) error {
	c := coder{reads: true, data: data}
	*i = c.identity(&Identity{})
	return c.end()
}

func (c *coder) identity(i *Identity) (got Identity) {
	got.Who, got.Bearer = c.text(i.Who, ""), c.bearer(&i.Bearer, &Bearer{})
	got.Last = c.time(i.Last, time.UnixMilli(0))
	got.First = c.time(i.First, got.Last)
	got.Networks = series(c, i.Networks, func(n, before Network) Network {
		return Network{Network: c.network(n.Network, before.Network), Last: c.time(n.Last, got.Last)}
	})
	got.Rules = series(c, i.Rules, func(r, before Rule) Rule {
		return Rule{Policy: c.text(r.Policy, before.Policy), Pattern: c.text(r.Pattern, before.Pattern),
			Last: c.time(r.Last, got.Last), Elsewhere: c.time(r.Elsewhere, before.Elsewhere)}
	})
	got.Paths = series(c, i.Paths, func(p, before Path) Path {
		return Path{Path: c.text(p.Path, before.Path), Operation: c.text(p.Operation, before.Operation), Failed: c.flag(p.Failed),
			Last: c.time(p.Last, got.Last)}
	})
	got.More = c.flag(i.More)
	return got
}
