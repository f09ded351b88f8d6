// Package keyholders stores who has each key share, and when a node last verified it. Each generation of shares has one record.
package keyholders

import (
	"fmt"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
)

// LegacyRekeyKey is the record with the age of the data key. Only a rekey that adds no data key writes it.
var LegacyRekeyKey = fsm.Key{byte(txn.SpaceCeremony), 0x81}

func key(generation uint32) fsm.Key {
	return fmt.Append(fsm.Key{byte(txn.SpaceAuthority), txn.RecordKeyHolders}, generation)
}

// Named returns the holders of new shares. names may be empty.
func Named(names []string, shares int) (h sharelog.Holders) {
	for i := range shares {
		h.All = append(h.All, sharelog.Holder{Share: i + 1})
	}
	for i, name := range names {
		h.All[i].Name = name
	}
	return h
}

// Get reads and guards the holders of a generation. If it has no record, it returns some number of unnamed ones.
func Get(t *txn.Tx, generation uint32, shares int) (h sharelog.Holders, _ error) {
	r, value, err := t.Read(key(generation))
	if err != nil || r == nil {
		return Named(nil, shares), err
	}
	err = engine.DecodeJSON(value, &h)
	return h, err
}

// Put stages the holders.
func Put(t *txn.Tx, generation uint32, h sharelog.Holders) error {
	value, err := t.Encode(&h)
	if err != nil {
		return err
	}
	return t.Put(key(generation), value, nil)
}
