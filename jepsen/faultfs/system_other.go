//go:build !linux

package faultfs

import "errors"

// These only let the package compile: Usable fails on other systems, so nothing is mounted.
const oPath, atEmptyPath, mntDetach, renameNoReplace, fallocKeepSize, utimeOmit = 0, 0, 0, 0, 0, 0

func fallocate(int, uint32, int64, int64) error { return errors.ErrUnsupported }
func mknodat(int, string, uint32, int) error    { return errors.ErrUnsupported }
