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

func TestAdviceKeepsACommandWithAnApostropheTogether(t *testing.T) {
	got := advice(`Run 'conclave x "it's"', or 'y'.`)
	if want := `Run <code>conclave x &#34;it&#39;s&#34;</code>, or <code>y</code>.`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
