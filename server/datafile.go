package server

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// A dataFile is a private file in the data directory. It implements peers.Disk and auto.Disk.
type dataFile struct{ dir, name string }

func (f dataFile) Read() ([]byte, error) {
	raw, err := bounded.Data.ReadFile(filepath.Join(f.dir, f.name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return raw, err
}

func (f dataFile) Write(data []byte) error { return writePrivate(f.dir, f.name, data) }

// Remove also removes the temporary file of a crashed write, because that could unseal the node too.
func (f dataFile) Remove() error {
	var errs []error
	for _, name := range []string{f.name, f.name + unfinished} {
		if err := os.Remove(filepath.Join(f.dir, name)); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err, vfs.SyncDir(vfs.Default, f.dir))
		}
	}
	return errors.Join(errs...)
}
