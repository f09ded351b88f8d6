package version

import (
	"os"
	"runtime/debug"
	"strings"
	"testing"
)

func TestTagOrSource(t *testing.T) {
	for built, want := range map[string]string{
		"v1.2.0": "1.2.0", "v1.2.0-rc.1": "1.2.0-rc.1", "v1.2.0+dirty": "1.2.0+dirty", "": Source, "(devel)": Source,
		"v0.0.0-20260102030405-0123456789ab": Source, "v0.3.1-0.20260102030405-0123456789ab+dirty": Source,
	} {
		if got := of(debug.Module{Path: "github.com/conclave-secrets/conclave", Version: built}); got != want {
			t.Errorf("built from %q: got %s, want %s", built, got, want)
		}
	}
	if got := of(debug.Module{Path: "example.org/embeds-a-node", Version: "v9.0.0"}); got != Source {
		t.Errorf("as a library: got %s, want %s", got, Source)
	}
}

func TestChartHasTheVersion(t *testing.T) {
	chart, err := os.ReadFile("../../../deploy/helm/conclave/Chart.yaml")
	if want := "\nversion: " + Source + "\nappVersion: " + Source + "\n"; err != nil || !strings.Contains(string(chart), want) {
		t.Errorf("Chart.yaml lacks %q (%v); edit it, and run make generate", want, err)
	}
}
