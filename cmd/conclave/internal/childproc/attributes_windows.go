package childproc

import "syscall"

// Attributes are none, because no node runs on Windows.
func Attributes() *syscall.SysProcAttr { return nil }
