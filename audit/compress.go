package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"

	seekable "github.com/SaveTheRbtz/zstd-seekable-format-go/pkg"
	"github.com/SaveTheRbtz/zstd-seekable-format-go/pkg/framecache"
	"github.com/klauspost/compress/zstd"
)

// CompressedSuffix is appended to the name of a file that Compress has rewritten in Zstandard's seekable format.
const CompressedSuffix = ".jsonl.zst"

// frameSize is how much a reader must decompress for one record, and how much one damaged byte makes unreadable.
const frameSize = 512 << 10

var decoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderMaxMemory(2*frameSize), zstd.IgnoreChecksum(true)) // the seek table has checksums too
})

func plainName(name string) string { return strings.TrimSuffix(name, CompressedSuffix) }

// openRecords opens the lines of a file, also if it was compressed after it was listed.
func openRecords(fsys FS, name string) (File, error) {
	f, err := fsys.Open(name, ModeRead)
	switch compressed := name != plainName(name); {
	case compressed && err == nil:
		return decompress(f)
	case !compressed && errors.Is(err, fs.ErrNotExist) && rotatedName.MatchString(name):
		return openRecords(fsys, name+CompressedSuffix)
	}
	return f, err
}

// decompress takes over a compressed file. If its seek table is damaged, it reads as one damaged line.
func decompress(f File) (File, error) {
	frames, errDecoder := decoder()
	info, err := f.Stat()
	if err := errors.Join(errDecoder, err); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	// With fewer cached frames, reading backwards would decompress each several times.
	lines, err := seekable.NewReader(io.NewSectionReader(storedBytes{f}, 0, info.Size), frames,
		seekable.WithReaderFrameCache(framecache.NewLRU(framecache.Limits{MaxFrames: 4})))
	if isDamage(err) {
		return decompressed{f, strings.NewReader("\x00\n"), Info{Size: 2}}, nil
	} else if err == nil {
		info.Size, err = lines.Seek(0, io.SeekEnd)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return decompressed{f, lines, info}, nil
}

var errUnreadable = errors.New("the file cannot be read")

// storedBytes marks the errors of the disk, which the decoder returns like its own.
type storedBytes struct{ File }

func (s storedBytes) ReadAt(p []byte, off int64) (int, error) {
	n, err := s.File.ReadAt(p, off)
	if err != nil && err != io.EOF {
		err = fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return n, err
}

// isDamage reports whether an error comes from a file's contents, and not from its disk.
func isDamage(err error) bool {
	return err != nil && err != io.EOF && !errors.Is(err, errUnreadable)
}

type decompressed struct {
	File
	lines io.ReaderAt
	info  Info
}

func (d decompressed) Stat() (Info, error) { return d.info, nil }

// ReadAt returns zeros for a damaged frame, so readers report a damaged line and continue after it.
func (d decompressed) ReadAt(p []byte, off int64) (int, error) {
	n, err := d.lines.ReadAt(p, off)
	if !isDamage(err) {
		return n, err
	}
	next := min(((off+int64(n))/frameSize+1)*frameSize, d.info.Size, off+int64(len(p)))
	clear(p[n : next-off])
	n, err = d.ReadAt(p[next-off:], next)
	return int(next-off) + n, err
}

// Compress replaces the closed files with compressed ones. It must not run concurrently with itself or Archive.
func (l *Log) Compress(ctx context.Context) error {
	files, err := l.file.inventory()
	for _, old := range closed(files) {
		if old.name == plainName(old.name) && rotatedName.MatchString(old.name) { // logrotate keeps renaming its own files
			if err := l.file.compress(ctx, old.name); err != nil {
				return fmt.Errorf("compressing %s: %w", old.name, err)
			}
		}
	}
	return err
}

// compress removes a file only after its replacement is verified and durable. While both exist, readers use the original.
func (c *file) compress(ctx context.Context, name string) error {
	dir := filepath.Dir(name)
	temporary := filepath.Join(dir, "."+filepath.Base(c.path)+CompressedSuffix)
	if err := remove(c.fs, temporary); err != nil {
		return err
	}
	err := withBytes(c.fs, name, func(original *io.SectionReader) error { return writeCompressed(ctx, c.fs, temporary, original) })
	c.closedFiles.Lock()
	defer c.closedFiles.Unlock()
	if err == nil {
		_, err = c.fs.Stat(name)
	}
	if err == nil {
		err = c.fs.Rename(temporary, name+CompressedSuffix)
	}
	if err == nil {
		err = c.fs.SyncDir(dir)
	}
	if err == nil {
		return c.fs.Remove(name)
	} else if errors.Is(err, fs.ErrNotExist) {
		err = nil // its retention has ended meanwhile
	}
	return errors.Join(err, remove(c.fs, temporary))
}

func writeCompressed(ctx context.Context, fsys FS, name string, original *io.SectionReader) error {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(frameSize))
	if err != nil {
		return err
	}
	to, err := fsys.Open(name, ModeCreate)
	if err != nil {
		return err
	}
	defer to.Close() // it is synced, or else discarded
	frames, err := seekable.NewWriter(to, encoder)
	if err != nil {
		return err
	}
	var frame bytes.Buffer
	for at := int64(0); err == nil && at < original.Size(); at += frameSize {
		_, errRead := frame.ReadFrom(io.LimitReader(original, frameSize))
		_, err = frame.WriteTo(frames)
		err = errors.Join(errRead, err, ctx.Err())
	}
	if err := errors.Join(err, frames.Close(), to.Sync()); err != nil {
		return err
	}
	written, err := decompress(borrowed{to})
	if err != nil {
		return err
	}
	want, errOriginal := hashRange(original, 0, original.Size())
	got, err := hashRange(written, 0, original.Size())
	if err := errors.Join(errOriginal, err); err != nil || got == want {
		return err
	}
	return errors.New("the compressed copy differs from the file: check the disk")
}
