package main

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// packed is a release in which the test's own binary stands for the program, because that takes minutes to compile.
func packed(t *testing.T) *release {
	t.Helper()
	own, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	r := &release{source: source{"1.2.0-rc.1", time.Unix(1_800_000_000, 0).UTC()}, maintainer: "A <a@example.org>",
		work: t.TempDir(), files: map[string][]byte{}}
	help := tree{"share/man/man1/conclave.1.gz": {content: compress([]byte("page"))}, "share/" + completions["bash"]: {content: []byte("odd")}}
	for _, p := range []platform{{"linux", "arm64"}, {"windows", "amd64"}} {
		if err := r.pack(program{p, "conclave", ".", own}, help); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.chart(); err != nil {
		t.Fatal(err)
	}
	return r
}

func tool(t *testing.T, dir, input, name string, args ...string) (string, error) {
	t.Helper()
	testenv.Program(t, name)
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Stdin = dir, strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// The files of a release have the same bytes each time, the usual tools read them, and the signature notices a change.
func TestFiles(t *testing.T) {
	testenv.Extended(t)
	t.Chdir("../..")
	r := packed(t)
	if !maps.EqualFunc(r.files, packed(t).files, bytes.Equal) {
		t.Error("two releases differ")
	}
	var list struct{ Components []struct{ Name string } }
	if err := json.Unmarshal(r.files["conclave_1.2.0-rc.1_linux_arm64.cdx.json"], &list); err != nil || len(list.Components) == 0 ||
		list.Components[0].Name != "stdlib" {
		t.Errorf("the components are %+v, %v", list, err)
	}

	keys, out := t.TempDir(), filepath.Join(t.TempDir(), "dist")
	if said, err := tool(t, keys, "", "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key"); err != nil {
		t.Fatal(err, said)
	}
	public, err := os.ReadFile(filepath.Join(keys, "key.pub"))
	if err == nil {
		err = os.WriteFile(filepath.Join(keys, "signers"), append([]byte("releases "), public...), 0o600)
	}
	if err == nil {
		err = r.write(out, filepath.Join(keys, "key"))
	}
	if err != nil {
		t.Fatal(err)
	}
	verify := []string{"ssh-keygen", "-Y", "verify", "-f", filepath.Join(keys, "signers"), "-I", "releases", "-n", namespace, "-s", checksums + ".sig"}
	if _, err := tool(t, out, string(r.files[checksums])+"\n", verify[0], verify[1:]...); err == nil {
		t.Error("the signature is good for other checksums")
	}
	const deb = "conclave_1.2.0-rc.1_arm64.deb"
	for _, c := range []struct {
		command []string
		want    string // a regular expression
	}{
		{verify, "Good"},
		{[]string{"sha256sum", "--check", checksums}, deb + ": OK"},
		{[]string{"tar", "tvzf", "conclave_1.2.0-rc.1_linux_arm64.tar.gz"}, `-rwxr-xr-x root/root .*/bin/conclave\n`},
		{[]string{"tar", "xzOf", "conclave-1.2.0-rc.1.tgz", "conclave/Chart.yaml"}, `\nversion: "1.2.0-rc.1"\nappVersion: "1.2.0-rc.1"\n`},
		{[]string{"dpkg-deb", "--field", deb}, `Version: 1.2.0~rc.1\nArchitecture: arm64\n`},
		{[]string{"dpkg-deb", "--contents", deb}, `(?s)\./lib/systemd/system/conclave.service\n.*-rwxr-xr-x[^\n]*\./usr/bin/conclave\n.*conclave.1.gz\n`},
		{[]string{"dpkg-deb", "--info", deb, "conffiles"}, `^/etc/conclave/node.hcl\n$`},
	} {
		if said, err := tool(t, out, string(r.files[checksums]), c.command[0], c.command[1:]...); err != nil || !regexp.MustCompile(c.want).MatchString(said) {
			t.Errorf("%v: %v, want %s in\n%s", c.command, err, c.want, said)
		}
	}
	if err := checkOut(out); err != nil {
		t.Errorf("a release cannot replace the one before: %v", err)
	}
	if err := checkOut(keys); err == nil {
		t.Error("a release would replace a directory with other files")
	}
}

// The tests run with the tags of the release.
func TestTags(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil || !slices.Contains(strings.Split(string(makefile), "\n"), "TAGS := "+tags) {
		t.Errorf("the Makefile has other tags than %s: %v", tags, err)
	}
	if testprocess.Tags != tags {
		t.Errorf("testprocess.Tags are not %s", tags)
	}
}
