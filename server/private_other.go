//go:build !unix

package server

import "io/fs"

func inOwnGroup(fs.FileInfo) bool { return false }
