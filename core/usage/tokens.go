package usage

import (
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
)

// Fifty instances of an application are one identity. After a rotation each of them must read the secret again, so readers are
// also tracked by token.

// A Mark distinguishes a token from others. It is not a credential.
type Mark struct {
	Key  [8]byte     // a prefix of its keyed hash
	Ends fsm.LogTime // expiry of a batch token; otherwise 0
}

// MarkOf makes the mark of the token with a key.
func MarkOf(key fsm.Key, ends fsm.LogTime) Mark {
	m := Mark{Ends: ends}
	copy(m.Key[:], key[min(1, len(key)):])
	return m
}

func (m *Mark) at(last time.Time) Token { return Token{Key: m.Key[:], Ends: m.Ends, Last: last} }

func (k Token) mark() Mark {
	m := Mark{Ends: k.Ends}
	copy(m.Key[:], k.Key)
	return m
}

// A Token is a token that has read or watched a secret.
type Token struct {
	Key  []byte      `json:"key"`
	Ends fsm.LogTime `json:"ends,omitempty"`
	Last time.Time   `json:"last,omitzero"` // its last read
	Told time.Time   `json:"told,omitzero"` // when its watch last started, or reported a change
}

// MaxTokens limits the tokens that are tracked per access, and per secret.
const MaxTokens = 2000

// Alive reports whether the token is still valid.
func (k Token) Alive(t *txn.Tx) (alive bool, err error) {
	if k.Ends != 0 {
		return k.Ends > t.View.Time(), nil
	}
	err = txn.Each(t.View, fsm.Records, append(fsm.Key{byte(txn.SpaceToken)}, k.Key...), func(key fsm.Key) error {
		r, err := t.View.Record(key)
		alive = r != nil
		return err
	})
	return alive, err
}

func (r *Reader) addTokens(u *Use) {
	indexes := make(map[string]int, len(r.Tokens))
	for i, t := range r.Tokens {
		indexes[string(t.Key)] = i
	}
	for _, t := range u.Tokens {
		i, known := indexes[string(t.Key)]
		if !known {
			i, r.Tokens = len(r.Tokens), append(r.Tokens, Token{Key: t.Key, Ends: t.Ends})
		}
		own := &r.Tokens[i]
		if u.Operation == Watch {
			own.Told = later(own.Told, t.Last)
		} else {
			own.Last = later(own.Last, t.Last)
		}
	}
}

// pruneTokens drops the tokens that are no longer valid. If there are still too many, it drops those of the least recent readers.
func (r *Readers) pruneTokens(t *txn.Tx) (err error) {
	room := MaxTokens
	for i := range r.List {
		own := &r.List[i].Tokens
		if len(*own) > 1 { // a reader with one token costs no lookup
			*own = slices.DeleteFunc(*own, func(k Token) bool {
				alive, failure := k.Alive(t)
				if failure != nil {
					err = failure
				}
				return !alive
			})
		}
		r.More = keepLatest(own, room, func(k *Token) time.Time { return later(k.Last, k.Told) }) || r.More
		room -= len(*own)
	}
	return err
}
