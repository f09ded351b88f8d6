package scan

import (
	"errors"
	"io"
	"io/fs"
)

// Cause returns an error's text without the path, which the caller shows separately.
func Cause(err error) string {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		err = path.Err
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return "it is truncated"
	}
	return err.Error()
}

// Unreadable returns the reason for Out.Skip when a file could not be read completely.
func Unreadable(err error) string { return "it cannot be read: " + Cause(err) }

// IsPipe is the reason for Out.Skip when a file is a named pipe, as some password managers create.
const IsPipe = "it is a named pipe, which another program writes to on demand"
