//go:build unix && !linux

package child

import "time"

// terminatedBySystemd reports false, because only Linux has systemd.
func terminatedBySystemd(int, time.Time) bool { return false }
