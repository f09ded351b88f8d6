package server

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// ownerFile, in the state and log directories, names the node and cluster that they belong to. Without it, directories combined
// from two backups would pass for one node, which might then lead with a state that was never committed.
//
// It is human-readable text:
//
//	CLUSTER " " NODE "\n"
//	"crc32c " the Castagnoli CRC of the first line, including its newline, in 8 digits "\n"
//
// The checksum distinguishes corruption from a directory that really is another node's. It is no defence against an attacker, who
// could write any file here. The first format had no second line; it is still read, and upgraded.
const ownerFile = "owner"

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	// firstOwner matches exactly the format without a checksum, so that a corrupt file that lost its checksum does not pass for it.
	firstOwner = regexp.MustCompile(`^[0-9a-f]{32} n[0-9a-f]{12}\n$`)
)

// errOwnerCorrupt means that the file is in neither format.
var errOwnerCorrupt = errors.New("the owner file is damaged")

func ownerText(owner string) []byte {
	line := owner + "\n"
	return fmt.Appendf(nil, "%scrc32c %08x\n", line, crc32.Checksum([]byte(line), castagnoli))
}

// parseOwner returns the owner in the file; summed is false for the first format.
func parseOwner(raw []byte) (owner string, summed bool, err error) {
	if firstOwner.Match(raw) {
		return strings.TrimSuffix(string(raw), "\n"), false, nil
	}
	owner, _, found := strings.Cut(string(raw), "\n")
	if !found || string(ownerText(owner)) != string(raw) {
		return "", false, errOwnerCorrupt
	}
	return owner, true, nil
}

// claim rejects directories of another node, and marks new ones as this node's.
func (d *dataDir) claim(id *identity) error {
	for _, name := range []string{stateDir, raftDir} {
		dir := filepath.Join(d.path, name)
		if err := vfs.MkdirAllSync(vfs.Default, dir); err != nil {
			return fmt.Errorf("creating %s: %w", dir, err)
		}
		if err := claimDir(d.path, name, id.owner()); err != nil {
			return err
		}
	}
	return nil
}

// claimDir claims the named directory for owner.
func claimDir(dataDir, name, owner string) error {
	if summed, err := checkOwner(dataDir, name, owner); err != nil || summed {
		return err
	}
	return writeOwner(filepath.Join(dataDir, name, ownerFile), owner)
}

// checkOwner rejects a directory that is not owner's. summed is false if its file is missing or of the first format.
func checkOwner(dataDir, name, owner string) (summed bool, err error) {
	path := filepath.Join(dataDir, name, ownerFile)
	raw, err := bounded.Config.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("reading %s: %w", path, err)
	}
	found, summed, err := parseOwner(raw)
	if err != nil {
		return false, &DataDirError{dataDir, fmt.Sprintf("has a damaged file %s/%s", name, ownerFile),
			"check this disk; if nothing in the directory was moved or restored by hand, delete that one file, and it is rewritten at the next start; " +
				seeRunbook}
	}
	if found != owner {
		return false, &DataDirError{dataDir, fmt.Sprintf("mixes files of two nodes: %s belongs to a different cluster or node than %s", name, identityFile),
			"restore all of it from one backup; without one, " + rejoin + "; " + seeRunbook}
	}
	return summed, nil
}

// owner is how the owner files name this node.
func (i *identity) owner() string { return i.Cluster + " " + i.NodeID }

// writeOwner writes the file durably.
func writeOwner(path, owner string) error {
	if err := vfs.AtomicWrite(vfs.Default, path, ownerText(owner)); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}
