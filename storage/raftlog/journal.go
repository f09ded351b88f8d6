package raftlog

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// An append costs bbolt two syncs and five pages, however small it is. Small appends therefore go to a journal, with one sync,
// and are moved to bbolt together when the journal is full (a checkpoint).
//
// Invariant: the log is bbolt's entries followed, without a gap, by the entries in the journal's records.
//
// The journal is a fixed-size file that is overwritten repeatedly, so a sync changes no file system metadata, and a full disk
// does not block it. Stale records from earlier rounds remain in it, and two rules keep them out of the log:
//
//   - A record is valid only if its entries come after bbolt's last one. This excludes everything that was checkpointed.
//   - A record is valid only with the salt stored in bbolt. The salt changes before entries are deleted, and after startup, when
//     a partial record may exist.
//
// Each record is written to both halves of the file. With a single copy, corruption in the last record would look like a write
// torn by a power cut, and an acknowledged entry would be dropped silently.
//
// Example: bbolt ends at 100, and the journal has 101 to 103. A new leader makes Raft delete 103. The journal is checkpointed,
// bbolt gets a new salt, and 103 is deleted. Without the new salt, the old record of 103 would follow 102 again after a restart.
const (
	// JournalName is the name of the journal, next to the bbolt file. It exists while a node runs, and after a crash.
	JournalName = FileName + ".journal"

	journalHalf = 256 << 10
	// largestRecord is the size above which bbolt's overhead is negligible, so that writing the bytes twice would only be slower.
	largestRecord = 32 << 10

	keySalt = "ConclaveJournal" // empty: there is no journal
	// journalFormat replaces storeFormat while there is a journal, because an earlier release would miss its entries.
	journalFormat = 2
)

// journaled is an Inner: bbolt with a journal in front. Reads may be concurrent; writes must be serialized.
type journaled struct {
	*boltFile
	wanted func() bool // see Options.Journal; nil: no journal is started
	votes  func() bool // see Options.JournalVotes
	logger *slog.Logger

	// These are used only by the writer.
	on   bool     // wanted has returned true
	file *os.File // nil: there is no journal
	salt []byte   // nil: the file may have records of an earlier process, so a new salt is needed
	end  int64    // end of the records, in each half

	tailMu sync.RWMutex      // guards tail and values against readers
	tail   []*raft.Log       // the entries that bbolt lacks
	values map[string][]byte // the term and the vote, if bbolt lacks them; see journalvotes.go
}

// openJournal reads the journal if bbolt records that there is one. It needs no free disk space.
func openJournal(bolt *boltFile, o Options) (j *journaled, err error) {
	j = &journaled{boltFile: bolt, wanted: o.Journal, votes: o.JournalVotes, logger: cmp.Or(o.Logger, slog.Default()), values: map[string][]byte{}}
	salt, err := bolt.Get([]byte(keySalt))
	if errors.Is(err, ErrKeyNotFound) {
		return j, nil
	}
	if err == nil {
		salt, err = openValue([]byte(keySalt), salt)
	}
	if err != nil || len(salt) == 0 {
		return j, err
	}
	file, err := os.OpenFile(j.journalPath(), bolt.access(), 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%s is missing, and had the newest entries: %w", j.journalPath(), ErrAmnesia)
	}
	if err != nil {
		return nil, err
	}
	if err := j.replay(file, salt); err != nil {
		return nil, errors.Join(fmt.Errorf("reading %s: %w", j.journalPath(), err), file.Close())
	}
	j.file = file
	return j, nil
}

func (j *journaled) journalPath() string { return filepath.Join(filepath.Dir(j.path), JournalName) }

// replay fills tail and values.
func (j *journaled) replay(file *os.File, salt []byte) error {
	content := make([]byte, 2*journalHalf)
	if _, err := file.ReadAt(content, 0); errors.Is(err, io.EOF) {
		return fmt.Errorf("it was cut short: %w", ErrAmnesia)
	} else if err != nil {
		return err
	}
	last, err := j.boltFile.LastIndex()
	if err != nil {
		return err
	}
	var records [][]*raft.Log
	for at := 0; at < len(content); at += sector {
		if logs := decodeRecord(salt, content[at:]); logs != nil {
			records = append(records, logs)
		}
	}
	slices.SortFunc(records, func(a, b []*raft.Log) int { return cmp.Compare(a[0].Index, b[0].Index) })
	for _, logs := range records {
		switch first := logs[0].Index; {
		case first == 0:
			if err := j.replayValue(logs[0]); err != nil {
				return err
			}
		case first > last+1:
			return fmt.Errorf("it has entry %d, but entry %d is missing: %w", first, last+1, ErrAmnesia)
		case first == last+1:
			j.tail, last = append(j.tail, logs...), last+uint64(len(logs))
		}
	}
	// The previous process may have died between its write and its sync, and Raft will assume that the entries are durable.
	return vfs.SyncData(file)
}

// LastIndex implements raft.LogStore.
func (j *journaled) LastIndex() (uint64, error) {
	if tail := j.sinceCheckpoint(); len(tail) > 0 {
		return tail[len(tail)-1].Index, nil
	}
	return j.boltFile.LastIndex()
}

