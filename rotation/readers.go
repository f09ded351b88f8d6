package rotation

import (
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// Readers is the directory of a rotation that records which token has read which credential. Each record is
// removed with its token, so nobody waits for a process that is gone. nil: readers are not recorded.
type Readers engine.Path

// A Reader is a token that has read a credential.
type Reader struct {
	Name   string    `json:"name"` // the token's display name
	Number uint64    `json:"number"`
	At     time.Time `json:"at"`
}

// note records that the caller has read credential number, and reports whether that is new.
func (d Readers) note(c *engine.Call, number uint64) (bool, error) {
	if !c.Caller.Owns {
		return false, nil // a batch token or none, which cannot own a record
	}
	at := append(engine.Path(d)[:len(d):len(d)], c.Caller.TokenID)
	var had Reader
	found, err := engine.GetJSON(c, at, &had)
	if err != nil || found && had.Number == number {
		return false, err
	}
	p, err := engine.EncodeRecord(c, Reader{c.Caller.DisplayName, number, c.Now()})
	if err != nil {
		return false, err
	}
	return true, c.PutOwned(at, p)
}

// Tokens returns the engine.Caller.TokenID of each recorded reader.
func (d Readers) Tokens(c *engine.Call) ([]string, error) {
	names, _, err := c.Records(engine.Path(d), "", maxReaders)
	return names, err
}

// maxReaders limits how many readers are checked.
const maxReaders = 10_000

// late returns the readers that have read an earlier credential than number, but not that one.
func (d Readers) late(c *engine.Call, number uint64) (late []Reader, err error) {
	if d == nil {
		return nil, nil
	}
	names, err := d.Tokens(c)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		var r Reader
		found, err := engine.GetJSON(c, append(engine.Path(d)[:len(d):len(d)], name), &r)
		if err != nil {
			return nil, err
		}
		if found && r.Number < number {
			late = append(late, r)
		}
	}
	return late, nil
}
