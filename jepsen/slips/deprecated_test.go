package slips_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-secrets/conclave/jepsen/slips"
)

func TestDeprecatedOverlay(t *testing.T) {
	root := t.TempDir()
	file := filepath.Join(root, "x.go")
	err1 := os.WriteFile(file, []byte("a < b"), 0o600)
	name, err2 := slips.Slip{File: "x.go", Right: "<", Wrong: "<="}.Overlay(root, t.TempDir())
	raw, err3 := os.ReadFile(name)
	var overlay struct{ Replace map[string]string }
	if err := errors.Join(err1, err2, err3, json.Unmarshal(raw, &overlay)); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(overlay.Replace[file]); string(got) != "a <= b" {
		t.Errorf("got %q, %v, want a <= b", got, err)
	}
	if _, err := (slips.Slip{File: "x.go", Right: " ", Wrong: "_"}).Plant(root); err == nil {
		t.Error("an ambiguous mutation was applied")
	}
}
