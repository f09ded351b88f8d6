package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/incidents"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/cleanup"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/server/disk"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// An AuditConfig configures this node's audit log.
type AuditConfig struct {
	// Disable turns off audit logging.
	Disable bool
	// File is the path of the audit log. Empty: audit/audit.log in the data directory.
	File string
	// GroupReadable gives the files the mode 0640 instead of 0600, for a log shipper that runs as another user.
	GroupReadable bool
	// Strictness is "required" or "best-effort". With the latter, a request proceeds unaudited if the file cannot be written. Empty:
	// required.
	Strictness string
	// Deadline is the timeout for writing a group of records to the file. Zero: 5 s.
	Deadline time.Duration
	// SyncEvery, if set, is the interval at which records are synced; responses do not wait for it. Zero: responses wait for the
	// sync.
	SyncEvery time.Duration
	// MaxSizeMiB is the size at which the file is rotated. Zero: 100.
	MaxSizeMiB int
	// MaxAge is the age at which the file is rotated. Zero: no limit.
	MaxAge time.Duration
	// Keep is how many rotated files are kept. Zero: all.
	Keep int
	// KeepDays is how many days a rotated file is kept. If it and Keep are both zero, files are kept while more than a tenth of the
	// disk is free, and for at least 90 days.
	KeepDays int
	// Compress makes the node compress closed files.
	Compress bool
	// Archive names the backup schedule to whose target closed files move, and from which searches read them. Empty: they stay.
	Archive string
	// ArchiveAfterDays is the age at which they move, unless disk space is low. Zero: 30.
	ArchiveAfterDays int
	// Sinks are the destinations in addition to the file.
	Sinks []AuditSinkConfig
}

func (c *AuditConfig) defaults(dataDir string) {
	def(&c.File, filepath.Join(dataDir, auditDir, "audit.log"))
	def(&c.Strictness, strictRequired)
	def(&c.Deadline, 5*time.Second)
}

// auditManager opens and reconfigures a member's audit log, and monitors its disk.
type auditManager struct {
	dir    *dataDir
	file   string // path of the log; not reloadable
	id     *identity
	name   string // the node's name, for collectors
	view   func() (*fsm.View, error)
	logger *slog.Logger
	files  *lateRef[auditFileKeeper]

	cleanup cleanup.Rule // set before the log is first opened

	disk        atomic.Pointer[disk.Guard]      // guard of the log's disk; nil until the log is opened
	fileMetrics atomic.Pointer[metrics.Samples] // nil until the closed files have been examined

	mu     sync.Mutex  // serializes unsealing, which opens the log, with reloads, which change it
	config AuditConfig // the current configuration
	log    *audit.Log  // the most recently opened log; it may have been closed since
}

// ownRecord returns the audit record for a change that the node makes without a caller.
func ownRecord(path, reason string) *audit.Entry {
	return &audit.Entry{Type: audit.TypeAccess, Auth: audit.Auth{DisplayName: "conclave"}, Operation: "update", Path: path,
		Reason: reason, Outcome: audit.OutcomeOK}
}

// change audits a change of the given settings and applies c, immediately or when the node is unsealed.
func (a *auditManager) change(ctx context.Context, c AuditConfig, settings []string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	log, before := a.log, a.config
	if log != nil && len(settings) > 0 {
		// Write the record first, so that a sink receives the record of its own removal. A failing sink does not stop the reload, which
		// may be the fix; the node's log reports both the failure and the reload.
		if err := log.Append(ctx, ownRecord("sys/config/reload", "SIGHUP: "+strings.Join(settings, ", "))); err != nil {
			a.logger.Debug("not all sinks have the record of a reload", "error", err)
		}
	}
	if log != nil && !reflect.DeepEqual(c, before) {
		var o audit.Options
		if err := a.liveOptions(&o, c, before.Sinks); err != nil {
			return err
		}
		if err := log.Change(o); err != nil && !errors.Is(err, audit.ErrClosed) {
			return err
		}
	}
	a.config = c
	return nil
}