// GetLog implements raft.LogStore.
func (j *journaled) GetLog(index uint64, l *raft.Log) error {
	if tail := j.sinceCheckpoint(); len(tail) > 0 && index-tail[0].Index < uint64(len(tail)) {
		*l = cloneEntry(*tail[index-tail[0].Index])
		return nil
	}
	return j.boltFile.GetLog(index, l)
}

func (j *journaled) sinceCheckpoint() []*raft.Log {
	j.tailMu.RLock()
	defer j.tailMu.RUnlock()
	return j.tail
}

func (j *journaled) setTail(tail []*raft.Log) {
	j.tailMu.Lock()
	defer j.tailMu.Unlock()
	j.tail = tail
}

// StoreLog implements raft.LogStore.
func (j *journaled) StoreLog(l *raft.Log) error { return j.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. It may be retried after failing on a full disk.
func (j *journaled) StoreLogs(logs []*raft.Log) error {
	last, err := j.LastIndex()
	if err != nil {
		return err
	}
	if last == 0 || !follow(last, logs) || !j.fits(logs) || !j.writes() {
		return j.checkpoint(logs)
	}
	if j.salt == nil {
		if err := j.begin(); err != nil {
			return err
		}
	}
	record, err := j.write(logs)
	if err != nil {
		return err
	}
	j.setTail(append(j.tail, decodeRecord(j.salt, record)...))
	return nil
}

func (j *journaled) fits(logs []*raft.Log) bool {
	size := recordSize(logs)
	return size <= largestRecord && j.end+int64(size) <= journalHalf
}

// write durably appends one record, and returns it.
func (j *journaled) write(logs []*raft.Log) ([]byte, error) {
	record := encodeRecord(j.salt, logs)
	for _, half := range []int64{0, journalHalf} {
		if _, err := j.file.WriteAt(record, half+j.end); err != nil {
			return nil, err
		}
	}
	if err := vfs.SyncData(j.file); err != nil {
		return nil, err
	}
	j.end += int64(len(record))
	return record, nil
}

// follow reports whether logs is non-empty and starts right after last.
func follow(last uint64, logs []*raft.Log) bool {
	for i, l := range logs {
		if l.Index != last+1+uint64(i) {
			return false
		}
	}
	return len(logs) > 0
}

// checkpoint writes the journal's entries, followed by more, to bbolt in one transaction.
func (j *journaled) checkpoint(more []*raft.Log) error {
	if err := j.checkpointValues(); err != nil {
		return err
	}
	if len(j.tail)+len(more) == 0 {
		return nil
	}
	if err := j.boltFile.StoreLogs(slices.Concat(j.tail, more)); err != nil {
		return err
	}
	j.setTail(nil)
	j.end = 0
	return nil
}

// writes reports whether to use the journal, and creates its file if needed. If that fails, the log works without a journal.
func (j *journaled) writes() bool {
	if j.on = j.on || j.wanted != nil && j.wanted(); !j.on {
		return false
	}
	if j.file == nil {
		var err error
		if j.file, err = createJournal(j.journalPath()); err != nil {
			j.logger.Warn("the log has no journal, so writes take longer; check the disk of the data directory, then restart the node", "error", err)
			j.on, j.wanted = false, nil
		}
	}
	return j.on
}

func createJournal(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	// Page by page, because Linux may cache a large write in large units, and then sync a whole one for each record.
	page := make([]byte, 4<<10)
	for size := 0; size < 2*journalHalf && err == nil; size += len(page) {
		_, err = file.Write(page)
	}
	if err != nil {
		return nil, errors.Join(err, file.Close(), remove(path))
	}
	if err := file.Sync(); err != nil {
		return nil, errors.Join(err, file.Close(), remove(path))
	}
	if err := vfs.SyncDir(vfs.Default, filepath.Dir(path)); err != nil {
		return nil, errors.Join(err, file.Close(), remove(path))
	}
	return file, nil
}

// begin empties the journal by choosing a new salt.
func (j *journaled) begin() error {
	if err := j.checkpoint(nil); err != nil {
		return err
	}
	if j.salt == nil {
		if err := j.mark(keyFormat, binary.BigEndian.AppendUint64(nil, journalFormat)); err != nil {
			return err
		}
	}
	salt := []byte(rand.Text())
	if err := j.mark(keySalt, salt); err != nil {
		return err
	}
	j.salt = salt
	return nil
}

func (j *journaled) mark(key string, value []byte) error {
	return j.boltFile.Set([]byte(key), sealValue([]byte(key), value))
}

// DeleteRange implements raft.LogStore.
func (j *journaled) DeleteRange(from, to uint64) error {
	if j.file != nil {
		if err := j.begin(); err != nil {
			return err
		}
	}
	return j.boltFile.DeleteRange(from, to)
}

// retire moves everything to bbolt, as a release without a journal expects.
func (j *journaled) retire() error {
	if j.file == nil {
		return nil
	}
	if err := j.checkpoint(nil); err != nil {
		return err
	}
	if err := j.mark(keySalt, nil); err != nil {
		return err
	}
	if err := j.mark(keyFormat, binary.BigEndian.AppendUint64(nil, storeFormat)); err != nil {
		return err
	}
	return remove(j.journalPath())
}

// Close implements Inner. It writes nothing.
func (j *journaled) Close() (err error) {
	if j.file != nil {
		err = j.file.Close()
	}
	return errors.Join(err, j.boltFile.Close())
}
