// Package auto lets a node open itself after a restart. It keeps a copy of the root key on the node's disk, sealed by a key
// that only a Keeper can open. So a stolen disk opens nothing, as long as the Keeper's own key does not lie on it.
//
//	root key ── sealed by ──▶ a random key of this copy ── wrapped by ──▶ the Keeper
//	└──────────────────────── both on the node's disk ──────────────────┘
//
// The shares of the custodians open the cluster as before, also without the Keeper. Start at Copy.
package auto

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/conclave-secrets/conclave/internal/redact"
	"github.com/conclave-secrets/conclave/seal"
)

// A Keeper wraps keys with a key of its own, which never leaves it. What it unwraps is the caller's to wipe.
type Keeper interface {
	Wrap(ctx context.Context, key redact.Bytes) ([]byte, error)
	Unwrap(ctx context.Context, wrapped []byte) (redact.Bytes, error)
}

const formatFile1 = 1

// file is the copy as it lies on the disk.
type file struct {
	Format int    `json:"format"`
	Key    []byte `json:"wrapped_key"` // by the Keeper
	Root   []byte `json:"root_key"`    // sealed by that key
}

// Copy returns a copy of the root key of an open barrier. Only holder can use it, and only with keeper.
func Copy(ctx context.Context, rand io.Reader, keeper Keeper, b *seal.Barrier, holder string) ([]byte, error) {
	key := redact.New(make([]byte, seal.CopyKeySize))
	defer key.Wipe()
	if _, err := io.ReadFull(rand, key.Expose()); err != nil {
		return nil, fmt.Errorf("drawing a key: %w", err)
	}
	f := file{Format: formatFile1}
	var err error
	if f.Key, err = keeper.Wrap(ctx, key); err != nil {
		return nil, err
	}
	if f.Root, err = b.CopyRoot(key, holder); err != nil {
		return nil, err
	}
	return json.Marshal(f)
}

// Open returns the keyring of the seal's configuration, opened by a copy. The caller owns it.
func Open(ctx context.Context, keeper Keeper, cfg seal.Config, holder string, copied []byte) (*seal.Keyring, error) {
	var f file
	if json.Unmarshal(copied, &f) != nil || f.Format < formatFile1 {
		return nil, errors.New("the copy of the root key is damaged")
	}
	if f.Format > formatFile1 {
		return nil, fmt.Errorf("the copy of the root key is of a newer release, format %d", f.Format)
	}
	key, err := keeper.Unwrap(ctx, f.Key)
	if err != nil {
		return nil, err
	}
	defer key.Wipe()
	return cfg.OpenCopy(f.Root, key, holder)
}
