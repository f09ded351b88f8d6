package server

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/transport/peer"
)

// The cluster's CA is rotated (duties/authorities.go), and every node must follow. A node reads the CAs from its ledger, even
// while sealed. Once unsealed, it issues itself a certificate from the new CA (package certs).

// distrustAfter is how long connections that were authenticated by a removed CA stay open. By then all members have reconnected,
// and their calls on the old connections have finished.
const distrustAfter = 10 * time.Second

// trust holds this node's CAs, as stored in its identity file.
type trust struct {
	revision    fsm.Revision
	authorities []byte // PEM; the first one signs
	certificate []byte // this node's, so that the file never holds a certificate from a removed CA
}

func (i *identity) trust() *trust {
	return &trust{i.AuthorityRevision, i.AuthorityPEM, i.CertificatePEM}
}

// A trustFollower keeps a node's CAs in sync with the ledger.
type trustFollower struct {
	identity  *identityStore
	creds     *certs.Credentials
	gate      *core.Gate
	machine   *fsm.Machine
	transport *peer.Transport
	published func() error // publishes the CA bundle for clients
	certify   func()       // triggers a renewal check
	logger    *slog.Logger

	adopted  atomic.Uint64 // the revision of the CAs that this node has fully adopted
	distrust time.Time     // when to close connections authenticated by a removed CA; zero: there are none
}

func (f *trustFollower) run(ctx context.Context) {
	look := time.NewTicker(followInterval)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		err := f.poll()
		if errors.Is(err, certs.ErrStrangers) {
			// A node that creates a cluster from a snapshot briefly has the original cluster's CAs in its ledger.
			f.logger.Debug("the stored CAs are not this cluster's", "error", err)
		} else if err != nil {
			f.logger.Warn("this node could not follow the CA rotation, retrying; if this persists, run 'conclave operator diagnose'", "error", err)
		}
	}
}

// poll applies the newest CA change to this node, and records when that is complete.
func (f *trustFollower) poll() error {
	if !f.distrust.IsZero() && time.Now().After(f.distrust) {
		f.transport.CloseDistrusted()
		f.distrust = time.Time{}
	}
	now, err := readTrust(f.machine)
	if err != nil {
		return err
	}
	has := f.identity.trust.Load().revision
	if now.Revision > has {
		if err := f.adopt(now); err != nil {
			return err
		}
		has = now.Revision
	}
	if has != now.Revision || f.adopted.Load() == has { // the ledger of a node that has just joined or started may be behind
		return nil
	}
	if has != 0 && !f.creds.UpToDate() {
		if !f.gate.Sealed() {
			f.certify()
		}
		return nil
	}
	f.transport.Reconnect() // with its new certificate
	f.adopted.Store(has)
	return nil
}

// adopt switches this node to new CAs. The change is durable before the node reports it, because the members then stop trusting
// the old CA.
func (f *trustFollower) adopt(now custody.Trust) error {
	authorities, err := certs.ParseAll(now.PEM())
	if err != nil {
		return err
	}
	if err := f.creds.Follow(authorities); err != nil {
		return err
	}
	next := &trust{now.Revision, now.PEM(), certs.Encode(f.creds.Current().Leaf.Raw)}
	if err := f.identity.saveTrust(next, f.published); err != nil {
		return err
	}
	f.distrust = time.Now().Add(distrustAfter)
	f.logger.Info("this node has updated its trusted CAs", "authorities", len(authorities), "revision", now.Revision)
	return nil
}

// readTrust reads the cluster's CAs from this node's ledger.
func readTrust(machine *fsm.Machine) (trust custody.Trust, err error) {
	err = readApplied(machine, func(v *fsm.View) error {
		trust, err = custody.ReadTrust(v)
		return err
	})
	return trust, err
}

// use stores t in the identity.
func (i *identity) use(t *trust) {
	i.AuthorityRevision, i.AuthorityPEM, i.CertificatePEM = t.revision, t.authorities, t.certificate
}

// revisionOfTrust returns the CA revision that a member reports having adopted.
func revisionOfTrust(s *cluster.Status) fsm.Revision { return s.Trust }
