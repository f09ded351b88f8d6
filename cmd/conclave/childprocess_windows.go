package main

import "syscall"

// childAttributes are none, because no node runs on Windows.
func childAttributes() *syscall.SysProcAttr { return nil }
