package child

import (
	"strings"
	"testing"
	"time"
)

// SIGTERM is withheld only if systemd has sent it to all processes, and the command was running then.
func TestTerminatedAll(t *testing.T) {
	const stopping = "SubState=stop-sigterm\nKillMode=control-group\nKillSignal=15\nStateChangeTimestampMonotonic=9000000\n"
	const started = 5 * time.Second
	if !terminatedAll(stopping, started) {
		t.Error("the stop of a default unit is not recognised")
	}
	for name, change := range map[string][2]string{
		"the signal is from elsewhere":       {"stop-sigterm", "running"},
		"the signal is from ExecStop":        {"stop-sigterm", "stop"},
		"only the main process has it":       {"control-group", "mixed"},
		"the unit has another signal":        {"=15", "=2"},
		"the command has started since then": {"9000000", "4000000"},
		"the response is empty":              {stopping, ""},
	} {
		if terminatedAll(strings.Replace(stopping, change[0], change[1], 1), started) {
			t.Errorf("%s, but the command would get no SIGTERM", name)
		}
	}
}
