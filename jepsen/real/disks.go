package real

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/jepsen/faultfs"
)

// A disk holds one node's data directory. This process serves the mount, so it reads the node's files from the backing store;
// through the mount it would block on its own faults.
type disk struct {
	node        int
	backing, at string

	mu   sync.Mutex
	fs   *faultfs.FS // guarded by mu; nil if closed or without FUSE
	olds int         // guarded by mu; the number of replaced disks
}

// dataName is the node's data directory on its disk. The node creates it, so that a power cut can lose it.
const dataName = "data"

// errPlainDisks is the reason for skipping disk faults with --plain-disks.
var errPlainDisks = errors.New("the nodes are to lie on the machine's own disks")

// A rack has the disks of all nodes, and remembers those that were replaced.
type rack struct {
	disks       []*disk      // by node
	unbreakable error        // why disk faults are unavailable, or nil
	badUntil    atomic.Int64 // the end of the last disk fault, on the ops' clock

	mu      sync.Mutex
	retired []string // guarded by mu; data directories of nodes that were replaced
}

// mount creates the nodes' disks. Without FUSE they are plain directories, and disk faults are skipped.
func (k *rack) mount(o Options) error {
	k.unbreakable = faultfs.Usable()
	if o.PlainDisks {
		k.unbreakable = errPlainDisks
	}
	for i := range o.Nodes {
		at := filepath.Join(o.Dir, fmt.Sprintf("node%d", i+1))
		d := &disk{node: i, backing: at, at: at}
		if k.unbreakable == nil {
			d.backing = filepath.Join(o.Dir, "disks", fmt.Sprintf("node%d", i+1))
		}
		k.disks = append(k.disks, d)
		if err := errors.Join(os.MkdirAll(d.at, 0o700), d.mount(k.unbreakable == nil)); err != nil {
			return fmt.Errorf("making the disk of node %d: %w", i, err)
		}
	}
	return nil
}

// mount mounts an existing or new backing store.
func (d *disk) mount(fuse bool) (err error) {
	if err := os.MkdirAll(d.backing, 0o700); err != nil || !fuse {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fs, err = faultfs.Mount(d.backing, d.at, faultfs.Options{})
	return err
}

// system is the file system, nil where there is none.
func (d *disk) system() *faultfs.FS {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.fs
}

// close unmounts. Whatever hangs fails.
func (d *disk) close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fs == nil {
		return nil
	}
	err := d.fs.Close()
	d.fs = nil
	return err
}

// heal removes all faults of the disk.
func (d *disk) heal() {
	if fs := d.system(); fs != nil {
		fs.Clear()
	}
}

// swap replaces a stopped node's disk with a copy of the data directory image, or with an empty disk. It returns where the old
// data directory is kept, because its audit log is still checked.
func (d *disk) swap(image string) (old string, err error) {
	fuse := d.system() != nil
	if err := d.close(); err != nil {
		return "", err
	}
	d.mu.Lock()
	d.olds++
	shelf := filepath.Join(filepath.Dir(d.at), "replaced", fmt.Sprintf("%s-%d", filepath.Base(d.at), d.olds))
	d.mu.Unlock()
	if err := os.MkdirAll(filepath.Dir(shelf), 0o700); err != nil {
		return "", err
	}
	if err := os.Rename(d.backing, shelf); err != nil {
		return "", err
	}
	if image != "" {
		if err := errors.Join(os.Mkdir(d.backing, 0o700), copyTree(image, filepath.Join(d.backing, dataName))); err != nil {
			return "", err
		}
	}
	return filepath.Join(shelf, dataName), d.mount(fuse)
}

// copyTree copies a directory with its modes, which a node checks.
func copyTree(from, to string) error {
	out, err := exec.Command("cp", "-a", from, to).CombinedOutput()
	if err != nil {
		return fmt.Errorf("copying %s: %w: %s", from, err, out)
	}
	return nil
}

// dataDir returns a node's data directory as the node sees it, and files the path from which the harness reads it.
func (k *rack) dataDir(node int) string { return filepath.Join(k.disks[node].at, dataName) }
func (k *rack) files(node int) string   { return filepath.Join(k.disks[node].backing, dataName) }

// isMount reports whether a path is a disk's mount point.
func (k *rack) isMount(path string) bool {
	return slices.ContainsFunc(k.disks, func(d *disk) bool { return path == d.at && path != d.backing })
}

// retire keeps an old data directory for the checks at the end.
func (k *rack) retire(dir string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.retired = append(k.retired, dir)
}

// allFiles are the data directories of all nodes, those of replaced ones included.
func (k *rack) allFiles() (dirs []string) {
	for i := range k.disks {
		dirs = append(dirs, k.files(i))
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return append(dirs, k.retired...)
}

// idOf returns the member ID in a node's data directory.
func (k *rack) idOf(node int) (string, error) {
	raw, err := os.ReadFile(filepath.Join(k.files(node), "identity.json"))
	if err != nil {
		return "", err
	}
	var said struct {
		ID string `json:"node_id"`
	}
	if err := json.Unmarshal(raw, &said); err != nil {
		return "", fmt.Errorf("reading who node %d is: %w", node, err)
	}
	return said.ID, nil
}

// noteBad records that a disk fault is active, until all are healed.
func (k *rack) noteBad() { k.badUntil.Store(math.MaxInt64) }

// badSince reports whether a disk fault was active at any time since t. During one, a node may fail to write its audit log.
func (k *rack) badSince(t time.Duration) bool { return int64(t) < k.badUntil.Load() }

// noteHealed notes that the processes which had bad disks are gone.
func (k *rack) noteHealed(now time.Duration) { k.badUntil.CompareAndSwap(math.MaxInt64, int64(now)) }

func (k *rack) heal() {
	for _, d := range k.disks {
		d.heal()
	}
}

func (k *rack) close() error {
	var errs []error
	for _, d := range k.disks {
		errs = append(errs, d.close())
	}
	return errors.Join(errs...)
}
