package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/compat/releases"
	"github.com/conclave-secrets/conclave/internal/runtime/version"
)

const next = "99.0.0"

var release = releases.Release{Version: version.Source, Commit: "0123abcd", Level: 50, Constructs: 7}

func TestNextVersionMustBePlainAndHigher(t *testing.T) {
	for next, valid := range map[string]bool{
		"0.7.1": true, "0.10.0": true, "1.0.0": true,
		"": false, "0.7.0": false, "0.6.9": false, "0.8": false, "v0.8.0": false, "0.8.0-rc.1": false, "0.8.0+x": false,
	} {
		if err := checkNextVersion("0.7.0", next); (err == nil) != valid {
			t.Errorf("%q after 0.7.0: got %v, want valid: %t", next, err, valid)
		}
	}
}

// copyOfTree returns a folder with the repository's files that begin edits.
func copyOfTree(t *testing.T) string {
	root := t.TempDir()
	for _, e := range editsFor(release, next) {
		write(t, root, e.file, read(t, "../..", e.file))
	}
	return root
}

func read(t *testing.T, root, file string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, file))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func write(t *testing.T, root, file, text string) {
	t.Helper()
	path := filepath.Join(root, file)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// This runs on today's files, so that a change which the next release would stumble over fails now.
func TestBeginRaisesTheVersionAndKeepsTheHistory(t *testing.T) {
	root := copyOfTree(t)
	if err := beginNextVersion(root, release, next); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{versionFile, "Dockerfile", "deploy/helm/conclave/Chart.yaml", "docs/getting-started/installation.md"} {
		if text := read(t, root, file); strings.Contains(text, version.Source) || !strings.Contains(text, next) {
			t.Errorf("%s must name %s, and no longer %s", file, next, version.Source)
		}
	}
	for file, want := range map[string]string{
		"internal/compat/releases/releases.txt": releases.Last().String() + "\n" + version.Source + " 0123abcd 50 7\n",
		"internal/access/widening/routes.txt":   "\nrelease 99.0.0\n",
		"CHANGELOG.md":                          "\n## 99.0.0\n\nThis release is in development.\n\n## " + version.Source + "\n",
	} {
		if !strings.Contains(read(t, root, file), want) {
			t.Errorf("%s lacks %q", file, want)
		}
	}
}

func TestBeginChangesNothingIfAnEditDoesNotFit(t *testing.T) {
	root := copyOfTree(t)
	write(t, root, versionFile, "package version\n")
	err := beginNextVersion(root, release, next)
	if err == nil || !strings.Contains(err.Error(), versionFile) {
		t.Fatalf("got %v, want an error that names %s", err, versionFile)
	}
	for _, e := range editsFor(release, next) {
		if e.file != versionFile && read(t, root, e.file) != read(t, "../..", e.file) {
			t.Errorf("%s has changed", e.file)
		}
	}
}
