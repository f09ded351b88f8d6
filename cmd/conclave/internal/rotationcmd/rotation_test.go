package rotationcmd

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/show"
)

// The advice for a rotator whose author is gone is a warning in table output, and a field in other formats.
func TestAuthorsOfRotatorsAreShown(t *testing.T) {
	rows := []rotationRow{{Name: "billing", Step: "idle"},
		{Name: "app/api", Step: "idle", Author: "userpass-ann", AuthorState: "lost", Advice: "write it again"}}
	inv, out, stderr := clitest.World(t, "", nil)
	if err := renderRotations(inv, rows); err != nil {
		t.Fatal(err)
	}
	if got := stderr.String(); got != "warning: app/api: write it again\n" || strings.Contains(out.String(), "write it") {
		t.Errorf("beside the table: %q", got)
	}
	inv, out, stderr = clitest.World(t, "", nil)
	inv.Format = show.FormatJSON
	if err := renderRotations(inv, rows); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), `"author_state": "lost"`) || strings.Count(out.String(), `"author"`) != 1 || stderr.Len() != 0 {
		t.Errorf("as JSON: %s%s", out, stderr)
	}
}

func TestTheStatusOfAnAWSMountShowsItsOwnKey(t *testing.T) {
	for step, shown := range map[string]bool{"grace": true, "idle": false} {
		_, out, err := clitest.Typed(t, map[string]string{"sys/internal/ui/mounts": `{"secret": {"aws/": {"type": "aws"}}}`,
			"aws/config/root-rotation": `{"step": "` + step + `"}`}, Command, "status --mount aws")
		if err != nil || strings.Contains(out, "config/root") != shown {
			t.Errorf("at the step %s: %v\n%s", step, err, out)
		}
	}
}

func TestARotationIsStoppedWhileTheCommandWaits(t *testing.T) {
	_, _, err := clitest.Typed(t, map[string]string{"secret/rotators/a": "{}", "secret/rotate/a": "{} ! The rotation waits."}, Command, "supply secret/a --now")
	if err == nil || !strings.Contains(err.Error(), "somebody stopped the rotation of a") {
		t.Errorf("got %v", err)
	}
}
