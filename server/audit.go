package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// An AuditConfig says where this node records who did what.
type AuditConfig struct {
	// Disable keeps no record at all.
	Disable bool
	// File is where. Empty: audit/audit.log in the data directory.
	File string
	// Strictness of the file: "required" or "best-effort". With the latter a request
	// goes on without a record when the file fails. Empty: required.
	Strictness string
	// Deadline is how long a group of records may take in the file. Zero: 5 s.
	Deadline time.Duration
	// MaxSizeMiB is how large a file grows before the next begins. Zero: 100.
	MaxSizeMiB int
	// MaxAge is how old a file grows before the next begins. Zero: any age.
	MaxAge time.Duration
	// Keep is how many old files stay. Zero: all.
	Keep int
	// KeepDays is how many days an old file stays. Zero, and Keep zero, too: for as long as
	// more than a tenth of its disk is free, and for 90 days in any case.
	KeepDays int
	// Sinks are the copies beside the file.
	Sinks []AuditSinkConfig
}

func (c *AuditConfig) defaults(dataDir string) {
	def(&c.File, filepath.Join(dataDir, auditDir, "audit.log"))
	def(&c.Strictness, strictRequired)
	def(&c.Deadline, 5*time.Second)
}

// auditing keeps an unsealing, which opens the audit log, and a reload, which changes it, apart.
type auditing struct {
	mu       sync.Mutex
	reloaded *AuditConfig // nil: the one of the start counts
	log      *audit.Log   // the last that was opened; it may be closed since
}

// auditConfig is the one in force. The caller holds auditing.mu.
func (m *member) auditConfig() AuditConfig { return *cmp.Or(m.auditing.reloaded, &m.cfg.Audit) }

// ownRecord is the record of a change that the node begins without a caller.
func ownRecord(path, reason string) *audit.Entry {
	return &audit.Entry{Type: audit.TypeAccess, Auth: audit.Auth{DisplayName: "conclave"}, Operation: "update", Path: path, Reason: reason, Outcome: audit.OutcomeOK}
}

// changeAudit records that the given settings change, and has the audit log go on with c: now, or when the node is unsealed.
func (m *member) changeAudit(ctx context.Context, c AuditConfig, settings []string) error {
	m.auditing.mu.Lock()
	defer m.auditing.mu.Unlock()
	log, before := m.auditing.log, m.auditConfig()
	if log != nil && len(settings) > 0 {
		// The record comes first, so that a sink hears that it is taken away. A sink that fails does not stop the reload,
		// which may be its cure; the node's log tells of the failure, and of the reload.
		if err := log.Append(ctx, ownRecord("sys/config/reload", "SIGHUP: "+strings.Join(settings, ", "))); err != nil {
			m.logger.Debug("not all sinks have the record of a reload", "error", err)
		}
	}
	if log != nil && !reflect.DeepEqual(c, before) {
		var o audit.Options
		if err := m.liveAuditOptions(&o, c, before.Sinks); err != nil {
			return err
		}
		if err := log.Change(o); err != nil && !errors.Is(err, audit.ErrClosed) {
			return err
		}
	}
	m.auditing.reloaded = &c
	return nil
}

// liveAuditOptions fills in what can change while the log is open. Sinks that are among those at work go on as they are.
func (m *member) liveAuditOptions(o *audit.Options, c AuditConfig, atWork []AuditSinkConfig) error {
	o.MaxSize, o.MaxAge, o.Keep, o.KeepDays = int64(c.MaxSizeMiB)<<20, c.MaxAge, c.Keep, c.KeepDays
	for _, s := range c.Sinks {
		if slices.Contains(atWork, s) {
			o.Sinks = append(o.Sinks, audit.Sink{Name: s.Name})
			continue
		}
		sink, err := s.open(cmp.Or(m.cfg.NodeName, m.id.NodeID))
		if err != nil {
			return err
		}
		o.Sinks = append(o.Sinks, sink)
	}
	return nil
}

// auditAdvice says what a person should do about an event of the audit log.
var auditAdvice = map[audit.EventKind]string{
	audit.EventFailed:         "look at its disk or collector; if the sink is required, this node refuses requests until it works, or until you take it out of the configuration and send SIGHUP",
	audit.EventRecovered:      "if it is a copy, take the records that it lacks from the file",
	audit.EventDropping:       "look at its disk or collector; a copy that is only slow needs more buffer_kib",
	audit.EventCut:            "nothing needs to be done: the node had stopped while it wrote, and that request got no answer",
	audit.EventTampered:       "keep the files as they are, find the place with 'conclave audit verify', and find out who could write there",
	audit.EventRotationFailed: "see whether the directory has room and may be written to; records go on into the old file",
	audit.EventShed:           "make room, or say with audit.keep_days how long the files must stay",
}

// openAudit opens the audit log of an unsealed node.
func (m *member) openAudit(b *seal.Barrier) (core.Recorder, error) {
	m.auditing.mu.Lock()
	defer m.auditing.mu.Unlock()
	c := m.auditConfig()
	if c.Disable {
		m.logger.Warn("no audit log is kept: who reads which secret is not recorded; remove audit.disable to keep one")
		return nil, nil
	}
	if err := vfs.MkdirAllSync(vfs.Default, filepath.Dir(c.File)); err != nil {
		return nil, fmt.Errorf("making the directory of the audit log: %w", err)
	}
	disk, err := m.guardAudit()
	if err != nil {
		return nil, fmt.Errorf("opening the audit log: %w", err)
	}
	options, err := m.auditOptions(c, b, disk)
	if err != nil {
		return nil, fmt.Errorf("opening the audit log: %w", err)
	}
	log, err := audit.Open(options)
	if err != nil {
		return nil, fmt.Errorf("opening the audit log: %w", err)
	}
	m.auditing.log = log
	if options.Previous != "" {
		if err := writePrivate(m.cfg.DataDir, auditPlaceFile, []byte(c.File+"\n")); err != nil {
			m.logger.Warn("could not note where the audit log is; keep its files in place if you change audit.file again", "error", err)
		}
	}
	return log, nil
}

