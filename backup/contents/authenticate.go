package contents

import (
	"bytes"
	"errors"
	"io"

	"github.com/conclave-secrets/conclave/backup"
	"github.com/conclave-secrets/conclave/seal"
)

// unauthenticated takes the place of the encrypted checksums in the snapshot of a sealed node.
const unauthenticated = "written by a sealed node\n"

var errUnauthenticated = &backup.BadFileError{Problem: "is not authenticated, like the one that a fenced node saves",
	Hint: "if you took it from that node's data directory, run 'conclave backup authenticate'; otherwise it was altered"}

// sealWith returns the function that encrypts a snapshot's checksums. b may be nil.
func sealWith(b *seal.Barrier) func(sums []byte) ([]byte, error) {
	return func(sums []byte) ([]byte, error) {
		if b == nil {
			return []byte(unauthenticated), nil
		}
		return b.Seal(seal.TableRecord, backupPlace, 0, sums)
	}
}

// notOwn returns the error for checksums that OwnSums rejects.
func notOwn(s backup.Seal) error {
	if string(s.Sealed) == unauthenticated {
		return errUnauthenticated
	}
	return errAltered
}

// Authenticate copies the snapshot of a sealed node to w, with encrypted checksums. It first decrypts every value, and returns their
// number. That does not reveal rows that were removed, or replaced by older ones. f is what Read returned for the same file.
func Authenticate(rand io.Reader, f File, r io.ReadSeeker, shares []string, w io.Writer) (values uint64, err error) {
	barrier, err := unsealed(rand, f.Config, shares)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, barrier.Wipe()) }()
	if f, values, err = Rehearse(barrier, r); err != nil && !errors.Is(err, errUnauthenticated) {
		return 0, err
	}
	return values, backup.Write(w, f.Manifest, stateOf{r, f.Seal.Sums}, sealWith(barrier))
}

// stateOf is the state in a snapshot file that must have these checksums.
type stateOf struct {
	file io.ReadSeeker
	sums []byte
}

// WriteTo implements io.WriterTo.
func (s stateOf) WriteTo(w io.Writer) (written int64, err error) {
	if _, err := s.file.Seek(0, io.SeekStart); err != nil {
		return 0, err
	}
	_, proof, err := backup.Read(s.file, func(_ backup.Manifest, state io.Reader) (err error) {
		written, err = io.Copy(w, state)
		return err
	})
	if err == nil && !bytes.Equal(proof.Sums, s.sums) {
		err = errAltered
	}
	return written, err
}
