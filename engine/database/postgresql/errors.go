package postgresql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/engine/reach"
)

// SQLSTATEs that this package handles.
const (
	invalidPassword = "28P01"
	notAdmitted     = "28000"
	noDatabase      = "3D000"
	undefinedObject = "42704"
	syntaxError     = "42601"
	protocolError   = "08P01"
)

// pauses are the errors of a server that is starting, stopping or recovering.
var pauses = map[string]string{
	"57P01": "it is shutting down, or the session was terminated",
	"57P02": "it is restarting after a crash",
	"57P03": "it is starting or shutting down",
}

const system = "PostgreSQL"

// insufficientPrivilege is the SQLSTATE of a denied statement.
const insufficientPrivilege = "42501"

func externalError(why string, cause error) error {
	return &engine.OutsideError{System: system, Why: why, Cause: cause}
}

// codeOf returns the SQLSTATE of an error; "": it has none.
func codeOf(err error) string {
	var (
		pg   *pgconn.PgError
		told *sqlError
	)
	if errors.As(err, &pg) {
		return pg.Code
	}
	if errors.As(err, &told) {
		return told.code
	}
	return ""
}

// isLoginFailure reports whether the server rejected the user name or the password. PgBouncer has one code for all
// refusals, so its text has to be compared.
func isLoginFailure(err error) bool {
	var pg *pgconn.PgError
	if !errors.As(err, &pg) {
		return false
	}
	return pg.Code == invalidPassword ||
		pg.Code == protocolError && (strings.Contains(pg.Message, "authentication failed") || strings.Contains(pg.Message, "no such user"))
}

// unreachable explains why there is no connection.
func unreachable(ctx context.Context, err error) error {
	switch code := codeOf(err); {
	case isLoginFailure(err):
		return externalError("it rejected the user name or the password", fmt.Errorf("%w: %w", database.ErrLogin, err))
	case code == notAdmitted:
		return externalError("it does not allow this user from this host", err)
	case code == noDatabase:
		return externalError("it has no database of that name", err)
	case pauses[code] != "":
		return externalError(pauses[code], err)
	case code != "":
		return externalError("it refuses the connection, SQLSTATE "+code, err)
	case errors.Is(err, errInClear):
		return externalError("it requests a clear-text password, which is never sent without TLS: enable TLS or scram-sha-256 on the server", err)
	case strings.Contains(err.Error(), "refused TLS"): // pgconn has no error type for this
		return externalError(reach.NoTLS, err)
	}
	return externalError(reach.Why(ctx, err), err)
}

// safeCodes are the errors whose text may be shown: it names objects and users, and quotes no statement.
var safeCodes = []string{undefinedObject, insufficientPrivilege, "42710", "2BP01", "3F000", "42P01", "25006"}

// failed wraps an error for the user. It returns nil and already wrapped errors unchanged. The server's message may quote a
// statement with a password, so it is shown only for some codes.
func failed(ctx context.Context, what string, err error) error {
	var (
		told    *engine.OutsideError
		refused *engine.InvalidError
		pg      *pgconn.PgError
	)
	switch {
	case err == nil || errors.As(err, &told) || errors.As(err, &refused):
		return err
	case errors.As(err, &pg) && pauses[pg.Code] != "":
		return externalError(what+" failed: "+pauses[pg.Code], &sqlError{pg.Code})
	case errors.As(err, &pg):
		why := fmt.Sprintf("%s failed, SQLSTATE %s", what, pg.Code)
		if pg.Code == syntaxError {
			why += ": syntax error"
		}
		if slices.Contains(safeCodes, pg.Code) {
			why += ": " + strings.ToValidUTF8(pg.Message, "?")
		}
		return &engine.OutsideError{System: system, Why: why, Cause: &sqlError{pg.Code}, Refused: isStatementError(pg.Code)}
	case reach.Late(ctx, err):
		return externalError(what+" took too long", err)
	}
	return externalError(what+" failed: the connection broke", err)
}

// isStatementError reports whether an error is due to a statement or its user, and not to the state of the server or the
// rights of the login.
func isStatementError(code string) bool {
	return strings.HasPrefix(code, "42") && code != insufficientPrivilege || code == "2BP01"
}

// sqlError replaces PostgreSQL's error as the cause, without its text.
type sqlError struct{ code string }

func (e *sqlError) Error() string { return "SQLSTATE " + e.code }
