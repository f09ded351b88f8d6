package scan

import (
	"errors"
	"io"
	"io/fs"
)

// Cause is why something failed, without the path, which stands beside it already.
func Cause(err error) string {
	var path *fs.PathError
	if errors.As(err, &path) {
		err = path.Err
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return "it was cut off"
	}
	return err.Error()
}

// Unreadable is the reason for Out.Skip if a file could not be read, or not to its end.
func Unreadable(err error) string { return "it cannot be read: " + Cause(err) }

// IsPipe is the reason for Out.Skip if a file is a named pipe. Password managers make such files.
const IsPipe = "it is a named pipe, which another program fills when somebody reads it"
