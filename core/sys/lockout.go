package sys

import (
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Vault and OpenBao have dedicated fields for user lockout. Here they are stored as mount options, which the auth method reads
// and enforces itself.

// lockoutConfig is the lockout configuration in a request.
type lockoutConfig struct {
	Threshold engine.Text `json:"lockout_threshold" doc:"failed logins that lock a user, from 1 to 1000; default 5"`
	Duration  engine.Text `json:"lockout_duration" doc:"how long the user stays locked; default 15m"`
	Reset     engine.Text `json:"lockout_counter_reset_duration" doc:"time after a failed login at which the count starts again; default 15m"`
	Disable   engine.Text `json:"lockout_disable" doc:"true: never lock users"`
}

// lockoutData is the lockout configuration in a response.
type lockoutData struct {
	Threshold string `json:"user_lockout_threshold,omitempty"`
	Duration  string `json:"user_lockout_duration,omitempty"`
	Reset     string `json:"user_lockout_counter_reset_duration,omitempty"`
	Disable   string `json:"user_lockout_disable,omitempty"`
}

// apply copies the request's fields to the mount's options. It rejects them for mounts without lockout, so that nobody relies on
// a protection that does not exist.
func (l *lockoutConfig) apply(row *storev1.Mount, login manifest.Login) error {
	if l == nil {
		return nil
	}
	for option, sent := range map[string]engine.Text{
		"lockout_threshold": l.Threshold, "lockout_duration": l.Duration, "lockout_counter_reset": l.Reset, "lockout_disable": l.Disable,
	} {
		if sent == "" {
			continue
		}
		if !login.Passwords {
			return engine.Invalid("user_lockout_config applies only to userpass auth methods, and this one has the type %q", row.Type)
		}
		row.Options = with(row.Options, option, string(sent))
	}
	return nil
}

func showLockout(row *storev1.Mount) lockoutData {
	return lockoutData{row.Options["lockout_threshold"], row.Options["lockout_duration"], row.Options["lockout_counter_reset"], row.Options["lockout_disable"]}
}

type lockedUsersRequest struct {
	Accessor engine.Text `json:"mount_accessor" doc:"only the auth method with this accessor"`
}

type lockedUsers struct {
	Namespaces []lockedInNamespace `json:"by_namespace" doc:"empty, or one entry for the root namespace"`
	Total      int                 `json:"total" doc:"the number of locked users"`
}

type lockedInNamespace struct {
	ID     string          `json:"namespace_id"`
	Path   string          `json:"namespace_path"`
	Count  int             `json:"counts"`
	Mounts []lockedInMount `json:"mount_accessors"`
}

type lockedInMount struct {
	Accessor string   `json:"mount_accessor"`
	Count    int      `json:"counts" doc:"the number of locked users"`
	Names    []string `json:"alias_identifiers" doc:"their names"`
}

func lockedUserRoutes() []engine.Route {
	return []engine.Route{core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "locked-users",
		Summary: "List the users who are locked out after failed logins. auth/MOUNT/users/NAME/unlock unlocks one."}, listLockedUsers)}
}

func listLockedUsers(c *core.Call, r *lockedUsersRequest) (*lockedUsers, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	denied, err := deny.For(&c.Tokens)
	if err != nil {
		return nil, err
	}
	root := lockedInNamespace{ID: "root"}
	for _, m := range table.ByPath {
		login := m.Manifest.Login
		if login.Locked == nil || r.Accessor != "" && string(r.Accessor) != m.Row.Accessor || denied.List(m.Path+login.Accounts) {
			continue
		}
		names, err := login.Locked(c.Mounts.Call(c.Context, m))
		if err != nil {
			return nil, err
		}
		if names = slices.DeleteFunc(names, func(name string) bool { return denied.Read(m.Path + login.Accounts + name) }); len(names) > 0 {
			slices.Sort(names)
			root.Mounts, root.Count = append(root.Mounts, lockedInMount{m.Row.Accessor, len(names), names}), root.Count+len(names)
		}
	}
	if root.Count == 0 {
		return &lockedUsers{Namespaces: []lockedInNamespace{}}, nil
	}
	return &lockedUsers{[]lockedInNamespace{root}, root.Count}, nil
}