// liveOptions sets the options that can change while the log is open. Sinks that are already active are left running.
func (a *auditManager) liveOptions(o *audit.Options, c AuditConfig, active []AuditSinkConfig) error {
	o.MaxSize, o.MaxAge, o.Keep, o.KeepDays = int64(c.MaxSizeMiB)<<20, c.MaxAge, c.Keep, c.KeepDays
	for _, s := range c.Sinks {
		if slices.Contains(active, s) {
			o.Sinks = append(o.Sinks, audit.Sink{Name: s.Name})
			continue
		}
		sink, err := s.open(a.name)
		if err != nil {
			return err
		}
		o.Sinks = append(o.Sinks, sink)
	}
	return nil
}

// auditAdvice says what an operator should do about each audit log event.
var auditAdvice = map[audit.EventKind]string{
	audit.EventFailed: "check its disk or collector; if the sink is required, this node rejects requests until it works, " +
		"or until you remove it from the configuration and send SIGHUP",
	audit.EventRecovered:      "if it is a best-effort sink, take its missing records from the audit file",
	audit.EventDropping:       "check its disk or collector; a best-effort sink that is only slow needs a larger buffer_kib",
	audit.EventCut:            "no action is needed: the node stopped in the middle of a record, and that request got no response",
	audit.EventTampered:       "keep the files as they are, locate the change with 'conclave audit verify', and find out who had write access",
	audit.EventRotationFailed: "check that the directory is writable and has free space; records are still written to the old file",
	audit.EventShed:           "free disk space, or set audit.keep_days to how long the files must be kept",
}

// open opens the audit log of an unsealed node.
func (a *auditManager) open(b *seal.Barrier) (core.Recorder, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := a.config
	if c.Disable {
		a.logger.Warn("the audit log is disabled, so access to secrets is not recorded; remove audit.disable to enable it")
		return nil, nil
	}
	if err := vfs.MkdirAllSync(vfs.Default, filepath.Dir(c.File)); err != nil {
		return nil, fmt.Errorf("making the directory of the audit log: %w", err)
	}
	guard, err := a.guard()
	if err != nil {
		return nil, fmt.Errorf("opening the audit log: %w", err)
	}
	options, err := a.options(c, b, guard)
	if err != nil {
		return nil, fmt.Errorf("opening the audit log: %w", err)
	}
	log, err := audit.Open(options)
	if err != nil {
		return nil, fmt.Errorf("opening the audit log: %w", err)
	}
	a.log = log
	if options.Previous != "" {
		if err := writePrivate(a.dir.path, auditLocationFile, []byte(c.File+"\n")); err != nil {
			a.logger.Warn("could not record the location of the audit log; keep its files in place if you change audit.file again", "error", err)
		}
	}
	return log, nil
}

// auditLocationFile holds the path at which the audit log was last opened, in one line. If it is missing, that was the default
// path.
const auditLocationFile = "audit-file"

// lastAuditFile returns the path at which the audit log was last opened.
func (d *dataDir) lastAuditFile() (string, error) {
	raw, err := bounded.Config.ReadFile(filepath.Join(d.path, auditLocationFile))
	if errors.Is(err, fs.ErrNotExist) {
		return filepath.Join(d.path, auditDir, "audit.log"), nil
	} else if err != nil {
		return "", fmt.Errorf("reading the previous location of the audit log: %w", err)
	}
	return strings.TrimSuffix(string(raw), "\n"), nil
}