// auditPlaceFile says where the audit log was opened last, in one line. Without it, it was
// where it is by default.
const auditPlaceFile = "audit-file"

// previousAudit is where the audit log was when it was opened last, if it was elsewhere.
func (m *member) previousAudit() (string, error) {
	before := filepath.Join(m.cfg.DataDir, "audit", "audit.log")
	raw, err := os.ReadFile(filepath.Join(m.cfg.DataDir, auditPlaceFile))
	switch {
	case err == nil:
		before = strings.TrimSuffix(string(raw), "\n")
	case !errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("reading where the audit log was: %w", err)
	}
	if before == m.cfg.Audit.File {
		return "", nil
	}
	return before, nil
}

func (m *member) auditOptions(c AuditConfig, b *seal.Barrier, disk *diskGuard) (o audit.Options, err error) {
	logger := m.logger.With("part", "audit")
	o = audit.Options{
		FS: disk.auditFiles(), Path: c.File, Node: m.id.NodeID, Cluster: m.id.Cluster, Strictness: strictness(c.Strictness), Deadline: c.Deadline,
		Short: func() bool { return runsShort(vfs.FreeSpace, filepath.Dir(c.File)) },
		Notify: func(e audit.Event) {
			if e.Err != nil {
				logger.Error(string(e.Kind), "sink", e.Sink, "detail", e.Detail, "error", e.Err, "next", auditAdvice[e.Kind])
				return
			}
			logger.Warn(string(e.Kind), "sink", e.Sink, "detail", e.Detail, "next", auditAdvice[e.Kind])
		},
	}
	if err := m.liveAuditOptions(&o, c, nil); err != nil {
		return o, err
	}
	if o.Hash, err = core.AuditHasher(b); err != nil {
		return o, err
	}
	if o.Previous, err = m.previousAudit(); err != nil {
		return o, err
	}
	o.Anchor, err = m.lastAnchor(b)
	return o, err
}

// lastAnchor is the newest head of this node's log that this node has in its ledger.
// The rest of the cluster may know a newer one, if this node was stopped right after
// it; an older anchor proves less, and nothing wrong.
func (m *member) lastAnchor(b *seal.Barrier) (head audit.Head, err error) {
	view, err := m.machine.View()
	if err != nil {
		return head, err
	}
	head, err = core.LastAnchor(view, b, m.id.NodeID)
	return head, errors.Join(err, view.Close())
}

const (
	// anchorEvery is how often the head of the log goes into the ledger, if anything
	// was recorded: what a thief of the file can write anew is younger than that, and
	// one small entry per node in that time costs nothing.
	anchorEvery = 10 * time.Second
	// anchorTime bounds one try, anchorLastTime the one before a seal or an end: it
	// fails without a quorum, and nobody should wait long for that.
	anchorTime     = 5 * time.Second
	anchorLastTime = time.Second
)

// anchoring notes heads of the audit log in the ledger, now and then.
type anchoring struct {
	turn    chan struct{} // holds one while somebody uses anchors
	anchors *duties.Anchors
}

// now notes the head.
func (a *anchoring) now(ctx context.Context, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	select {
	case a.turn <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-a.turn }()
	return a.anchors.Note(ctx)
}

// startAnchors anchors the audit log until the member closes, and then once more,
// while there still is a cluster to tell.
func (m *member) startAnchors(p *core.Pipeline) {
	m.anchoring = &anchoring{turn: make(chan struct{}, 1), anchors: &duties.Anchors{Cluster: p, Node: m.id.NodeID, Head: m.gate.AuditHead, Now: time.Now}}
	if m.cfg.Audit.Disable {
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	var loop sync.WaitGroup
	loop.Go(func() {
		tick := time.NewTicker(anchorEvery)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				m.lookAfterAudit(ctx)
				m.anchor(ctx, anchorTime)
			}
		}
	})
	m.closeLater(func() error {
		stop()
		loop.Wait()
		m.anchor(context.Background(), anchorLastTime)
		return nil
	})
}

// lookAfterAudit has the log repair itself although nobody asks this node for anything. What
// is wrong the log tells by itself.
func (m *member) lookAfterAudit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, anchorTime)
	defer cancel()
	if log, ok := m.gate.Recorder().(*audit.Log); ok {
		if d := m.auditDisk.Load(); d != nil {
			d.expect(log.Status()[0].Bytes)
		}
		if err := log.LookAfter(ctx); err != nil && ctx.Err() == nil {
			m.logger.Debug("looking after the audit log failed", "error", err)
		}
	}
}

// anchor notes the head of the audit log, and logs that it could not: the next try
// notes all that this one would have.
func (m *member) anchor(ctx context.Context, patience time.Duration) {
	if err := m.anchoring.now(ctx, patience); err != nil && ctx.Err() == nil {
		m.logger.Warn("the audit log is not anchored, so a change of its newest records would not show; the node tries again, and needs a leader for it: see 'conclave operator diagnose'", "error", err)
	}
}

// ReopenAudit lets go of an audit file that somebody has renamed, and goes on in a
// new one.
func (n *Node) ReopenAudit(ctx context.Context) error {
	_, m := n.current()
	if m == nil {
		return nil
	}
	if log, ok := m.gate.Recorder().(*audit.Log); ok {
		return log.Reopen(ctx)
	}
	return nil
}
