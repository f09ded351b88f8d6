// Package backup reads and writes snapshot files. The format is a gzipped tar archive, as Vault clients expect.
//
//	meta.json           what it is (Manifest)
//	state.bin           a snapshot of the state machine (package fsm): names and values are sealed in it
//	SHA256SUMS          of the two, as sha256sum writes them
//	SHA256SUMS.sealed   the same, sealed with the cluster's newest data key
//
// So anyone can check that a file is intact, and a cluster can check that a file is its own. Only meta.json is readable, and it
// names no secret, node or address.
//
// Start at Write and Read. Other packages interpret a snapshot's contents, and decide where it may be restored.
package backup

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"compress/flate"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"
)

// Manifest describes a snapshot. The first group of fields has the same names as in the snapshots of other products that use
// hashicorp/raft.
type Manifest struct {
	Version int
	ID      string
	Index   uint64
	Term    uint64
	Size    int64 // of state.bin, in bytes

	Conclave *Origin `json:"conclave"`
}

// Origin is where and when a snapshot was taken.
type Origin struct {
	Format       int       `json:"format"`
	Release      string    `json:"release"`
	FeatureLevel uint64    `json:"feature_level"` // the level that a node must support
	ClusterID    string    `json:"cluster_id"`
	TakenAt      time.Time `json:"taken_at"`
	Shares       int       `json:"shares"`    // of the root key
	Threshold    int       `json:"threshold"` // shares needed to decrypt it
	Generation   uint32    `json:"share_generation"`

	// ActualLevel is set in the legacy form of a snapshot (fsm/legacy.go), whose FeatureLevel is one that earlier CLIs accept.
	// Read returns it as FeatureLevel.
	ActualLevel uint64 `json:"actual_feature_level,omitempty"`
}

// Format is the newest file format. Every released format stays readable.
const Format = 1

const (
	manifestFile = "meta.json"
	stateFile    = "state.bin"
	sumsFile     = "SHA256SUMS"
	sealedFile   = "SHA256SUMS.sealed"

	// maxSmall bounds every part but the state, in bytes.
	maxSmall = 64 << 10
)

// A BadFileError explains why a file is not a usable snapshot.
type BadFileError struct {
	Problem string
	Hint    string
}

func (e *BadFileError) Error() string { return "the snapshot " + e.Problem }

const hintDamaged = "take another copy of the file, or another snapshot"

func damaged(format string, args ...any) error {
	return &BadFileError{"is damaged: " + fmt.Sprintf(format, args...), hintDamaged}
}

// Write writes a snapshot. It calls state.WriteTo twice, because tar needs the size in advance; both calls must write the same
// bytes. seal encrypts the checksums.
func Write(w io.Writer, m Manifest, state io.WriterTo, seal func(sums []byte) ([]byte, error)) error {
	size, err := state.WriteTo(io.Discard)
	if err != nil {
		return fmt.Errorf("measuring the snapshot: %w", err)
	}
	m.Version, m.Size, m.Conclave.Format = 1, size, Format
	manifest, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return fmt.Errorf("describing the snapshot: %w", err)
	}
	// Encrypted values do not compress, so compression is off.
	packed, _ := gzip.NewWriterLevel(w, gzip.NoCompression) // fails only for an invalid level
	out := archiveWriter{tar.NewWriter(packed), m.Conclave.TakenAt}
	hash := sha256.New()
	err = out.file(manifestFile, int64(len(manifest)), func(w io.Writer) error { _, err := w.Write(manifest); return err })
	if err == nil {
		err = out.file(stateFile, size, func(w io.Writer) error { _, err := state.WriteTo(io.MultiWriter(w, hash)); return err })
	}
	if err != nil {
		return err
	}
	sums := sumsOf(sha256.Sum256(manifest), [sha256.Size]byte(hash.Sum(nil)))
	sealed, err := seal(sums)
	if err != nil {
		return fmt.Errorf("sealing the snapshot's sums: %w", err)
	}
	for _, f := range []struct {
		name string
		data []byte
	}{{sumsFile, sums}, {sealedFile, sealed}} {
		if err := out.file(f.name, int64(len(f.data)), func(w io.Writer) error { _, err := w.Write(f.data); return err }); err != nil {
			return err
		}
	}
	if err := errors.Join(out.Close(), packed.Close()); err != nil {
		return fmt.Errorf("writing the snapshot: %w", err)
	}
	return nil
}

func sumsOf(manifest, state [sha256.Size]byte) []byte {
	return fmt.Appendf(nil, "%s  %s\n%s  %s\n", hex.EncodeToString(manifest[:]), manifestFile, hex.EncodeToString(state[:]), stateFile)
}

type archiveWriter struct {
	*tar.Writer
	at time.Time
}

func (a archiveWriter) file(name string, size int64, fill func(io.Writer) error) error {
	err := a.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o600, ModTime: a.at})
	if err == nil {
		err = fill(a)
	}
	if err == nil {
		err = a.Flush()
	}
	if err != nil {
		return fmt.Errorf("writing %s: %w", name, err)
	}
	return nil
}

// A Seal proves to a cluster that a snapshot is its own: Sealed decrypts to Sums with that cluster's key.
type Seal struct {
	Sums   []byte
	Sealed []byte
}

