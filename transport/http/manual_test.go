package http

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
)

// The generated API reference has only the routes of mounts, so the manual lists the node's own endpoints by hand.
func TestManualHasTheNodesEndpoints(t *testing.T) {
	page := testmanual.Open(t, "docs/reference/api.md").Section("Endpoints of a node").Text()
	for path := range new(handler).ofNode() {
		if !strings.Contains(page, path+"`") {
			t.Errorf("the manual lacks %s", path)
		}
	}
}
