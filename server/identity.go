package server

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// The files of a data directory.
const (
	identityFile = "identity.json"
	authorityPEM = "ca.pem" // the CA bundle that clients of this node must trust
	lockFile     = "lock"
	stateDir     = "state"
	raftDir      = "raft"
	snapshotDir  = "snapshots"
	auditDir     = "audit"
)

// identityFormat1 is the format version of the identity file, and with it of the data directory's layout.
const identityFormat1 = 1

// identity is this node's ID, key and certificates. It is created with the data directory and never reused (L13): a node that
// lost its data returns as a new node. It is stored outside the barrier, so that a sealed node can replicate.
type identity struct {
	Format  int    `json:"format"`
	NodeID  string `json:"node_id"`
	KeyPEM  []byte `json:"private_key"` // PKCS #8
	Cluster string `json:"cluster_id,omitempty"`

	// The remaining fields are set once the node is a member.
	CertificatePEM []byte `json:"certificate,omitempty"`
	// AuthorityPEM holds the cluster's CAs, the signing one first. AuthorityRevision is the revision of their last change.
	AuthorityPEM      []byte `json:"authority,omitempty"`
	AuthorityRevision uint64 `json:"authority_revision,omitempty"`
	GossipKey         []byte `json:"gossip_key,omitempty"` // the key that this node sends with
	// GossipAccepted holds the other accepted gossip keys, and GossipRevision is the revision of the whole set.
	GossipAccepted [][]byte `json:"gossip_accepted,omitempty"`
	GossipRevision uint64   `json:"gossip_revision,omitempty"`
	// Others are the last known nodes, used to find the cluster after a restart.
	Others []otherNode `json:"others,omitempty"`
}

// otherNode is the last known address of another node.
type otherNode struct {
	ID     string `json:"id"`
	Peer   string `json:"peer"`
	Gossip string `json:"gossip"`
	Name   string `json:"name,omitempty"`
}

// member reports whether the node belongs to a cluster.
func (i *identity) member() bool { return i.Cluster != "" }

// A DataDirError says what is wrong with a data directory and what to do.
type DataDirError struct {
	Dir     string
	Problem string
	Hint    string
}

// rejoin is the advice for a node that can no longer use its data. It deletes nothing: the same fault may have hit the other
// nodes, and this data would then be needed.
const rejoin = "check with 'conclave operator members' on another node that a quorum of voters is alive without this one; " +
	"only then remove it there, move its data directory aside, and join it again with an empty one"

// regain is the advice for a node that kept its identity but lost, or cannot use, its data; see cluster/rejoin.go. It deletes
// nothing either.
const regain = "if the data is permanently lost and other members have it, move raft, state and snapshots out of the directory, as 'conclave operator set-aside' does: " +
	"with only identity.json, this node recovers its data from them; " + seeRunbook

// restoreIdentity is the advice for a node whose identity file is missing or damaged.
const restoreIdentity = "restore identity.json from a backup; without one, " + rejoin + "; " + seeRunbook

// seeRunbook ends the advice for a damaged file.
const seeRunbook = "see docs/operations/node-maintenance.md#a-file-is-damaged"

func (e *DataDirError) Error() string { return fmt.Sprintf("data directory %s %s", e.Dir, e.Problem) }

