package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// Check tests what Start needs from this host: ports, files, directories and auto-unseal providers. It changes nothing. The notes
// tell the operator what was not tested and which providers work.
func Check(cfg Config) (notes []string, err error) {
	cfg.Defaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	var l listeners
	bound := cfg
	ports := errors.Join(l.listen(&bound, slog.New(slog.DiscardHandler)), l.close())
	if errors.Is(ports, syscall.EADDRNOTAVAIL) {
		return []string{fmt.Sprintf("The configuration is for another machine (here, %v), so no port, file or directory was checked.", ports)}, nil
	}
	runs, err := inUse(cfg.DataDir)
	if runs && errors.Is(ports, syscall.EADDRINUSE) {
		notes, ports = append(notes, "A node is running with this data directory, so its ports are in use and were not checked."), nil
	}
	tried, unseal := checkUnseal(context.Background(), cfg)
	return append(notes, tried...), errors.Join(ports, err, checkDirectories(cfg), checkAPICertificate(cfg), checkSinks(cfg),
		checkTracing(cfg), unseal, checkMembership(cfg))
}

// inUse reports whether a running node holds a data directory.
func inUse(dir string) (runs bool, err error) {
	lock, err := os.Open(filepath.Join(dir, lockFile))
	if err != nil {
		return false, nil // there is no lock file, or checkDirectories reports the error
	}
	defer func() { err = errors.Join(err, lock.Close()) }() // closing unlocks it
	return vfs.Locked(lock), nil
}

func checkDirectories(cfg Config) error {
	switch err := writable(cfg.DataDir); {
	case errors.Is(err, syscall.ENOTDIR):
		return &DataDirError{cfg.DataDir, fmt.Sprintf("cannot be used as a directory: %v", err), "name another path"}
	case err != nil:
		return fmt.Errorf("data directory %s cannot be written to: %w", cfg.DataDir, err)
	}
	if _, err := readableByOthers(cfg.DataDir); err != nil || cfg.Audit.Disable {
		return err
	}
	if err := writable(filepath.Dir(cfg.Audit.File)); err != nil {
		return &SettingError{Key: "audit.file", Problem: fmt.Sprintf("must be in a directory that can be written to: %v", err)}
	}
	if found, err := os.Stat(cfg.Audit.File); err == nil && !found.Mode().IsRegular() { // the node creates a missing file
		return &SettingError{Key: "audit.file", Problem: "must be a regular file, not a directory, device or pipe"}
	}
	return nil
}

func checkAPICertificate(cfg Config) error {
	_, err := openTLSFiles(cfg.API.tlsNames(), bounded.PEM.ReadFile, time.Now, slog.New(slog.DiscardHandler))
	return err
}

func checkSinks(cfg Config) error {
	var errs []error
	for _, s := range cfg.Audit.Sinks {
		if _, err := (tlsCollector{s.TLSCAFile}).authorities(); err != nil {
			errs = append(errs, &SettingError{Key: "audit.sink." + s.Name + ".tls_ca_file", Problem: err.Error()})
		}
	}
	return errors.Join(errs...)
}

// checkMembership reads the node's identity and, if it has yet to join, its join token. A member's token file may be gone.
func checkMembership(cfg Config) error {
	if _, err := os.Stat(filepath.Join(cfg.DataDir, identityFile)); err == nil {
		if id, err := loadIdentity(cfg.DataDir); err != nil || id.member() {
			return err
		}
	}
	if len(cfg.Join.Addresses) == 0 || cfg.Join.Wait {
		return nil
	}
	_, err := cfg.Join.ReadToken(bounded.Config.ReadFile)
	return err
}

// writable checks that files can be created in a directory, or that the directory itself can be created.
func writable(dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	for {
		info, err := os.Stat(dir)
		switch {
		case errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir):
			dir = filepath.Dir(dir)
			continue
		case err != nil:
			return err
		case !info.IsDir():
			return fmt.Errorf("%s: %w", dir, syscall.ENOTDIR)
		}
		if err := vfs.MayWrite(dir); err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
		return nil
	}
}
