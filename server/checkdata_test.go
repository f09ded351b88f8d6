package server

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/internal/testkit/testleak"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/server/disk"
	"github.com/conclave-secrets/conclave/storage/raftlog"
)

// dataFiles holds the contents of a data directory's files, by their relative names.
type dataFiles map[string][]byte

func readData(t *testing.T, dir string) dataFiles {
	t.Helper()
	files := dataFiles{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err == nil && e.IsDir() && e.Name() == disk.ReserveDir:
			return fs.SkipDir
		case err == nil && !e.IsDir():
			files[name], err = os.ReadFile(filepath.Join(dir, name))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// install writes the files to a new data directory, and returns a configuration for it.
func (files dataFiles) install(t *testing.T) Config {
	t.Helper()
	cfg := anywhere(t)
	for name, content := range files {
		path := filepath.Join(cfg.DataDir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return cfg
}

// crashedNode returns the files of a cluster's only node, with a snapshot, and with a journal as a crash leaves it.
func crashedNode(t *testing.T) dataFiles {
	t.Helper()
	f := foundClusterWith(t, Config{Raft: RaftConfig{SnapshotThreshold: 4, SnapshotInterval: 100 * time.Millisecond}})
	dir := f.first.cfg.DataDir
	testwait.For(t, "there is a snapshot", func(context.Context) error {
		_, err := f.joinToken()
		if found, _ := filepath.Glob(filepath.Join(dir, snapshotDir, "*.snap")); len(found) == 0 {
			return errNotYet
		}
		return err
	})
	if err := f.first.Close(); err != nil {
		t.Fatal(err)
	}
	log, err := raftlog.Open(filepath.Join(dir, raftDir), raftlog.Options{Journal: func() bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	var e raft.Log
	last, err := log.LastIndex()
	if err := errors.Join(err, log.GetLog(last, &e), log.StoreLog(&raft.Log{Index: last + 1, Term: e.Term, Type: raft.LogNoop})); err != nil {
		t.Fatal(err)
	}
	return readData(t, dir)
}

// startAndScrub returns the error with which a node fails to start, or which its first scrub finds.
func startAndScrub(t *testing.T, cfg Config) (started bool, err error) {
	// A file in place of the directory keeps each of these many nodes from reserving disk space.
	if err := os.WriteFile(filepath.Join(cfg.DataDir, disk.ReserveDir), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	n, err := Start(t.Context(), cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return false, err
	}
	noPause := func() error { return nil }
	return true, errors.Join(n.member.log.Verify(noPause), n.member.machine.Verify(noPause), n.Close())
}

// For each file and each kind of damage, the check is critical exactly if a real node fails, and it changes nothing.
func TestCheckDataAgreesWithTheNode(t *testing.T) {
	t.Parallel()
	intact := crashedNode(t)
	if r := CheckData(t.Context(), intact.install(t)); len(r.Critical)+len(r.Warnings)+len(r.Skipped) > 0 {
		t.Fatalf("an intact node: %v", r)
	}
	for kind, damage := range map[string]func([]byte) []byte{
		"zeros":     func(b []byte) []byte { clear(b); return b },
		"truncated": func(b []byte) []byte { return bytes.TrimSuffix(b[:len(b)/2], []byte("\n")) },
		"flipped":   func(b []byte) []byte { b[len(b)/2] ^= 0x80; return b },
		"empty":     func([]byte) []byte { return []byte{} },
		"missing":   func([]byte) []byte { return nil },
	} {
		for name, content := range intact {
			if len(content) == 0 && kind != "missing" {
				continue
			}
			t.Run(kind+" "+name, func(t *testing.T) {
				files := maps.Clone(intact)
				if files[name] = damage(bytes.Clone(content)); files[name] == nil {
					delete(files, name)
				}
				cfg := files.install(t)
				if strings.HasPrefix(name, stateDir+"/map-") {
					testleak.Exempt() // a failed state store cannot close Pebble
				} else {
					testleak.Track(t, cfg.DataDir)
				}
				r := CheckData(t.Context(), cfg)
				if !maps.EqualFunc(files, readData(t, cfg.DataDir), bytes.Equal) {
					t.Error("the check changed the directory")
				}
				started, failure := startAndScrub(t, cfg)
				// A scrub skips some blocks of a table, which the node reads at a later lookup or compaction.
				if want := failure != nil || strings.HasSuffix(name, ".sst"); want != (len(r.Critical) > 0) {
					t.Fatalf("the check found %v, and the node %v", r.Critical, failure)
				}
				store, _, _ := strings.Cut(name, "/")
				for _, err := range r.Critical {
					wantRunbook(t, err, store)
				}
				if !started {
					wantRunbook(t, failure, "")
				}
				said := r.Warnings
				if store == auditDir && (kind == "missing" || kind == "truncated") { // only an anchor can prove a loss
					said = r.Skipped
				}
				if (store == auditDir || store == snapshotDir && kind != "missing") && !strings.Contains(fmt.Sprint(said), name) {
					t.Errorf("got %v, want the file named", r)
				}
			})
		}
	}
}

func wantRunbook(t *testing.T, err error, name string) {
	t.Helper()
	var wrong *DataDirError
	if !errors.As(err, &wrong) || !strings.Contains(wrong.Problem, name) || !strings.HasSuffix(wrong.Hint, seeRunbook) {
		t.Errorf("got %v, want an error that names %q and the runbook", err, name)
	}
}

// Damage that leaves the syntax of a file intact is found, as is that of the files without which a node still starts.
func TestCheckDataFindsSubtleDamage(t *testing.T) {
	t.Parallel()
	intact := crashedNode(t)
	other, err := generateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	for name, damage := range map[string]func(*identity){
		"key":        func(i *identity) { i.KeyPEM = other.KeyPEM },
		"cluster":    func(i *identity) { i.Cluster = "" },
		"gossip key": func(i *identity) { i.GossipKey = nil },
		"CA":         func(i *identity) { i.AuthorityPEM = nil },
		"signature": func(i *identity) {
			block, _ := pem.Decode(i.CertificatePEM)
			block.Bytes[len(block.Bytes)-1] ^= 1
			i.CertificatePEM = pem.EncodeToMemory(block)
		},
	} {
		files := maps.Clone(intact)
		delete(files, certs.RenewedFile)
		cfg := files.install(t)
		id, err := loadIdentity(cfg.DataDir)
		if err != nil {
			t.Fatal(err)
		}
		damage(id)
		if err := id.save(cfg.DataDir); err != nil {
			t.Fatal(err)
		}
		wantRunbook(t, errors.Join(CheckData(t.Context(), cfg).Critical...), identityFile)
		if name != "signature" { // with that, the node starts, and its peers reject it
			_, err := startAndScrub(t, cfg)
			wantRunbook(t, err, identityFile)
		}
	}
	cfg := intact.install(t)
	corruptTail(t, cfg.DataDir)
	wantRunbook(t, errors.Join(CheckData(t.Context(), cfg).Critical...), logFile)
	wantRunbook(t, errors.Join(CheckData(t.Context(), dataFiles{identityFile: intact[identityFile]}.install(t)).Critical...), "no log, state or snapshot")
	for _, name := range []string{certs.RenewedFile, copyFile, ticketFile} {
		files := maps.Clone(intact)
		files[name] = make([]byte, 100)
		r := CheckData(t.Context(), files.install(t))
		wantRunbook(t, errors.Join(r.Warnings...), name)
		if len(r.Critical) > 0 {
			t.Errorf("%s: %v", name, r.Critical)
		}
	}
}

// The check says what it skips for a running node and for one that never started, and creates nothing.
func TestCheckDataSaysWhatItSkips(t *testing.T) {
	t.Parallel()
	unused := anywhere(t)
	for want, cfg := range map[string]Config{"running node": foundCluster(t).first.cfg, "no cluster yet": unused} {
		r := CheckData(t.Context(), cfg)
		if len(slices.Concat(r.Critical, r.Warnings)) > 0 || !strings.Contains(fmt.Sprint(r.Skipped), want) {
			t.Errorf("got %v, want only %q", r, want)
		}
	}
	if _, err := os.Stat(unused.DataDir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the check created the data directory: %v", err)
	}
}

func TestCheckDataReportsANodeThatIsNoMember(t *testing.T) {
	t.Parallel()
	c := &dataCheck{dir: crashedNode(t).install(t).DataDir}
	c.stores(t.Context(), &identity{NodeID: "removed"})
	refusedWith(t, errors.Join(c.Warnings...), "was removed from the cluster")
}
