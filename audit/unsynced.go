package audit

import (
	"fmt"
	"time"
)

// With Options.SyncEvery, a record is acknowledged once the operating system has it, and is synced later together with others.
// Unsynced records survive a process crash, but not a power failure.
//
// On disk they form one group: only the first is marked as following a sync, and together they stay within the size limit of a
// group. So after a power failure they look like a torn write.

// unsynced is the end of the file that is not synced yet.
type unsynced struct {
	bytes   int64
	records uint64 // that were acknowledged
	after   Head   // the last durable record, if bytes is not 0
}

// durable returns the last record that survives a power failure.
func (c *file) durable() Head {
	if c.unsynced.bytes > 0 {
		return c.unsynced.after
	}
	return c.head
}

// put writes lines, whose last record is head, and does not sync them. On an error they count as never written.
func (c *file) put(lines []byte, head Head) error {
	if _, err := c.f.Write(lines); err != nil {
		if err := c.sync(); err != nil { // a full disk may still be able to sync earlier writes
			return err
		}
		return c.fail(fmt.Errorf("writing audit file: %w", err))
	}
	c.unsynced.after = c.durable()
	c.unsynced.bytes += int64(len(lines))
	c.size, c.head = c.size+int64(len(lines)), head
	return nil
}

// sync makes the unsynced records durable. On an error they are lost, and the recovery record counts them.
func (c *file) sync() error {
	was := c.unsynced
	c.unsynced = (unsynced{})
	if was.bytes == 0 {
		return nil
	}
	if err := c.f.Sync(); err != nil {
		c.size, c.head, c.lost = c.size-was.bytes, was.after, c.lost+was.records
		return c.fail(fmt.Errorf("syncing audit file: %w", err))
	}
	return nil
}

// store writes the group that l.lines has, and syncs it if that is due.
func (l *Log) store(head Head) error {
	first := l.file.unsynced.bytes == 0
	if err := l.file.put(l.lines, head); err != nil {
		return err
	}
	if first && l.syncEvery > 0 {
		l.syncAt = l.began.Add(l.syncEvery)
		l.syncDue.Reset(l.syncEvery)
	}
	if l.syncEvery == 0 || !time.Now().Before(l.syncAt) { // a busy writer never gets to its timer
		return l.file.sync()
	}
	l.file.unsynced.records += uint64(len(l.group))
	return nil
}

// syncUnsynced syncs on the timer, when no further record has arrived.
func (l *Log) syncUnsynced() {
	if l.file.unsynced.bytes > 0 {
		_ = l.runCommand((*file).sync) // the failure appears in the log's status, and fails the next record
	}
}
