package testmanual

import (
	"os"
	"testing"
)

// A saved file has exactly the page's lines, each with its line ending.
func TestSave(t *testing.T) {
	p := Page{t, "page", "```\nplain\n```\n\n## One\n\n```console\n$ cat a\n1\n2\n$ cat b\n3\n```\n\n```hcl\nx\n```\n\n## Two\n\n```hcl\ny\n```\n"}
	for _, c := range []struct {
		file   File
		editor Editor
		want   string
	}{
		{p.Cat("a"), Unix, "1\n2\n"},
		{p.Cat("a"), Windows, "1\r\n2\r\n"},
		{p.Cat("b").Append("4"), Notepad, "\ufeff3\r\n4\r\n"},
		{p.Blocks("")[len(p.Blocks(""))-1], Unix, "plain\n"},
		{p.Block("hcl"), Unix, "x\n"},
		{p.Section("Two").Block("hcl").Replace("y", "z"), Unix, "z\n"},
	} {
		if got, err := os.ReadFile(c.file.Save(c.editor, t.TempDir(), "file")); err != nil || string(got) != c.want {
			t.Errorf("got %q, %v, want %q", got, err, c.want)
		}
	}
}
