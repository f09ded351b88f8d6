package sys

import (
	"fmt"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/manifest"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Vault and OpenBao have dedicated fields for user lockout. Here they are stored as mount options, which the auth method reads
// and enforces itself.

// lockoutConfig is the lockout configuration in a request.
type lockoutConfig struct {
	Threshold engine.Text `json:"lockout_threshold"`
	Duration  engine.Text `json:"lockout_duration"`
	Reset     engine.Text `json:"lockout_counter_reset_duration"`
	Disable   engine.Text `json:"lockout_disable"`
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
			return &engine.InvalidError{Why: fmt.Sprintf("user_lockout_config applies only to userpass auth methods, and this one has the type %q", row.Type)}
		}
		row.Options = with(row.Options, option, string(sent))
	}
	return nil
}

func showLockout(row *storev1.Mount) lockoutData {
	return lockoutData{row.Options["lockout_threshold"], row.Options["lockout_duration"], row.Options["lockout_counter_reset"], row.Options["lockout_disable"]}
}
