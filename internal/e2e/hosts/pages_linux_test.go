package hosts

import (
	"regexp"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testhost"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
)

// workstation is the number of the machine at which the manual's reader types.
const workstation = 100

// stepsOf returns the commands of a page's console blocks.
func stepsOf(page testmanual.Page) (steps []testmanual.Step) {
	for _, block := range page.Blocks("console") {
		steps = append(steps, testmanual.Steps(block.Text(testmanual.Unix))...)
	}
	return steps
}

// typeStep types a command of a page, checks its exit code and what the page prints below it, and returns its output.
func typeStep(t *testing.T, terminal *testhost.Terminal, step testmanual.Step, input string) string {
	t.Helper()
	output, code := terminal.Type(step.Command, input)
	if code != step.ExitCode() {
		t.Fatalf("$ %s\n%sexit code %d, want %d", step.Command, output, code, step.ExitCode())
	}
	if step.Output != "" && !testmanual.Matches(step.Output, output) {
		t.Errorf("$ %s\n--- the page prints:\n%s--- the command printed:\n%s", step.Command, step.Output, output)
	}
	return output
}

// mustFail checks that a command fails.
func mustFail(t *testing.T, terminal *testhost.Terminal, command string) {
	t.Helper()
	if output, code := terminal.Type(command, ""); code == 0 {
		t.Fatalf("$ %s\n%sit has succeeded", command, output)
	}
}

// labelled returns the word after the label in each line that begins with it. label is a regular expression.
func labelled(output, label string) (values []string) {
	for _, match := range regexp.MustCompile(`(?m)^`+label+` *(\S+)$`).FindAllStringSubmatch(output, -1) {
		values = append(values, match[1])
	}
	return values
}

// allMembers returns a command that succeeds if the cluster has some number of members, and each meets a condition of jq.
func allMembers(count, condition string) string {
	return "conclave operator members --format json | jq -e '.members | length == " + count + " and all(" + condition + ")'"
}

const servingVoter = ".voter and .alive and (.sealed | not)"
