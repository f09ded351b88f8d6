package main

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli"
)

func TestSectionsNameEachCommandOnce(t *testing.T) {
	root := newRoot(cli.Streams{})
	for _, s := range sections {
		for _, name := range strings.Fields(s.commands) {
			if cmd, _, err := root.Find([]string{name}); err != nil || cmd.GroupID != s.title {
				t.Errorf("%s names %s, which does not exist or is in another section (%v)", s.title, name, err)
			}
		}
	}
}
