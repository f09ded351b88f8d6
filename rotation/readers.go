package rotation

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/network/delivery"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// Readers is the directory of a rotation that records which token has which credential in effect. Each record is
// removed with its token, so nobody waits for a process that is gone. nil: readers are not recorded.
type Readers engine.Path

// A Reader is a token that has read a credential.
type Reader struct {
	// Name is the token's name in the audit log. Readers.all extends it, so that no two readers have the same.
	Name string `json:"name"`
	// Number is that of the credential which it has in effect: the last one that it has confirmed or, unless Confirms is set, read.
	Number   uint64     `json:"number"`
	At       time.Time  `json:"at"`
	Confirms bool       `json:"confirms,omitempty"`
	Host     string     `json:"host,omitempty"` // as the reader states it
	Address  netip.Addr `json:"address,omitzero"`
}

func (d Readers) at(token string) engine.Path { return append(slices.Clip(engine.Path(d)), token) }

// note records that the caller reads credential current. It reports whether the caller has moved to that credential with this read.
// overlap means that the previous credential is still valid.
func (d Readers) note(c *engine.Call, current uint64, overlap bool) (moved bool, err error) {
	if !c.Caller.Owns {
		return false, nil // a batch token or none, which cannot own a record
	}
	var had Reader
	found, err := engine.GetJSON(c, d.at(c.Caller.TokenID), &had)
	if err != nil {
		return false, err
	}
	reader, request := describeCaller(c)
	reader.Number = current
	switch {
	case request != nil:
		if found {
			reader.Number = min(had.Number, current)
		} else if overlap { // it may have got the previous credential with an earlier token
			reader.Number = current - 1
		}
		if reader.Number, err = d.exchange(c, request, reader.Number, current); err != nil {
			return false, err
		}
	case had.Confirms && (had.Number == current || overlap && had.Number+1 == current):
		return false, nil // another program shares the token, as through the agent's proxy, and its read says nothing about the consumer
	}
	if found && had.Number == reader.Number && had.Confirms == reader.Confirms {
		return false, nil
	}
	record, err := engine.EncodeRecord(c, reader)
	if err != nil {
		return false, err
	}
	return reader.Number == current, c.PutOwned(d.at(c.Caller.TokenID), record)
}

// describeCaller returns the caller's record without a Number, and its request if it confirms its credentials.
func describeCaller(c *engine.Call) (Reader, *delivery.Request) {
	reader := Reader{Name: c.Caller.DisplayName, At: c.Now()}
	caller, ok := services.Of[services.Consumer](c)
	if !ok {
		return reader, nil
	}
	reader.Name = caller.CallerLogName()
	if !services.Reached(c, levels.Confirmations) {
		return reader, nil
	}
	reader.Address = c.Caller.Address
	request := caller.Delivery()
	if request != nil {
		reader.Confirms = true
		reader.Host = request.Host
	}
	return reader, request
}

// exchange returns the number of the credential that a request confirms, or else assumed, and reports the result to the caller.
func (d Readers) exchange(c *engine.Call, request *delivery.Request, assumed, current uint64) (uint64, error) {
	hash, err := c.Hash("readers " + engine.Path(d).String())
	if err != nil {
		return 0, err
	}
	const idLength = 16
	status := delivery.Status{Rotation: hash[:min(len(hash), idLength)], Number: current, Recorded: assumed}
	if request.InUse.Rotation == status.Rotation && request.InUse.Number <= current {
		status.Recorded = request.InUse.Number
	}
	request.Report(status)
	return status.Recorded, nil
}

// Tokens returns the engine.Caller.TokenID of each recorded reader.
func (d Readers) Tokens(c *engine.Call) ([]string, error) {
	names, _, err := c.Records(engine.Path(d), "", maxReaders)
	return names, err
}

// maxReaders limits how many readers are checked.
const maxReaders = 10_000

// all returns every recorded reader, sorted by name. No two have the same name.
func (d Readers) all(c *engine.Call) ([]Reader, error) {
	if d == nil {
		return nil, nil
	}
	tokens, err := d.Tokens(c)
	if err != nil {
		return nil, err
	}
	var readers []Reader
	var owners []string
	for _, token := range tokens {
		var r Reader
		found, err := engine.GetJSON(c, d.at(token), &r)
		if err != nil {
			return nil, err
		}
		if found {
			readers = append(readers, r)
			owners = append(owners, token)
		}
	}
	distinguish(readers, owners)
	slices.SortFunc(readers, func(a, b Reader) int { return cmp.Compare(a.Name, b.Name) })
	return readers, nil
}

// distinguish adds the host to each name. Readers without a host that share a name get their address, and those that still share one
// get the beginning of their token's ID. It adds no space, because tables separate names with spaces.
func distinguish(readers []Reader, tokens []string) {
	for i, r := range readers {
		if r.Host != "" {
			readers[i].Name += "@" + r.Host
		}
	}
	for _, i := range sharingNames(readers) {
		if r := &readers[i]; r.Host == "" && r.Address.IsValid() {
			r.Name += "@" + r.Address.String()
		}
	}
	const shownDigits = 8
	for _, i := range sharingNames(readers) {
		readers[i].Name += "#" + tokens[i][:min(len(tokens[i]), shownDigits)]
	}
}

// sharingNames returns the indexes of the readers whose name another one has too.
func sharingNames(readers []Reader) (indexes []int) {
	counts := map[string]int{}
	for _, r := range readers {
		counts[r.Name]++
	}
	for i, r := range readers {
		if counts[r.Name] > 1 {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// late returns the readers that have an earlier credential than number in effect.
func (d Readers) late(c *engine.Call, number uint64) ([]Reader, error) {
	readers, err := d.all(c)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(readers, func(r Reader) bool { return r.Number >= number }), nil
}
