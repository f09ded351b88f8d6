// Package audit writes the audit log: one hash-chained line of JSON per entry, in rotated files, with copies to other sinks.
// [Verify] and [Query] read it without a cluster.
//
// Invariant: when [Log.Append] returns nil, the record is durable in the file and delivered to every other required sink. The
// chain reveals every edit, deletion, insertion and reordering of records; an anchor (a [Head] kept elsewhere) also reveals
// truncation. With [Options.SyncEvery] the record has only been written, and is synced later (unsynced.go).
//
// This package knows nothing of tokens, policies, mounts or the cluster. Package core fills in the entries, owns the key behind
// the [Hasher] and stores anchors in the replicated state. No value is written in clear text unless the caller exempted its field
// by name.
//
// DESIGN.md has the format and the attacks that it withstands. Start reading at [Entry], then [Log.Append]; commit.go is the
// writer goroutine, file.go manages the file, verify.go checks it, and scan.go searches it and its archive.
package audit
