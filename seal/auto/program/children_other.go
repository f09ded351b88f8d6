//go:build !unix

package program

import "os/exec"

// endWithChildren leaves the program as it is: no node runs on such a system.
func endWithChildren(*exec.Cmd) {}
