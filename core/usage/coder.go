package usage

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"time"
)

// Values are delta-encoded. A number is the signed varint of its difference from the previous one. A string is 0 if it is
// unchanged. Otherwise it is 1 + the length of the prefix that it shares with the previous one, the length of the rest, and the
// rest. A time is a number of milliseconds.

// A coder either encodes or decodes, so that one list of the fields serves both. Each method takes a value and its predecessor.
// When encoding, it writes the value and returns it; when decoding, it ignores the value and returns what it read.
type coder struct {
	reads   bool
	data    []byte // what was written, or what is left to read
	damaged bool
}

var errDamaged = errors.New("reading usage data: the record is damaged")

// end fails unless decoding has consumed all data without error.
func (c *coder) end() error {
	if c.damaged || len(c.data) > 0 {
		return errDamaged
	}
	return nil
}

// list encodes each item relative to the item at the same index in before. When encoding, it returns nil.
func list[T any](c *coder, items, before []T, item func(v, before T) T) (got []T) {
	for i := range c.count(len(items), len(c.data)) { // an item takes a byte at least
		v := item(at(items, i), at(before, i))
		if c.reads {
			got = append(got, v)
		}
	}
	return got
}

// series encodes each item relative to the previous one.
func series[T any](c *coder, items []T, item func(v, before T) T) []T {
	var before T
	return list(c, items, nil, func(v, _ T) T {
		got := item(v, before)
		if c.reads {
			v = got
		}
		before = v
		return v
	})
}

// at returns items[i], or the zero value beyond the end.
func at[T any](items []T, i int) (v T) {
	if i < len(items) {
		v = items[i]
	}
	return v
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

// count codes a number that must be from 0 to most when it is decoded.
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
		if size > len(c.data) { // the bytes of the size itself are already consumed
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

func (c *coder) network(v, before netip.Prefix) netip.Prefix {
	return netip.PrefixFrom(c.address(v.Addr(), before.Addr()), int(c.number(int64(v.Bits()), int64(before.Bits()))))
}
