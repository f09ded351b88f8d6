package server

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/seal/shamir"
)

// This file takes key shares, and records each: in the journal while the node is sealed, and then in the audit log.

const sharesFile = "unseal-journal.json"

// shareRecords is what a node has yet to record about key shares.
type shareRecords struct {
	journal *sharelog.Journal
	// submitting keeps the journal in the order in which the gate gets the shares.
	submitting sync.Mutex
	// unnoted has the entries of valid shares that are audited, and whose time is not committed yet.
	unnoted chan sharelog.Entry
}

func (m *member) openShareRecords() {
	journal, err := sharelog.Open(dataFile{m.cfg.DataDir, sharesFile})
	m.shares.journal, m.shares.unnoted = journal, make(chan sharelog.Entry, shamir.MaxShares)
	if err != nil {
		m.logger.Error("the record of the key shares that were entered before the restart is lost; check the disk", "file", sharesFile, "error", err)
		journal.Add(sharelog.Entry{Action: auditevent.SealReset, Detail: "the earlier entries were unreadable", First: localTime()})
	}
}

// recordShares records an event. Anybody can send wrong shares, so those cause no write of their own to the journal.
func (m *member) recordShares(ctx context.Context, e sharelog.Entry) {
	e.First, e.Last, e.Count = localTime(), localTime(), 1
	if e.Action != auditevent.SealReject {
		m.shares.journal.Add(e)
		m.drainShares(ctx)
	} else if !m.auditShares(ctx, e, true) {
		m.shares.journal.Add(e)
	}
}

// auditShares reports whether the audit log has taken an entry. The log reports its own failures.
func (m *member) auditShares(ctx context.Context, e sharelog.Entry, limited bool) bool {
	return m.services.Pipeline.RecordShares(context.WithoutCancel(ctx), cmp.Or(m.cfg.NodeName, m.id.NodeID), e, limited) == nil
}

func (m *member) drainShares(ctx context.Context) {
	err := m.shares.journal.Drain(func(e sharelog.Entry) bool {
		if !m.auditShares(ctx, e, false) {
			return false
		}
		if e.Action == auditevent.SealAccept || e.Action == auditevent.SealCheck {
			m.noteLater(e)
		}
		return true
	})
	if err != nil {
		m.logger.Warn("the record of the entered key shares is only in memory; check the disk before you restart the node", "error", err)
	}
}

// noteLater drops an entry if too many wait for a leader. The audit log has it anyway.
func (m *member) noteLater(e sharelog.Entry) {
	select {
	case m.shares.unnoted <- e:
	default:
	}
}

// keepShareRecords saves or audits the journal, and commits when shares were checked, until ctx ends.
func (m *member) keepShareRecords(ctx context.Context) {
	tick := time.NewTicker(sealPollInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
		case e := <-m.shares.unnoted:
			attempt, cancel := context.WithTimeout(ctx, anchorTimeout)
			if m.services.Pipeline.NoteChecked(attempt, e) != nil && backoff.Sleep(ctx, sealPollInterval) == nil {
				m.noteLater(e)
			}
			cancel()
		}
		m.drainShares(ctx)
	}
}

// verifyShare returns the entry for a share. It records that of a wrong one.
func (m *member) verifyShare(ctx context.Context, cfg seal.Config, text string, from netip.Addr) (sharelog.Entry, error) {
	share, err := custody.ProvenShare(cfg, text)
	e := sharelog.Entry{Action: auditevent.SealCheck, From: from, Generation: share.Generation, Shares: []uint8{share.Share.Index}}
	if err == nil {
		share.Share.Wipe()
		return e, nil
	}
	e.Action, e.Detail = auditevent.SealReject, fault.Explain(err, false).Message
	if share.Cluster != shamir.ClusterPrefix(cfg.Cluster[:]) { // a garbled share may still have its label
		label := fmt.Sprintf("conclave-share-%x-%%d-%%d-", cfg.Cluster[:len(share.Cluster)])
		if _, errLabel := fmt.Sscanf(strings.TrimSpace(text), label, &e.Generation, &e.Shares[0]); errLabel != nil {
			e.Generation, e.Shares = 0, nil
		}
	}
	m.recordShares(ctx, e)
	return e, err
}

// submitShare gives a share to the node's gate, or with checkOnly just verifies it, and adds the outcome to a response.
func (m *member) submitShare(ctx context.Context, cfg seal.Config, text string, from netip.Addr, checkOnly bool,
	out *conclavev1.UnsealResponse) error {
	e, err := m.verifyShare(ctx, cfg, text, from)
	if err != nil && !checkOnly && !m.gate.Sealed() { // that has never been an error
		out.ShareNotNeeded, out.ShareProblem = true, e.Detail
		return nil
	} else if err != nil {
		return err
	}
	m.shares.submitting.Lock()
	defer m.shares.submitting.Unlock()
	out.ShareIndex, out.ShareNotNeeded = uint32(e.Shares[0]), !m.gate.Sealed()
	if checkOnly || out.ShareNotNeeded {
		m.recordShares(ctx, e)
		return nil
	}
	e.Action = auditevent.SealAccept
	m.recordShares(ctx, e)
	e.Action, e.Shares = auditevent.SealOpen, slices.Concat(m.gate.Progress(cfg).Indexes, e.Shares)
	if _, err = m.gate.Submit(cfg, text, from); err == nil && !m.gate.Sealed() && len(e.Shares) == cfg.Threshold() {
		m.recordShares(ctx, e)
	}
	return err
}

// unsealWith unseals the node with the shares of a restore or a promotion.
func (m *member) unsealWith(ctx context.Context, cfg seal.Config, shares []string, from netip.Addr) error {
	for _, share := range shares {
		if err := m.submitShare(ctx, cfg, share, from, false, &conclavev1.UnsealResponse{}); err != nil {
			return err
		}
	}
	return nil
}

// othersInSite returns the nodes that a key holder unseals together with this one. A standby site may be sealed on purpose.
func (m *member) othersInSite() (all []*conclavev1.Member) {
	heard := m.members.heard()
	for _, other := range m.node.Members() {
		if other.ID != m.id.NodeID && cluster.SiteOf(other.ID) == cluster.SiteOf(m.id.NodeID) {
			meta, alive := heard[other.ID]
			all = append(all, &conclavev1.Member{Id: other.ID, Name: m.nameOf(other.ID), ApiAddress: meta.APIAddress, Alive: alive, Sealed: !meta.Unsealed})
		}
	}
	return all
}
