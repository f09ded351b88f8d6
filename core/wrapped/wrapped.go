// Package wrapped implements response wrapping: it stores a response until the holder of its token reads it, once.
package wrapped

import (
	"bytes"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Tx is the response wrapping part of a transaction.
type Tx struct{ *txn.Tx }

// WrapInfo is what the caller gets instead of the wrapped response.
type WrapInfo struct {
	Token           redact.Bytes
	Accessor        string
	TTL             time.Duration
	CreatedAt       time.Time
	CreationPath    string
	WrappedAccessor string
}

type Answer struct {
	*storev1.Wrapped
	Key   fsm.Key
	tally fsm.Key // that of its record
}

// WrappedRoom limits, in bytes, what is stored in addition to a wrapped response.
const WrappedRoom = 64 << 10

// StageWrapped stages a wrapped response under a new token.
func (t *Tx) StageWrapped(row *storev1.Wrapped, ttl time.Duration) (*WrapInfo, error) {
	if most := fsm.ValueLimit(t.View.FeatureLevel()) - WrappedRoom; len(row.Body) > most {
		return nil, &engine.TooLargeError{What: "response to wrap", Bytes: len(row.Body), Limit: most}
	}
	text, err := tokens.Draw(t.Rand)
	if err != nil {
		return nil, err
	}
	accessor, err := tokens.RandomText(t.Rand, tokens.Random)
	if err != nil {
		return nil, err
	}
	row.CreatedAt, row.Ttl, row.Accessor = txn.TimestampOf(t.Now()), durationpb.New(ttl), string(accessor)
	key, err := wrappingKey(t, text)
	if err != nil {
		return nil, err
	}
	t.Stage(fsm.Operation{Kind: fsm.OpGrantLease, Key: key, TTL: ttl, MaxTTL: ttl, State: fsm.LeaseActive})
	if err := t.PutMessage(key, row, key); err != nil {
		return nil, err
	}
	handle, err := wrappingHandle(t, row.Accessor)
	if err != nil {
		return nil, err
	}
	if err := t.Put(handle, key, key); err != nil {
		return nil, err
	}
	return &WrapInfo{Token: text, Accessor: row.Accessor, TTL: ttl, CreatedAt: t.Now(), CreationPath: row.CreationPath,
		WrappedAccessor: row.WrappedAccessor}, nil
}

func wrappingKey(t *Tx, text redact.Bytes) (fsm.Key, error) {
	return txn.HashedKey(t.Barrier, txn.SpaceWrapping, "wrapping", text.Expose())
}

// wrappingHandle returns the key of the record that maps an accessor to its wrapped response.
func wrappingHandle(t *Tx, accessor string) (fsm.Key, error) {
	return txn.HashedKey(t.Barrier, txn.SpaceWrapping, "wrapping accessor", []byte(accessor))
}

// FindWrapped returns the wrapped response of a token, or nil.
func (t *Tx) FindWrapped(text redact.Bytes) (*Answer, error) {
	if text.Len() == 0 || text.Len() > tokens.MaxBytes {
		return nil, nil
	}
	key, err := wrappingKey(t, text)
	if err != nil {
		return nil, err
	}
	return t.wrappedAt(key)
}

// WrappedByAccessor returns the wrapped response with an accessor, or nil.
func (t *Tx) WrappedByAccessor(accessor string) (*Answer, error) {
	if accessor == "" || len(accessor) > tokens.MaxBytes {
		return nil, nil
	}
	handle, err := wrappingHandle(t, accessor)
	if err != nil {
		return nil, err
	}
	r, key, err := t.Read(handle)
	if err != nil || r == nil {
		return nil, err
	}
	return t.wrappedAt(key)
}

func (t *Tx) wrappedAt(key fsm.Key) (*Answer, error) {
	w := &Answer{Wrapped: &storev1.Wrapped{}, Key: key}
	r, err := t.Message(key, w.Wrapped)
	if err != nil || r == nil {
		return nil, err
	}
	w.tally = r.Tally
	return w, nil
}

// Each visits all wrapped responses, without guards.
func Each(t *txn.Tx, visit func(*Answer) error) error {
	return txn.Each(t.View, fsm.Leases, fsm.Key{byte(txn.SpaceWrapping)}, func(key fsm.Key) error {
		w := &Answer{Wrapped: &storev1.Wrapped{}, Key: bytes.Clone(key)}
		if there, err := t.Peek(key, w.Wrapped); err != nil || !there {
			return err
		}
		return visit(w)
	})
}

// heldMark is the prefix of the body of a request that awaits approval. The body of a response is a JSON object.
const heldMark = "held"

// ErrHeld is the error for treating a held request as a wrapped response.
var ErrHeld = &engine.InvalidError{Why: "this wrapping token stands for a request that needs approvals, so it can only be unwrapped"}

// Hold stages a request instead of a response under a wrapping token. It also returns the token's lease.
func (t *Tx) Hold(request []byte, path string, ttl time.Duration) (*WrapInfo, fsm.Key, error) {
	info, err := t.StageWrapped(&storev1.Wrapped{Body: append([]byte(heldMark), request...), CreationPath: path}, ttl)
	if err != nil {
		return nil, nil, err
	}
	lease, err := wrappingKey(t, info.Token)
	return info, lease, err
}

// Held returns the request that was passed to Hold, or nil for a wrapped response.
func (w *Answer) Held() []byte {
	if request, is := bytes.CutPrefix(w.Body, []byte(heldMark)); is {
		return request
	}
	return nil
}

// Empty reports whether an empty object was wrapped, as the web UI does for each session.
func (w *Answer) Empty() bool {
	return w.CreationPath == "sys/wrapping/wrap" && bytes.HasPrefix(w.Body, []byte(`{"data":{}`))
}

// Discard stages the deletion of an unread wrapped response.
func (t *Tx) Discard(w *Answer) { t.Stage(fsm.Operation{Kind: fsm.OpRevokeLease, Key: w.Key}) }

// Rewrap stages moving a wrapped response to a new token. It keeps counting towards the storage limit of whoever wrapped it.
func (t *Tx) Rewrap(w *Answer) (*WrapInfo, error) {
	if w.Held() != nil {
		return nil, ErrHeld
	}
	t.Discard(w)
	from := len(t.Batch.Operations)
	info, err := t.StageWrapped(txn.CloneMessage(w.Wrapped), w.Ttl.AsDuration())
	for i := from; i < len(t.Batch.Operations); i++ {
		if op := &t.Batch.Operations[i]; op.Kind == fsm.OpPutRecord {
			op.Tally = w.tally
		}
	}
	return info, err
}
