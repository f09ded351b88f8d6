package usage

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/fsm"
)

// Every node writes, hashes and replicates each byte of the journal and of the bales. So uses are stored packed: each field
// only has how it differs from that of the use before. A repeat then takes about a tenth of what it would in JSON.
//
// A number is the signed varint of its difference. A text is 0 if it is the same. Otherwise it is 1 + the number of bytes
// that it has in common with the earlier one, the length of the rest, and the rest. coder.use has the order of the fields.

// packed is a piece or a bale, as it is stored.
type packed struct {
	Uses []byte `json:"packed"`
}

var errDamaged = errors.New("reading uses of secrets: their record is damaged")

// pack keeps times to the millisecond. It does not keep Network, which is that of Address.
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
		if u = c.use(&none, &u); c.damaged {
			return errDamaged
		}
		visit(&u)
	}
	return nil
}

// A coder writes or reads, so that one list of the fields serves both. Each method takes a value and the one before it.
// It writes the value and returns it, or ignores it and returns what it has read.
type coder struct {
	reads   bool
	data    []byte // what was written, or what is left to read
	damaged bool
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
	got.Name, got.Role, got.Entity = c.text(u.Name, before.Name), c.text(u.Role, before.Role), c.text(u.Entity, before.Entity)
	if got.Policies = before.Policies; c.flag(!slices.Equal(u.Policies, before.Policies)) {
		got.Policies = list(c, u.Policies, before.Policies, c.text)
	}
	got.Tokens = list(c, u.Tokens, before.Tokens, func(k, before Token) Token {
		m, earlier := k.mark(), before.mark()
		m.Key, m.Ends = c.word(m.Key, earlier.Key), fsm.LogTime(c.number(int64(m.Ends), int64(earlier.Ends)))
		return m.at(c.time(k.Last, got.Last))
	})
	return got
}

// list compares each item with the one in the same place before.
func list[T any](c *coder, items, before []T, item func(v, before T) T) (got []T) {
	at := func(items []T, i int) (v T) {
		if i < len(items) {
			v = items[i]
		}
		return v
	}
	for i := range c.count(len(items), len(c.data)) { // an item takes a byte at least
		if v := item(at(items, i), at(before, i)); c.reads {
			got = append(got, v)
		}
	}
	return got
}

func (c *coder) number(v, before int64) int64 {
	if !c.reads {
		c.data = binary.AppendVarint(c.data, v-before)
		return v
	}
	difference, size := binary.Varint(c.data)
	if size <= 0 {
		c.damaged = true
		return 0
	}
	c.data = c.data[size:]
	return before + difference
}

// count is a number that a reader takes only from 0 to most.
func (c *coder) count(v, most int) int {
	n := c.number(int64(v), 0)
	if c.reads && (n < 0 || n > int64(most)) {
		c.damaged = true
		return 0
	}
	return int(n)
}

func (c *coder) flag(v bool) bool {
	if v {
		return c.count(1, 1) == 1
	}
	return c.count(0, 1) == 1
}

func (c *coder) text(v, before string) string {
	if c.reads {
		common := c.count(0, 1+len(before)) - 1
		if common < 0 {
			return before
		}
		size := c.count(0, len(c.data))
		if size > len(c.data) { // its own bytes are gone by now
			c.damaged = true
			return ""
		}
		v, c.data = before[:common]+string(c.data[:size]), c.data[size:]
		return v
	}
	if v == before {
		c.count(0, 0)
		return v
	}
	common := 0
	for common < min(len(v), len(before)) && v[common] == before[common] {
		common++
	}
	c.count(1+common, 0)
	c.count(len(v)-common, 0)
	c.data = append(c.data, v[common:]...)
	return v
}

func (c *coder) time(v, before time.Time) time.Time {
	return time.UnixMilli(c.number(v.UnixMilli(), before.UnixMilli())).UTC()
}

func (c *coder) word(v, before [8]byte) (got [8]byte) {
	binary.BigEndian.PutUint64(got[:], uint64(c.number(int64(binary.BigEndian.Uint64(v[:])), int64(binary.BigEndian.Uint64(before[:])))))
	return got
}

func (c *coder) address(v, before netip.Addr) (got netip.Addr) {
	if !c.flag(v != before) {
		return before
	}
	raw, _ := v.MarshalBinary() // it never fails
	if got.UnmarshalBinary([]byte(c.text(string(raw), ""))) != nil {
		c.damaged = true
	}
	return got
}
