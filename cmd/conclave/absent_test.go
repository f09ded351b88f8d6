package main

import (
	"io"
	"strings"
	"testing"
)

// On Windows the commands that need a node say that they are absent, before they touch anything.
func TestAbsentOnWindows(t *testing.T) {
	for _, path := range ofNodes {
		root := newRoot(streams{out: io.Discard, err: io.Discard})
		markAbsent(root, "windows")
		root.SetArgs(strings.Fields(path))
		if err := root.Execute(); exitCode(err) != exitUsage || !strings.Contains(err.Error(), path+" is not available on Windows") {
			t.Errorf("%s: %v", path, err)
		}
	}
}
