package archive

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/backup/target"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// forgetful acknowledges a write, and stores nothing.
type forgetful struct{ target.Target }

func (forgetful) Write(context.Context, string, func(io.Writer) error) error { return nil }

func TestCopy(t *testing.T) {
	for name, c := range map[string]struct {
		file, text string
		forgets    bool
		want       error
		stored     string
	}{
		"new":                     {file: "other", stored: "records"},
		"after a crash in a copy": {file: ".log.part", text: "rec", stored: "records"},
		"after a complete copy":   {file: "log", text: "records", stored: "records"},
		"another file":            {file: "log", text: "records+", want: errDiffers, stored: "records+"},
		"a lost write":            {file: "other", forgets: true, want: target.ErrMissing},
	} {
		dir := t.TempDir()
		to, err := target.New(&storev1.SnapshotTarget{StorageType: target.Local, PathPrefix: dir, FilePrefix: "snapshot"})
		if err := errors.Join(err, os.WriteFile(filepath.Join(dir, c.file), []byte(c.text), 0o600)); err != nil {
			t.Fatal(err)
		}
		if c.forgets {
			to = forgetful{to}
		}
		err = Copy(t.Context(), to, "log", io.NewSectionReader(strings.NewReader("records"), 0, 7))
		if stored, _ := os.ReadFile(filepath.Join(dir, "log")); !errors.Is(err, c.want) || string(stored) != c.stored {
			t.Errorf("%s: %v, and the target has %q", name, err, stored)
		}
	}
}
