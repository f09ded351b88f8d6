package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/conclave-secrets/conclave/internal/compat/releases"
)

const versionFile = "internal/runtime/version/version.go"

// An fileEdit changes one file. It replaces each occurrence of old, or appends to the file if old is empty.
type fileEdit struct {
	file     string
	old, new string
}

// editsFor returns the edits that list a release and begin the next version. "make generate" derives the other changes from them.
func editsFor(r releases.Release, next string) []fileEdit {
	heading := "\n## " + r.Version + "\n"
	return []fileEdit{
		{file: "internal/compat/releases/releases.txt", new: r.String() + "\n"},
		{file: "internal/access/widening/routes.txt", new: "\nrelease " + next + "\n"},
		{"CHANGELOG.md", heading, "\n## " + next + "\n\nThis release is in development.\n" + heading},
		{"Dockerfile", "conclave:" + r.Version, "conclave:" + next},
		{"deploy/helm/conclave/Chart.yaml", ": " + r.Version + "\n", ": " + next + "\n"},
		{"docs/getting-started/installation.md", r.Version, next},
		{versionFile, `Source = "` + r.Version + `"`, `Source = "` + next + `"`},
	}
}

// beginNextVersion applies the edits below root. If one does not fit its file, it changes none.
func beginNextVersion(root string, r releases.Release, next string) error {
	edits := editsFor(r, next)
	texts := make([]string, len(edits))
	for i, e := range edits {
		text, err := os.ReadFile(filepath.Join(root, e.file))
		if err != nil {
			return err
		}
		texts[i], err = e.apply(string(text))
		if err != nil {
			return err
		}
	}
	for i, e := range edits {
		if err := os.WriteFile(filepath.Join(root, e.file), []byte(texts[i]), 0o644); err != nil {
			return err
		}
	}
	return nil
}

func (e fileEdit) apply(text string) (string, error) {
	if e.old == "" {
		return text + e.new, nil
	}
	if !strings.Contains(text, e.old) {
		return "", fmt.Errorf("%s does not contain %q: correct the file, or scripts/recordrelease/begin.go", e.file, e.old)
	}
	return strings.ReplaceAll(text, e.old, e.new), nil
}