// Read reads a whole snapshot, and passes the state to the given function. That data can be trusted only after Read has returned
// nil. An uncompressed tar archive is accepted too.
func Read(r io.Reader, state func(Manifest, io.Reader) error) (m Manifest, proof Seal, err error) {
	source := &truncationReader{r: r}
	m, proof, err = readArchive(source, state)
	if source.err != nil && !errors.Is(source.err, io.ErrUnexpectedEOF) { // a read error; the file may be intact
		err = fmt.Errorf("reading the snapshot: %w", source.err)
	}
	return m, proof, err
}

func readArchive(r io.Reader, state func(Manifest, io.Reader) error) (m Manifest, proof Seal, err error) {
	in, err := openArchive(r)
	if err != nil {
		return m, proof, err
	}
	raw, err := in.small(manifestFile)
	if err != nil {
		return m, proof, err
	}
	if err := json.Unmarshal(raw, &m); err != nil {
		return m, proof, damaged("its %s does not parse", manifestFile)
	}
	if err := m.check(); err != nil {
		return m, proof, err
	}
	m.Conclave.FeatureLevel = max(m.Conclave.FeatureLevel, m.Conclave.ActualLevel)
	body, err := in.next(stateFile)
	if err != nil {
		return m, proof, err
	}
	hash := sha256.New()
	counted := &truncationReader{r: io.TeeReader(body, hash)}
	// The function's error on a damaged or truncated stream is misleading, so it is returned only if the checksums match.
	stateErr := state(m, counted)
	if _, err := io.Copy(io.Discard, counted); err != nil || counted.err != nil {
		return m, proof, in.explain(stateFile, cmp.Or(counted.err, err))
	}
	if proof.Sums, err = in.small(sumsFile); err != nil {
		return m, proof, err
	}
	if !bytes.Equal(proof.Sums, sumsOf(sha256.Sum256(raw), [sha256.Size]byte(hash.Sum(nil)))) {
		return m, proof, damaged("its contents do not match its checksums")
	}
	if stateErr != nil {
		return m, proof, stateErr
	}
	if proof.Sealed, err = in.small(sealedFile); err != nil {
		return m, proof, err
	}
	return m, proof, in.end()
}

// check rejects what this version cannot read.
func (m *Manifest) check() error {
	switch {
	case m.Conclave == nil:
		return &BadFileError{"was taken by another product, whose encryption Conclave cannot read",
			"copy the secrets from a running server with 'conclave setup migrate'"}
	case m.Conclave.Format > Format:
		return &BadFileError{fmt.Sprintf("has format %d, and this version knows formats up to %d", m.Conclave.Format, Format),
			"use release " + m.Conclave.Release + ", which wrote it, or a newer one"}
	}
	return nil
}

// truncationReader keeps the error that ended a stream early.
type truncationReader struct {
	r   io.Reader
	err error
}

func (c *truncationReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	if err != nil && err != io.EOF {
		c.err = err
	}
	return n, err
}

type archiveReader struct {
	tar    *tar.Reader
	packed io.Reader // the stream that contains the tar archive, to read it to its end
}

func openArchive(r io.Reader) (*archiveReader, error) {
	in := bufio.NewReaderSize(r, 64<<10)
	head, err := in.Peek(2)
	if err != nil {
		return nil, &BadFileError{"is empty", hintDamaged}
	}
	var packed io.Reader = in
	if head[0] == 0x1f && head[1] == 0x8b {
		if packed, err = gzip.NewReader(in); err != nil {
			return nil, damaged("it cannot be unpacked")
		}
	}
	return &archiveReader{tar.NewReader(packed), packed}, nil
}

// next goes to the next file, which must be the one of that name.
func (a *archiveReader) next(name string) (io.Reader, error) {
	h, err := a.tar.Next()
	switch {
	case err != nil && name == manifestFile:
		return nil, &BadFileError{"is not valid: the file is not an archive, or its beginning is damaged",
			"name a file written by 'conclave backup save'"}
	case err != nil:
		return nil, a.explain(name, err)
	case h.Name != name && name == manifestFile:
		return nil, &BadFileError{fmt.Sprintf("is not valid: the archive begins with %.40q, not with %s", h.Name, name),
			"name a file written by 'conclave backup save'"}
	case h.Name != name:
		return nil, damaged("it has %.40q where %s belongs", h.Name, name)
	}
	return a.tar, nil
}

func (a *archiveReader) small(name string) ([]byte, error) {
	r, err := a.next(name)
	if err != nil {
		return nil, err
	}
	raw, err := io.ReadAll(io.LimitReader(r, maxSmall+1))
	if err != nil {
		return nil, a.explain(name, err)
	}
	if len(raw) > maxSmall || len(raw) == 0 {
		return nil, damaged("its %s has an impossible size", name)
	}
	return raw, nil
}

// explain turns an archive error into a message for the user.
func (a *archiveReader) explain(name string, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return &BadFileError{"is incomplete: it ends within or before " + name, "the copy was interrupted, or the disk was full; " + hintDamaged}
	}
	var corrupt flate.CorruptInputError
	if errors.As(err, &corrupt) || errors.Is(err, gzip.ErrChecksum) || errors.Is(err, gzip.ErrHeader) || errors.Is(err, tar.ErrHeader) {
		return damaged("within %s", name)
	}
	return fmt.Errorf("reading %s of the snapshot: %w", name, err)
}

// end reads the rest of the stream, because gzip's checksum is at its end.
func (a *archiveReader) end() error {
	if _, err := a.tar.Next(); err != io.EOF {
		return damaged("it has trailing data")
	}
	if _, err := io.Copy(io.Discard, a.packed); err != nil {
		return a.explain(sealedFile, err)
	}
	return nil
}
