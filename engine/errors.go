package engine

import "fmt"

// The errors with which a handler rejects a request. Package core maps them to status codes; an engine knows no transport.

// NotFoundError means that nothing exists at the path.
type NotFoundError struct{ What string } // "secret", "version 3", …

func (e *NotFoundError) Error() string { return "no such " + e.What }

// GoneError means that the version is deleted or destroyed.
type GoneError struct {
	Version   uint64
	Destroyed bool
}

func (e *GoneError) Error() string {
	if e.Destroyed {
		return fmt.Sprintf("version %d is destroyed", e.Version)
	}
	return fmt.Sprintf("version %d is deleted", e.Version)
}

// CheckAndSetError means that the current version is not the one that the caller expects.
type CheckAndSetError struct {
	What     string // what has changed; empty: something with versions
	Required bool   // the secret requires a version, and the caller gave none
	Want     uint64
	Current  uint64
}

func (e *CheckAndSetError) Error() string {
	if e.What != "" {
		return e.What + " changed in the meantime"
	}
	if e.Required {
		return "the secret requires check-and-set, and the request names no version"
	}
	return fmt.Sprintf("check-and-set expects version %d, the current one is %d", e.Want, e.Current)
}

// InvalidError means that the request is malformed or cannot succeed as sent.
type InvalidError struct{ Why string }

func (e *InvalidError) Error() string { return e.Why }

// Invalid returns an InvalidError with a formatted message.
func Invalid(format string, args ...any) error {
	return &InvalidError{Why: fmt.Sprintf(format, args...)}
}

// DeniedError means that the caller may use the route, but not with these contents.
type DeniedError struct{ Why string }

func (e *DeniedError) Error() string { return e.Why }

// TooLargeError means that a value exceeds a limit.
type TooLargeError struct {
	What         string
	Bytes, Limit int
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("%s of %d bytes is larger than the limit of %d", e.What, e.Bytes, e.Limit)
}
