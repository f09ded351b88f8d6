package mysql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/engine/reach"
)

// Error numbers that this package handles.
const (
	accessDenied     = 1045
	accessDeniedBare = 1698
	noDatabase       = 1049
	hostNotAdmitted  = 1130
	noSuchSession    = 1094
	notItsOwner      = 1095
	noSuchGrant      = 1141
	cannotRevoke     = 1269
	noSuchUser       = 1396
	needsPrivilege   = 1227
	syntaxError      = 1064
	weakPassword     = 1819 // also for a password that the user had before, if MariaDB remembers those
	usedPassword     = 3638
	forbidden        = 1105 // Percona's cluster
	notInCluster     = 1235 // MariaDB's
)

const system = "MySQL"

func externalError(why string, cause error) error {
	return &engine.OutsideError{System: system, Why: why, Cause: cause}
}

func rejection(cause error) error {
	return externalError("it rejected the user name or the password", cause)
}

// codeOf returns the number of a server's error; 0: it is none.
func codeOf(err error) int {
	var (
		server *mysql.MySQLError
		told   *serverError
	)
	if errors.As(err, &server) {
		return int(server.Number)
	}
	if errors.As(err, &told) {
		return told.code
	}
	return 0
}

// isUnknownUser reports whether a statement failed because the user does not exist.
func isUnknownUser(err error) bool {
	return slices.Contains([]int{noSuchUser, noSuchGrant, cannotRevoke}, codeOf(err))
}

// unreachable explains why there is no connection.
func unreachable(ctx context.Context, err error) error {
	if errors.Is(err, mysql.ErrNoTLS) {
		return externalError(reach.NoTLS, err)
	}
	switch code := codeOf(err); code {
	case 0:
		return externalError(reach.Why(ctx, err), err)
	case accessDenied, accessDeniedBare:
		return rejection(fmt.Errorf("%w: %w", database.ErrLogin, err))
	case hostNotAdmitted:
		return externalError("it does not allow this user from this host", err)
	case noDatabase:
		return externalError("it has no database of that name", err)
	default:
		return externalError(fmt.Sprintf("it refuses the connection, error %d", code), err)
	}
}

// safeCodes are the errors whose text may be shown: it names objects, users and settings, and quotes no
// statement.
var safeCodes = []int{notItsOwner, 1044, 1142, 1146, 1227, 1290, 1410, weakPassword, usedPassword, noDatabase, noSuchGrant, cannotRevoke, noSuchUser}

// statementCodes are the errors that are due to a statement or its user, and not to the state of the server or the
// rights of the login.
var statementCodes = []int{syntaxError, 1146, 1410, weakPassword, usedPassword, noSuchGrant, cannotRevoke, noSuchUser}

// failed wraps an error for the user. It returns nil and already wrapped errors unchanged. The server's message may quote a
// statement with a password, so it is shown only for some codes.
func failed(ctx context.Context, what string, err error) error {
	var (
		told   *engine.OutsideError
		server *mysql.MySQLError
	)
	switch {
	case err == nil || errors.As(err, &told):
		return err
	case errors.As(err, &server):
		why := fmt.Sprintf("%s failed, error %d", what, server.Number)
		if slices.Contains(safeCodes, int(server.Number)) {
			why += ": " + strings.ToValidUTF8(server.Message, "?")
		}
		return &engine.OutsideError{System: system, Why: why, Cause: &serverError{int(server.Number)},
			Refused: slices.Contains(statementCodes, int(server.Number))}
	case reach.Late(ctx, err):
		return externalError(what+" took too long", err)
	}
	return externalError(what+" failed: the connection broke", err)
}

// serverError replaces a server's error as the cause, without its text.
type serverError struct{ code int }

func (e *serverError) Error() string { return fmt.Sprintf("error %d", e.code) }