// loadIdentity reads the identity of a data directory, or creates one for a directory that has none.
func loadIdentity(dir string) (*identity, error) {
	raw, err := bounded.PEM.ReadFile(filepath.Join(dir, identityFile))
	if errors.Is(err, fs.ErrNotExist) {
		return newIdentity(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("reading identity: %w", err)
	}
	var id identity
	if err := json.Unmarshal(raw, &id); err != nil {
		return nil, &DataDirError{dir, "has a damaged identity file, " + identityFile, restoreIdentity}
	}
	if id.Format > identityFormat1 {
		return nil, &DataDirError{dir, fmt.Sprintf("has format %d, and this version supports formats up to %d", id.Format, identityFormat1),
			"start it with the newer version that wrote it"}
	}
	if id.Format != identityFormat1 || id.NodeID == "" || len(id.KeyPEM) == 0 {
		return nil, &DataDirError{dir, "has an incomplete identity file, " + identityFile, restoreIdentity}
	}
	return &id, nil
}

// check finds damage that leaves the identity file valid JSON.
func (i *identity) check(dir string) error {
	if err := i.checkKeys(); err != nil {
		return damagedIdentity(dir, err)
	}
	return nil
}

func damagedIdentity(dir string, err error) error {
	return &DataDirError{dir, fmt.Sprintf("has a damaged identity file, %s: %v", identityFile, err), restoreIdentity}
}

func (i *identity) checkKeys() error {
	key, err := i.key()
	switch {
	case err != nil:
		return err
	case !i.member() && len(i.CertificatePEM) > 0:
		return errors.New("it has a certificate, but names no cluster")
	case !i.member():
		return nil
	}
	c := new(certs.Credentials)
	if err := i.adoptInto(c); err != nil {
		return err
	}
	if !key.PublicKey.Equal(c.Current().Leaf.PublicKey) {
		return errors.New("the node's key does not match its certificate")
	}
	return i.gossipKeys().Check()
}

// checkUnused rejects a directory that has data but no identity.
func checkUnused(dir string) error {
	for _, name := range []string{stateDir, raftDir, snapshotDir} {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			// Data without an identity: a new identity would vote with a log that another one acknowledged (L10).
			return &DataDirError{dir, "holds data but no identity.json", restoreIdentity}
		}
	}
	return nil
}

func newIdentity(dir string) (*identity, error) {
	if err := checkUnused(dir); err != nil {
		return nil, err
	}
	id, err := generateIdentity()
	if err != nil {
		return nil, err
	}
	return id, id.save(dir)
}

// generateIdentity creates the identity of a new node.
func generateIdentity() (*identity, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generating the node's key: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encoding the node's key: %w", err)
	}
	var name [6]byte
	if _, err := rand.Read(name[:]); err != nil {
		return nil, fmt.Errorf("generating the node's id: %w", err)
	}
	return &identity{Format: identityFormat1, NodeID: "n" + hex.EncodeToString(name[:]),
		KeyPEM: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})}, nil
}

// save writes the identity durably, readable only by the owner because it holds a private key.
func (i *identity) save(dir string) error {
	raw, err := json.MarshalIndent(i, "", "  ")
	if err != nil {
		return fmt.Errorf("encoding identity: %w", err)
	}
	if err := writePrivate(dir, identityFile, raw); err != nil {
		return fmt.Errorf("saving identity: %w", err)
	}
	return nil
}

// unfinished is the suffix of writePrivate's temporary files.
const unfinished = ".new"

// writePrivate atomically and durably replaces a file in dir with one of mode
// 0600. It cannot use vfs.AtomicWrite, because Pebble's file systems have no modes.
func writePrivate(dir, name string, data []byte) error {
	return streamPrivate(dir, name, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// streamPrivate is writePrivate for contents that fill writes.
func streamPrivate(dir, name string, fill func(io.Writer) error) error {
	path := filepath.Join(dir, name)
	f, err := os.OpenFile(path+unfinished, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = fill(f)
	if err == nil {
		err = f.Chmod(0o600) // an existing file would otherwise keep its mode
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	if err := os.Rename(path+unfinished, path); err != nil {
		return err
	}
	return vfs.SyncDir(vfs.Default, dir)
}

func (i *identity) key() (*ecdsa.PrivateKey, error) {
	block, _ := pem.Decode(i.KeyPEM)
	if block == nil {
		return nil, errors.New("reading the node's key: it is not PEM")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, errors.New("reading the node's key: it does not parse")
	}
	key, ok := parsed.(*ecdsa.PrivateKey)
	if !ok {
		return nil, errors.New("reading the node's key: it is of an unexpected kind")
	}
	return key, nil
}
