// Package exit holds the exit codes, the errors that carry one, and the hints that say what to do next.
package exit

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

// The exit codes, documented in the help of the root command.
const (
	OK       = 0
	Usage    = 1
	Server   = 2
	Denied   = 3
	NotFound = 4
	Conflict = 5
	Sealed   = 6
	Waiting  = 7 // the operation is unfinished, and the cluster continues it
	Found    = 8 // a scan has found secrets

	// NotExamined means that a check has found nothing wrong, but could not examine everything. Diagnostics use 9 and 10.
	NotExamined = 11
)

// A Failure is an error with its exit code and what to do next.
type Failure struct {
	Code int
	Err  error
	Hint string
}

func (f *Failure) Error() string { return f.Err.Error() }
func (f *Failure) Unwrap() error { return f.Err }

// Fail gives an error its exit code, and a hint that says what to do next.
func Fail(code int, err error, hint string) *Failure { return &Failure{code, err, hint} }

// UsageError returns an error for invalid command line usage.
func UsageError(hint, format string, args ...any) error {
	return &Failure{Usage, fmt.Errorf(format, args...), hint}
}

// With exits with a code and no error message: the command has already printed its result, or passes on another program's exit
// code.
type With int

func (e With) Error() string { return fmt.Sprintf("exit code %d", int(e)) }

// Code maps an error to its exit code.
func Code(err error) int {
	var known *Failure
	var silent With
	switch {
	case err == nil:
		return OK
	case errors.As(err, &silent):
		return int(silent)
	case errors.As(err, &known):
		return known.Code
	case errors.Is(err, client.ErrUnknownOutcome):
		return Server
	case errors.Is(err, client.ErrDenied):
		return Denied
	case errors.Is(err, client.ErrNotFound):
		return NotFound
	case errors.Is(err, client.ErrConflict):
		return Conflict
	case errors.Is(err, client.ErrSealed), errors.Is(err, client.ErrNoLeader):
		return Sealed
	case errors.Is(err, client.ErrInvalid):
		return Usage
	default:
		return Server
	}
}

// Hint returns the next step for an error. A specific hint from the command or the server takes precedence over the defaults.
func Hint(err error) string {
	var known *Failure
	if errors.As(err, &known) && known.Hint != "" {
		return known.Hint
	}
	if e := client.AsError(err); e != nil && e.Hint != "" {
		return e.Hint
	}
	for _, h := range []struct {
		when error
		hint string
	}{
		{client.ErrUnauthenticated, "Log in with 'conclave login', set CONCLAVE_TOKEN, or use --token-file."},
		{client.ErrDenied, "Use a token whose policies allow this. 'conclave policy explain' shows which rule applies. " +
			"'conclave approval policy list' shows what you can request."},
		{client.ErrNotFound, "List what exists: 'conclave kv list', 'conclave lease list', 'conclave operator members'."},
		{client.ErrConflict, "Read the current state before you retry."},
		{client.ErrSealed, "Unseal the node with 'conclave operator unseal' (or 'conclave operator init' when it is new)."},
		{client.ErrNoLeader, "Run 'conclave status' on each node to check that a quorum is running."},
		{client.ErrOverloaded, "Try again shortly."},
	} {
		if errors.Is(err, h.when) {
			return h.hint
		}
	}
	return ""
}

// errorView is an error in JSON.
type errorView struct {
	Message        string `json:"message"`
	Hint           string `json:"hint,omitempty"`
	ExitCode       int    `json:"exit_code"`
	Reason         string `json:"reason,omitempty"`
	Outcome        string `json:"outcome,omitempty"`
	CurrentVersion uint64 `json:"current_version,omitempty"`
	ShareIndex     uint32 `json:"share_index,omitempty"`
	IdempotencyKey string `json:"idempotency_key,omitempty"`
	RetryAfter     string `json:"retry_after,omitempty"` // such as 1.5s
}

// Report prints an error to w.
func Report(w io.Writer, err error, asJSON bool) {
	view := errorView{Message: err.Error(), Hint: Sentence(Hint(err)), ExitCode: Code(err)}
	if e := client.AsError(err); e != nil {
		view.Reason, view.Outcome = string(e.Reason), string(e.Outcome)
		view.CurrentVersion, view.ShareIndex = e.CurrentVersion, e.ShareIndex
		if e.Outcome == client.OutcomeUnknown {
			view.IdempotencyKey = e.IdempotencyKey
		}
		if e.RetryAfter > 0 {
			view.RetryAfter = e.RetryAfter.String()
		}
	}
	if asJSON {
		if text, err := json.Marshal(map[string]errorView{"error": view}); err == nil {
			fmt.Fprintf(w, "%s\n", text)
			return
		}
	}
	show.Tell(w, "error", view.Message)
	if view.RetryAfter != "" {
		show.Tell(w, "retry after", view.RetryAfter)
	}
	if view.Hint != "" {
		show.Tell(w, "hint", view.Hint)
	}
}

// Sentence formats a server's hint, which is lower case like its errors, as a sentence. A hint that is a command is left as
// typed.
func Sentence(s string) string {
	if s == "" || strings.HasPrefix(s, "conclave ") || strings.HasPrefix(s, "Usage: ") {
		return s
	}
	first, size := utf8.DecodeRuneInString(s)
	s = string(unicode.ToUpper(first)) + s[size:]
	if strings.HasSuffix(s, ".") || strings.HasSuffix(s, "?") {
		return s
	}
	return s + "."
}

// Exit codes for a command that could not be run, as in shells.
const (
	CannotRun = 126
	NoCommand = 127
)
