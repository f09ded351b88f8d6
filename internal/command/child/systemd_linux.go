package child

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// By default, systemd stops a service by sending SIGTERM to each of its processes. Forwarding ours would give the command a second
// one, which makes many servers drop their open requests. The signal does not show who else has received it, so systemd is asked.

const (
	systemctlTimeout = 2 * time.Second
	maxCgroupFile    = bounded.Limit(64 << 10)
)

// terminatedBySystemd reports whether systemd is stopping the service, and has sent SIGTERM to the command and its processes.
// pid is 0 if the command has exited. After any failure it reports false, because a second SIGTERM does less harm than none.
func terminatedBySystemd(pid int, started time.Time) bool {
	if os.Getenv("INVOCATION_ID") == "" {
		return false
	}
	group, err := controlGroup(os.Getpid())
	if err != nil || path.Ext(group) != ".service" {
		return false
	}
	if pid != 0 {
		commandGroup, err := controlGroup(pid)
		if err != nil || commandGroup != group {
			return false
		}
	}
	properties, err := showUnit(group)
	if failed, ok := errors.AsType[*exec.ExitError](err); ok && !failed.Exited() {
		properties, err = showUnit(group) // systemctl is a process of the service too, so systemd may have terminated it
	}
	if err != nil {
		return false
	}
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		return false
	}
	return terminatedAll(properties, time.Duration(now.Nano())-time.Since(started))
}

// controlGroup returns the path of the control group in which systemd keeps a process.
func controlGroup(pid int) (string, error) {
	text, err := maxCgroupFile.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(text)) {
		_, entry, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(entry, ":")
		if controllers == "" || controllers == "name=systemd" { // cgroup v2, or v1
			return group, nil
		}
	}
	return "", errors.New("the process is in no control group of systemd")
}

// showUnit returns the properties of a control group's unit as lines of NAME=VALUE. systemd responds only after it has sent all signals.
func showUnit(group string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), systemctlTimeout)
	defer cancel()
	manager := "--system"
	if strings.Contains(group, "/user@") {
		manager = "--user"
	}
	cmd := exec.CommandContext(ctx, "systemctl", manager, "show",
		"--property=SubState,KillMode,KillSignal,StateChangeTimestampMonotonic", "--", path.Base(group))
	cmd.Env = []string{"XDG_RUNTIME_DIR=" + os.Getenv("XDG_RUNTIME_DIR")} // it needs no token
	out, err := cmd.Output()
	return string(out), err
}

// terminatedAll reports whether a unit's properties show that SIGTERM went to all its processes after a time of the monotonic clock.
func terminatedAll(properties string, after time.Duration) bool {
	unit := map[string]string{}
	for line := range strings.Lines(properties) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		unit[name] = value
	}
	stoppedAt, err := strconv.ParseInt(unit["StateChangeTimestampMonotonic"], 10, 64)
	if err != nil {
		return false
	}
	return unit["SubState"] == "stop-sigterm" &&
		unit["KillMode"] == "control-group" &&
		unit["KillSignal"] == strconv.Itoa(int(syscall.SIGTERM)) &&
		stoppedAt > after.Microseconds()
}
