package devcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/command/outfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/seal/shamir"
)

// devStateFile marks a directory as that of a development cluster.
const devStateFile = "dev.json"

// devFormat is the version of that file's format.
const devFormat = 1

// A devState is what "conclave dev --dir" needs to restart a cluster. It holds the key shares and the root token, so it is for
// development only.
type devState struct {
	Format    int        `json:"format"`
	Warning   string     `json:"warning"`
	ClusterID string     `json:"cluster_id"`
	Nodes     []devPorts `json:"nodes"`
	Shares    []string   `json:"shares"`
	Threshold int        `json:"threshold"`
	RootToken string     `json:"root_token"`
}

const devWarning = "Development only: whoever reads this file can read every secret of this cluster."

// A devHome is the directory of a development cluster.
type devHome struct {
	scratch   bool // the key shares and the root token stay in memory
	dir       string
	temporary bool
	lock      *os.File // held while a temporary home is in use
	known     bool     // the state was loaded from an existing directory
	state     devState // zero until the cluster is initialised
}

// openDevHome opens or creates the directory. It rejects one with other contents.
func openDevHome(r Request) (*devHome, error) {
	if r.Dir == "" {
		return openTemporaryHome()
	}
	dir, err := filepath.Abs(r.Dir)
	if err != nil {
		return nil, devFailure("finding the directory", err, "Check --dir.")
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, devFailure("creating the directory", err, "Check --dir.")
	}
	h := &devHome{dir: dir}
	if err := h.read(); err != nil {
		return nil, err
	}
	return h, h.checkFlags(r)
}

func (h *devHome) read() error {
	text, err := bounded.Config.ReadFile(filepath.Join(h.dir, devStateFile))
	if errors.Is(err, fs.ErrNotExist) {
		return h.mustBeEmpty()
	}
	if err != nil {
		return devFailure("reading the development cluster", err, "Check --dir.")
	}
	if err := json.Unmarshal(text, &h.state); err != nil || h.state.Format < 1 || len(h.state.Nodes) == 0 {
		return exit.UsageError("Use another --dir, or restore the file: it has the key shares that unseal this data.",
			"%s is damaged", filepath.Join(h.dir, devStateFile))
	}
	if h.state.Format > devFormat {
		return exit.UsageError("Use the newer version that created it.", "%s has format %d, and this version knows only %d", h.dir, h.state.Format, devFormat)
	}
	h.known = true
	return nil
}

func (h *devHome) mustBeEmpty() error {
	entries, err := os.ReadDir(h.dir)
	if err != nil {
		return devFailure("reading the directory", err, "Check --dir.")
	}
	if len(entries) > 0 {
		return exit.UsageError("Use an empty directory. If 'conclave dev' was killed while creating this one, remove it.",
			"%s is not empty and holds no development cluster", h.dir)
	}
	return nil
}

// checkFlags rejects flags that contradict the existing cluster, whose members address each other by port.
func (h *devHome) checkFlags(r Request) error {
	if !h.known {
		return nil
	}
	if r.NodesSet && r.Nodes != len(h.state.Nodes) {
		return exit.UsageError("Omit --nodes, or use another --dir.", "the cluster in %s has %s, not %d", h.dir,
			show.Count(len(h.state.Nodes), "node"), r.Nodes)
	}
	if r.PortSet && r.Port != 0 && r.Port != h.state.Nodes[0].Base {
		return exit.UsageError("Omit --port, or use another --dir.", "the cluster in %s uses port %d, not %d", h.dir, h.state.Nodes[0].Base, r.Port)
	}
	return nil
}

// save writes the state atomically.
func (h *devHome) save(s devState) error {
	if h.scratch {
		h.state = s
		return nil
	}
	s.Format, s.Warning = devFormat, devWarning
	text, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return devFailure("writing the development cluster", err, "")
	}
	if err := outfile.Write(filepath.Join(h.dir, devStateFile), append(text, '\n')); err != nil {
		return devFailure("writing the development cluster", err, "")
	}
	h.state = s
	return nil
}

// close removes a temporary directory.
func (h *devHome) close() error {
	if !h.temporary {
		return nil
	}
	if err := errors.Join(os.RemoveAll(h.dir), h.lock.Close()); err != nil {
		return devFailure("removing the temporary directory", err, "Remove "+h.dir+" by hand.")
	}
	return nil
}

func devFailure(activity string, err error, hint string) error {
	return exit.Fail(exit.Server, fmt.Errorf("%s: %w", activity, err), hint)
}

// checkGeneration returns an error if the stored key shares are older than the given generation, after a rekey.
func (h *devHome) checkGeneration(generation uint32) error {
	share, err := shamir.ParseShare(h.state.Shares[0])
	if err != nil {
		return nil // the node will report the problem itself
	}
	defer share.Share.Wipe()
	if share.Generation >= generation {
		return nil
	}
	return exit.UsageError("Put the new key shares and their threshold into that file.", "the shares in %s are from before the last rekey",
		filepath.Join(h.dir, devStateFile))
}
