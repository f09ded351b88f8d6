package server

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/seal/shamir"
)

// This file receives key shares, and records who has entered one. A sealed node cannot write its audit log, so it writes to a journal
// file first, and moves the entries to the audit log once it is unsealed.

const sharesFile = "unseal-journal.json"

// A shareIntake verifies the key shares that this node receives, and records each.
type shareIntake struct {
	nodeName string
	gate     *core.Gate
	pipeline *core.Pipeline
	logger   *slog.Logger

	journal *sharelog.Journal
	// submitting keeps the journal in the order in which the gate gets the shares.
	submitting sync.Mutex
	// pendingCheckTimes queues the valid shares whose time of last use is not yet stored in the replicated state.
	pendingCheckTimes chan sharelog.Entry
}

func openShareIntake(dir, nodeName string, gate *core.Gate, p *core.Pipeline, logger *slog.Logger) *shareIntake {
	journal, err := sharelog.Open(dataFile{dir, sharesFile})
	if err != nil {
		logger.Error("the record of the key shares that were entered before the restart is lost; check the disk", "file", sharesFile, "error", err)
		journal.Add(sharelog.Entry{Action: auditevent.SealReset, Detail: "the earlier entries were unreadable", First: localTime()})
	}
	return &shareIntake{nodeName: nodeName, gate: gate, pipeline: p, logger: logger, journal: journal, pendingCheckTimes: make(chan sharelog.Entry, shamir.MaxShares)}
}

// record records the submission of a share. A wrong share does not trigger a write of the journal file, because anybody can send one.
func (s *shareIntake) record(ctx context.Context, e sharelog.Entry) {
	e.First, e.Last, e.Count = localTime(), localTime(), 1
	if e.Action != auditevent.SealReject {
		s.journal.Add(e)
		s.moveJournalToAuditLog(ctx)
	} else if !s.writeToAuditLog(ctx, e, true) {
		s.journal.Add(e)
	}
}

// writeToAuditLog reports whether the audit log has taken an entry. The log reports its own failures.
func (s *shareIntake) writeToAuditLog(ctx context.Context, e sharelog.Entry, limited bool) bool {
	return s.pipeline.RecordShares(context.WithoutCancel(ctx), s.nodeName, e, limited) == nil
}

func (s *shareIntake) moveJournalToAuditLog(ctx context.Context) {
	err := s.journal.Drain(func(e sharelog.Entry) bool {
		if !s.writeToAuditLog(ctx, e, false) {
			return false
		}
		if e.Action == auditevent.SealAccept || e.Action == auditevent.SealCheck {
			s.queueCheckTime(e)
		}
		return true
	})
	if err != nil {
		s.logger.Warn("the record of the entered key shares is only in memory; check the disk before you restart the node", "error", err)
	}
}

// queueCheckTime queues a valid share, so that the time of its check is committed. If the queue is full, it drops the entry, which the
// audit log has anyway.
func (s *shareIntake) queueCheckTime(e sharelog.Entry) {
	select {
	case s.pendingCheckTimes <- e:
	default:
	}
}

// run works until ctx ends. It saves the journal while the node is sealed, and moves it to the audit log once it is unsealed. It also
// commits the time at which each share was last checked.
func (s *shareIntake) run(ctx context.Context) {
	tick := time.NewTicker(sealPollInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
		case e := <-s.pendingCheckTimes:
			attempt, cancel := context.WithTimeout(ctx, anchorTimeout)
			if s.pipeline.NoteChecked(attempt, e) != nil && backoff.Sleep(ctx, sealPollInterval) == nil {
				s.queueCheckTime(e)
			}
			cancel()
		}
		s.moveJournalToAuditLog(ctx)
	}
}

// verify checks a key share, and returns its journal entry. If the share is wrong, it records the entry itself.
func (s *shareIntake) verify(ctx context.Context, cfg seal.Config, text string, from netip.Addr) (sharelog.Entry, error) {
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
	s.record(ctx, e)
	return e, err
}

// submit gives a share to the node's gate, or with checkOnly just verifies it, and adds the outcome to a response.
func (s *shareIntake) submit(ctx context.Context, cfg seal.Config, text string, from netip.Addr, checkOnly bool,
	out *conclavev1.UnsealResponse) error {
	e, err := s.verify(ctx, cfg, text, from)
	if err != nil && !checkOnly && !s.gate.Sealed() { // that has never been an error
		out.ShareNotNeeded, out.ShareProblem = true, e.Detail
		return nil
	} else if err != nil {
		return err
	}
	s.submitting.Lock()
	defer s.submitting.Unlock()
	out.ShareIndex, out.ShareNotNeeded = uint32(e.Shares[0]), !s.gate.Sealed()
	if checkOnly || out.ShareNotNeeded {
		s.record(ctx, e)
		return nil
	}
	e.Action = auditevent.SealAccept
	s.record(ctx, e)
	e.Action, e.Shares = auditevent.SealOpen, slices.Concat(s.gate.Progress(cfg).Indexes, e.Shares)
	if _, err = s.gate.Submit(cfg, text, from); err == nil && !s.gate.Sealed() && len(e.Shares) == cfg.Threshold() {
		s.record(ctx, e)
	}
	return err
}

// unsealWith unseals the node with the shares of a restore or a promotion.
func (s *shareIntake) unsealWith(ctx context.Context, cfg seal.Config, shares []string, from netip.Addr) error {
	for _, share := range shares {
		if err := s.submit(ctx, cfg, share, from, false, &conclavev1.UnsealResponse{}); err != nil {
			return err
		}
	}
	return nil
}

// handleUnsealRequest resets the unseal attempt, submits a share, or both. Unlike failed logins, wrong shares are not rate limited: they
// cannot be guessed, and a limit would block key holders behind the same load balancer.
func (s *shareIntake) handleUnsealRequest(ctx context.Context, cfg seal.Config, from netip.Addr,
	r *conclavev1.UnsealRequest, out *conclavev1.UnsealResponse) error {
	if r.CheckShare != "" {
		return s.submit(ctx, cfg, r.CheckShare, from, true, out)
	}
	if r.Reset_ && r.Share != "" {
		if _, err := s.verify(ctx, cfg, r.Share, from); err != nil {
			return err
		}
	}
	if r.Reset_ {
		forgotten, err := s.gate.Reset(cfg, r.Share, from)
		if err != nil {
			return err
		}
		if forgotten > 0 { // the other key holders must be able to find out who reset it
			s.logger.Warn("the unseal progress was reset: the key shares must be submitted again", "shares", forgotten, "from", from)
			s.record(ctx, sharelog.Entry{Action: auditevent.SealReset, From: from})
		}
	}
	if r.Share == "" {
		return nil
	}
	return s.submit(ctx, cfg, r.Share, from, false, out)
}
