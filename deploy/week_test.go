package deploy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
)

// The operator's week takes at most 40 commands, none of them twice, and the page says how many. internal/e2e/hosts runs them.
func TestCommandsOfTheWeek(t *testing.T) {
	page := testmanual.Open(t, "docs/operations/walkthrough.md")
	total, seen := 0, map[string]bool{}
	for _, block := range page.Blocks("console") {
		for _, step := range testmanual.Steps(block.Text(testmanual.Unix)) {
			command, comment, _ := strings.Cut(step.Command, " # ")
			command = strings.Join(strings.Fields(command), " ")
			if seen[command] {
				t.Errorf("this is typed twice: %s", command)
			}
			seen[command] = true
			if comment == "three key holders" {
				total += 3
			} else {
				total++
			}
		}
	}
	if total > 40 {
		t.Errorf("the week takes %d commands, want at most 40", total)
	}
	if want := fmt.Sprintf("takes %d commands", total); !strings.Contains(page.Text(), want) {
		t.Errorf("the page does not say that the week %s", want)
	}
}
