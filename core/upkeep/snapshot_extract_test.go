package upkeep_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/backup/contents"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// extract returns the secrets of a snapshot that is taken now, as PATH=VALUE by path, and their versions.
func (a *backupCluster) extract(mount, below string) (string, error) {
	a.T.Helper()
	var file bytes.Buffer
	if err := a.write(a.T.Context(), a.nodes[0].Schedules, &file); err != nil {
		a.T.Fatal(err)
	}
	f, err := contents.Read(bytes.NewReader(file.Bytes()))
	if err != nil {
		a.T.Fatal(err)
	}
	found, err := contents.Extract(rand.Reader, f, bytes.NewReader(file.Bytes()), a.Shares, mount, below)
	lines := map[string]string{}
	for path, s := range found {
		lines[path] = fmt.Sprintf("%s@%d", s.Data["v"].GetText(), s.Version)
	}
	return strings.TrimSuffix(strings.TrimPrefix(fmt.Sprint(lines), "map["), "]"), err
}

// Extraction returns the newest version of each secret that was readable when the snapshot was taken: nothing deleted, destroyed
// or expired, and nothing from other paths.
func TestExtract(t *testing.T) {
	t.Parallel()
	a := newDepot(t)
	a.Must(a.Root, engine.VerbDelete, "secret/metadata/a", "")
	put := func(path, value string) {
		t.Helper()
		a.Must(a.Root, write, "secret/data/"+path, fmt.Sprintf(`{"data": {"v": %q}}`, value))
	}
	for i := range 12 {
		put("app/db", fmt.Sprint("v", i+1))
	}
	put("app", "itself")
	put("apple", "another")
	put("app/deleted", "x")
	a.Must(a.Root, engine.VerbDelete, "secret/data/app/deleted", "")
	put("app/undeleted", "back")
	a.Must(a.Root, engine.VerbDelete, "secret/data/app/undeleted", "")
	a.Must(a.Root, write, "secret/undelete/app/undeleted", `{"versions": [1]}`)
	put("app/destroyed", "x")
	a.Must(a.Root, write, "secret/destroy/app/destroyed", `{"versions": [1]}`)
	a.Must(a.Root, write, "secret/metadata/app/short", `{"delete_version_after": "1h"}`)
	put("app/short", "x")
	a.Must(a.Root, write, "sys/mounts/other", `{"type": "kv-v2"}`)
	a.Must(a.Root, write, "other/data/app/db", `{"data": {"v": "elsewhere"}}`)

	const always = "app:itself@1 app/db:v12@12 app/undeleted:back@1"
	for _, c := range []struct{ mount, below, want string }{
		{"secret", "", "app:itself@1 app/db:v12@12 app/short:x@1 app/undeleted:back@1 apple:another@1"},
		{"secret/", "/app/", "app:itself@1 app/db:v12@12 app/short:x@1 app/undeleted:back@1"},
		{"secret", "app/db", "app/db:v12@12"},
		{"secret", "none", ""},
		{"other", "", "app/db:elsewhere@1"},
	} {
		if got, err := a.extract(c.mount, c.below); err != nil || got != c.want {
			t.Errorf("%s of %s: got %q, %v, want %q", c.below, c.mount, got, err, c.want)
		}
	}
	var file bytes.Buffer
	if err := a.write(t.Context(), a.nodes[0].Schedules, &file); err != nil {
		t.Fatal(err)
	}
	f, err := contents.Read(bytes.NewReader(file.Bytes()))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := contents.Extract(rand.Reader, f, bytes.NewReader(file.Bytes()[:file.Len()/2]), a.Shares, "secret", ""); err == nil ||
		!strings.Contains(err.Error(), "is incomplete") {
		t.Errorf("of half a file: %v", err)
	}
	a.State().Advance(2 * time.Hour)
	if got, err := a.extract("secret", "app"); err != nil || got != always {
		t.Errorf("two hours later: %q, %v, want %q", got, err, always)
	}
	a.Must(a.Root, engine.VerbDelete, "sys/mounts/other", "")
	got, err := a.extract("other", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_NOT_FOUND)
	if got != "" {
		t.Errorf("of a mount that is gone: %q", got)
	}
}
