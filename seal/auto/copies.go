package auto

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/seal"
)

// A Disk stores the file of root key copies. Write and Remove are durable when they return.
type Disk interface {
	// Read returns nil if there is no file.
	Read() ([]byte, error)
	// Write replaces the file atomically.
	Write([]byte) error
	// Remove deletes everything that was ever written. It succeeds if there is no file.
	Remove() error
}

// The file of copies is JSON, with bytes in base64:
//
//	{"format": 1, "wrapped_key": …, "root_key": …}                              the copy for a key file
//	{"format": 2, "copies": {"transit": {"wrapped_key": …, "root_key": …}, …}}  a copy for each provider
//
// A node that has only a key file still writes format 1, so that it can be downgraded to a release that supports no other. During
// a rekey a copy also has "next": [{"wrapped_key": …, "root_key": …}], which earlier releases ignore.
const (
	formatFile1 = 1
	formatFile2 = 2
	// KeyFileName is the name of the provider whose copy format 1 holds.
	KeyFileName = "key_file"
)

type file struct {
	Format int `json:"format"`
	rootCopy
	Copies copies `json:"copies,omitempty"`
}

// copies is keyed by provider name. The copies share no key, so each is renewed and removed independently.
type copies map[string]rootCopy

// A rootCopy is a copy of the root key that only one node can use, and only with one provider.
type rootCopy struct {
	Key  []byte `json:"wrapped_key,omitempty"` // wrapped by the provider
	Root []byte `json:"root_key,omitempty"`    // encrypted with that key
	// Next are copies of the root keys of rekeys that were about to be committed, oldest first. See Opener.Stage.
	Next []rootCopy `json:"next,omitempty"`
}

func newCopy(ctx context.Context, p *Provider, b *seal.Barrier, holder string) (c rootCopy, err error) {
	key := newKey()
	defer key.Wipe()
	if c.Root, err = b.CopyRoot(key, holder); err != nil {
		return rootCopy{}, err
	}
	c.Key, err = p.Wrap(ctx, key)
	return c, err
}

// open decrypts the keyring in the seal configuration. The caller owns it.
func (c rootCopy) open(ctx context.Context, p *Provider, cfg seal.Config, holder string) (*seal.Keyring, error) {
	return firstOf(c.of(cfg.Generation), func(c rootCopy) (*seal.Keyring, error) {
		key, err := p.Unwrap(ctx, c.Key)
		if err != nil {
			return nil, err
		}
		defer key.Wipe()
		return cfg.OpenCopy(c.Root, key, holder)
	})
}

func (c rootCopy) of(generation uint32) []rootCopy {
	return c.versions(func(g uint32) bool { return g == generation })
}

// of returns the copies for one generation of key shares. The others need no provider call.
func (all copies) of(generation uint32) copies {
	current := copies{}
	for name, c := range all {
		if len(c.of(generation)) > 0 {
			current[name] = c
		}
	}
	return current
}

// Stranded returns why none of the providers can unwrap any copy on disk. It returns nil if one can, or if there is no copy.
func Stranded(ctx context.Context, disk Disk, providers []*Provider) error {
	all, err := readCopies(disk)
	switch {
	case err != nil && len(providers) > 0:
		return err
	case len(all) == 0:
		return nil
	}
	for _, p := range providers {
		key, err := firstOf(candidates(all, p), func(c rootCopy) (redact.Bytes, error) { return p.Unwrap(ctx, c.Key) })
		key.Wipe()
		if err == nil {
			return nil
		}
	}
	return fmt.Errorf("no configured provider can decrypt its copies of the root key, which were wrapped by %v", slices.Sorted(maps.Keys(all)))
}

// readCopies returns an empty, non-nil map if the file is missing or invalid.
func readCopies(disk Disk) (copies, error) {
	raw, err := disk.Read()
	if err != nil || raw == nil {
		return copies{}, err
	}
	var f file
	switch err := json.Unmarshal(raw, &f); {
	case f.Format > formatFile2:
		return copies{}, fmt.Errorf("its copies of the root key are of a newer release, format %d", f.Format)
	case err == nil && f.Format == formatFile1:
		return copies{KeyFileName: f.rootCopy}, nil
	case err == nil && f.Format == formatFile2 && f.Copies != nil:
		return f.Copies, nil
	}
	return copies{}, errors.New("its copies of the root key are damaged")
}

func (all copies) write(disk Disk) error {
	if len(all) == 0 {
		return disk.Remove()
	}
	f := file{Format: formatFile2, Copies: all}
	if only, ok := all[KeyFileName]; ok && len(all) == 1 {
		f = file{Format: formatFile1, rootCopy: only}
	}
	raw, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return disk.Write(raw)
}
