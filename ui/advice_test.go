package ui

import (
	"testing"
)

func TestAdviceEscapesTextAndLinksTheManual(t *testing.T) {
	got := advice("The node's <b>: run 'x <y>', or see docs/guides/kv.md#versions-and-deletion.")
	want := `The node&#39;s &lt;b&gt;: run <code>x &lt;y&gt;</code>, or see <a href="` + manualURL + `docs/guides/kv.md#versions-and-deletion" rel="noreferrer">docs/guides/kv.md#versions-and-deletion</a>.`
	if string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
