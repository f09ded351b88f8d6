//go:build !unix

package server

import "time"

// Nodes run on Unix alone.

func cpuTime() (_ time.Duration, known bool) { return 0, false }
func deviceOf(string) (_ uint64, known bool) { return 0, false }
func mayLockMemory() bool                    { return false }
