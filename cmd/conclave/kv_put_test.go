package main

import (
	"strings"
	"testing"
	"time"
)

// A person who replaces a secret with some of its fields reads which are gone, and how to get them back. Scripts hear nothing.
func TestDroppedFieldsAreTold(t *testing.T) {
	for name, c := range map[string]struct {
		terminal bool
		args     []string
		told     bool
	}{
		"a person drops a field":  {true, []string{"app/db", "other=x"}, true},
		"a person replaces all":   {true, []string{"app/db", "v=x", "other=x"}, false},
		"a script drops a field":  {false, []string{"app/db", "other=x"}, false},
		"nobody may read the old": {true, []string{"app/closed", "other=x"}, false},
	} {
		s := &shelf{closed: "app/closed"}
		s.put("one")
		inv, _, said := cluster(t, &dispenser{}, s)
		inv.format, inv.inIsTerminal, inv.errIsTerminal = formatTable, c.terminal, c.terminal
		cmd := kvPut(inv)
		cmd.Flags().StringVar(&inv.mount, "mount", "secret", "")
		cmd.SetArgs(c.args)
		if err := cmd.Execute(); err != nil || s.version != 2 {
			t.Errorf("%s: version %d, %v", name, s.version, err)
		}
		if got := strings.Contains(said.String(), "which are gone now: v. 'conclave kv patch'") && strings.Contains(said.String(), "rollback app/db --version 1"); got != c.told || !c.told && said.Len() > 0 {
			t.Errorf("%s: it said %q", name, said)
		}
	}
}

// A life that is much shorter than asked for is told; the moments that a request takes are not.
func TestShorterLivesAreTold(t *testing.T) {
	for given, told := range map[time.Duration]bool{768 * time.Hour: true, 8760*time.Hour - time.Second: false, 8760 * time.Hour: false, 0: false} {
		inv, _, said := cluster(t, &dispenser{}, &shelf{})
		if inv.tellShorter("--ttl", 8760*time.Hour, given); (said.Len() > 0) != told {
			t.Errorf("%v: it said %q", given, said)
		}
	}
}