func (a *auditManager) options(c AuditConfig, b *seal.Barrier, guard *disk.Guard) (o audit.Options, err error) {
	const what = "old audit files"
	logger := a.logger.With("part", "audit")
	files := guard.AuditFiles()
	if c.GroupReadable {
		files = groupReadableFS{files}
	}
	o = audit.Options{
		FS: files, Path: c.File, Node: a.id.NodeID, Cluster: a.id.Cluster, Strictness: strictness(c.Strictness),
		Deadline: c.Deadline, SyncEvery: c.SyncEvery, Archive: &auditArchive{auditLog: a},
		Short:       func() bool { return disk.RunsShort(vfs.FreeSpace, filepath.Dir(c.File)) },
		CleanupTime: func(now time.Time) (time.Time, bool) { return cleanup.Time(a.cleanup, what, now) },
		Notify: func(e audit.Event) {
			if e.Kind == audit.EventRemoved {
				cleanup.Deleted(a.cleanup, what, []string{e.Detail})
				return
			}
			if e.Err != nil {
				logger.Error(string(e.Kind), "sink", e.Sink, "detail", e.Detail, "error", e.Err, "next", auditAdvice[e.Kind])
				return
			}
			logger.Warn(string(e.Kind), "sink", e.Sink, "detail", e.Detail, "next", auditAdvice[e.Kind])
		},
	}
	if err := a.liveOptions(&o, c, nil); err != nil {
		return o, err
	}
	if o.Hash, err = core.AuditHasher(b); err != nil {
		return o, err
	}
	if o.Previous, err = a.dir.lastAuditFile(); err != nil {
		return o, err
	} else if o.Previous == a.file {
		o.Previous = ""
	}
	o.Held = func() time.Time { return a.held(b) }
	o.Anchor, err = a.lastAnchor(b)
	return o, err
}

// lastAnchor returns the newest anchor of this node's audit log in the local ledger. The rest of the cluster may have a newer one
// if this node stopped right after writing it; an older anchor proves less, but is still correct.
func (a *auditManager) lastAnchor(b *seal.Barrier) (head audit.Head, err error) {
	view, err := a.view()
	if err != nil {
		return head, err
	}
	head, err = core.LastAnchor(view, b, a.id.NodeID)
	return head, errors.Join(err, view.Close())
}

// held returns the time from which open incidents need this node's log to be retained. If the ledger cannot be read, all of it is
// retained.
func (a *auditManager) held(b *seal.Barrier) (since time.Time) {
	view, err := a.view()
	if err == nil {
		since, err = incidents.Held(&txn.Tx{View: view, Barrier: b})
		err = errors.Join(err, view.Close())
	}
	if err != nil {
		a.logger.Debug("old audit files stay, because it is not known whether an incident needs them", "error", err)
		return time.Unix(0, 0)
	}
	return since
}

// ReopenAudit closes an audit file that was renamed, as by logrotate, and continues in a new one.
func (n *Node) ReopenAudit(ctx context.Context) error {
	_, m := n.identityAndMember()
	if m == nil {
		return nil
	}
	if log, ok := m.gate.Recorder().(*audit.Log); ok {
		return log.Reopen(ctx)
	}
	return nil
}

// guard returns the guard of the audit log's disk, which may be the data directory's.
func (a *auditManager) guard() (*disk.Guard, error) {
	if d := a.disk.Load(); d != nil {
		return d, nil
	}
	d := a.dir.disk
	same, err := d.OnDiskOf(filepath.Dir(a.file))
	if err != nil {
		return nil, fmt.Errorf("checking the disk of the audit log: %w", err)
	}
	if !same {
		d = disk.NewGuard(a.file+"."+disk.ReserveDir, "audit log", vfs.FreeSpace, a.logger.With("part", "disk"))
		go d.Run()
	}
	a.disk.Store(d)
	return d, nil
}

// writable rejects requests that add data while a disk that they need is nearly full.
func (a *auditManager) writable() error {
	if d := a.disk.Load(); d != nil && d != a.dir.disk {
		if err := d.Writable(); err != nil {
			return err
		}
	}
	return a.dir.disk.Writable()
}

// closeDisk stops the guard of the log's disk, unless it is the data directory's.
func (a *auditManager) closeDisk() {
	if d := a.disk.Load(); d != nil && d != a.dir.disk {
		d.Close()
	}
}

// readOnly reports whether this node rejects logins and other requests that add data.
func (a *auditManager) readOnly() bool { return a.writable() != nil }

func (a *auditManager) currentConfig() AuditConfig {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.config
}
