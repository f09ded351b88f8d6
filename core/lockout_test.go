package core_test

import (
	"strings"
	"testing"
)

// Who tunes the lock-out as other stores have it gets it, and hears it where there is none.
func TestLockoutIsTuned(t *testing.T) {
	t.Parallel()
	o, _ := logins(t)
	o.must(o.root, write, "sys/auth/userpass/tune", `{"user_lockout_config": {"lockout_threshold": "2", "lockout_duration": "10m"}}`)
	shown := data(t, o.must(o.root, read, "sys/auth/userpass/tune", ""))
	if shown["user_lockout_threshold"] != "2" || shown["user_lockout_duration"] != "10m" {
		t.Errorf("shown: %v", shown)
	}
	for _, password := range []string{"no", "no", "p"} {
		_, err := o.do(from("192.0.2.1"), write, "auth/userpass/login/ann", `{"password": "`+password+`"}`)
		if err == nil {
			t.Errorf("after two failures, %q logs in", password)
		}
	}
	for path, body := range map[string]string{
		"sys/auth/userpass/tune": `{"user_lockout_config": {"lockout_threshold": "many"}}`,
		"sys/auth/token/tune":    `{"user_lockout_config": {"lockout_disable": true}}`,
		"sys/mounts/secret/tune": `{"user_lockout_config": {"lockout_threshold": 3}}`,
	} {
		if _, err := o.do(o.root, write, path, body); err == nil || !strings.Contains(err.Error(), "lockout") {
			t.Errorf("%s %s: %v", path, body, err)
		}
	}
}
