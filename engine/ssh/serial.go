package ssh

import (
	"encoding/binary"
	"fmt"
	"io"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/sshkey"
)

// A serial is a certificate's serial number. It also locates the certificate's record, so no index or counter is needed:
//
//	23 bits  the hour in which it expires, counted from 1970
//	 1 bit   set if the expiry inventory lists it
//	40 bits  random
//
// The first 24 bits are its bucket.
type serial uint64

const randomBits = 40

func firstSerial(expires time.Time) serial { return serial(sshkey.FirstSerial(expires)) }

func randomSerial(rand io.Reader, expires time.Time, inventoried bool) (serial, error) {
	var random [8]byte
	_, err := io.ReadFull(rand, random[:])
	s := firstSerial(expires) | serial(max(1, binary.BigEndian.Uint64(random[:])>>(64-randomBits))) // a KRL cannot revoke 0
	if inventoried {
		s |= 1 << randomBits
	}
	return s, err
}

func (s serial) inventoried() bool { return s&(1<<randomBits) != 0 }

// String returns the form that Vault's clients expect.
func (s serial) String() string { return strconv.FormatUint(uint64(s), 16) }

// name has 16 digits, so that the names of records sort as the numbers do.
func (s serial) name() string { return fmt.Sprintf("%016x", uint64(s)) }

// parseSerial reads hexadecimal digits, with or without colons. It also reads the decimal number that sshd logs, which is longer.
func parseSerial(text string) (serial, error) {
	digits, base := strings.ReplaceAll(strings.TrimSpace(text), ":", ""), 16
	if len(digits) > 16 {
		base = 10
	}
	n, err := strconv.ParseUint(digits, base, 64)
	if err != nil {
		return 0, engine.Invalid("that is not a serial number: 'conclave ssh cert list' shows them")
	}
	return serial(n), nil
}

// path returns where the certificate's record is. Listing reads a whole directory, so a bucket has 256 of them.
func (s serial) path() engine.Path {
	name := s.name()
	return engine.Path{"cert", name[:6], name[6:8], name}
}

// buckets iterates over the lowest serial of each bucket that has records, from that of first on.
func buckets(c *engine.Call, first serial) iter.Seq2[serial, error] {
	return func(yield func(serial, error) bool) {
		for name, err := range engine.RecordsIn(c, engine.Path{"cert"}) {
			var n uint64
			if err == nil {
				n, err = strconv.ParseUint(strings.TrimSuffix(name, "/"), 16, 64)
			}
			if (err != nil || serial(n) >= first>>randomBits) && !yield(serial(n)<<randomBits, err) {
				return
			}
		}
	}
}

// eachIn visits the certificates of a bucket whose serials are first or higher, in order, until visit returns an error.
func eachIn(c *engine.Call, bucket, first serial, visit func(serial, *certificate) error) error {
	dir := bucket.path()[:2:2]
	shards, err := engine.RecordNames(c, dir)
	if err != nil {
		return err
	}
	for _, shard := range shards {
		if shard = strings.TrimSuffix(shard, "/"); dir[1]+shard < first.name()[:8] {
			continue
		}
		serials, err := serialsIn(c, append(dir, shard))
		if err != nil {
			return err
		}
		for _, s := range serials {
			if s < first {
				continue
			}
			cert, err := loadCertificate(c, s)
			if err == nil && cert != nil {
				err = visit(s, cert)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// eachCertificate is eachIn for all buckets.
func eachCertificate(c *engine.Call, first serial, visit func(serial, *certificate) error) error {
	for bucket, err := range buckets(c, first) {
		if err == nil {
			err = eachIn(c, bucket, first, visit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// serialsIn lists a directory whose records are named by serial, in order.
func serialsIn(c *engine.Call, dir engine.Path) (all []serial, _ error) {
	for name, err := range engine.RecordsIn(c, dir) {
		if err != nil {
			return nil, err
		}
		n, err := strconv.ParseUint(name, 16, 64)
		if err != nil {
			return nil, fmt.Errorf("listing certificates: %w", err)
		}
		all = append(all, serial(n))
	}
	return all, nil
}
