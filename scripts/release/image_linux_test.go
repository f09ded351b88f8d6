package main

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Container tools read the archive. Under runc, with a read-only root and no capabilities, it runs a node that keeps a secret over a restart.
// It does so as its own user, and as an arbitrary one, such as OpenShift assigns.
func TestImageRunsANode(t *testing.T) {
	testenv.Extended(t)
	testenv.Root(t, "run containers")
	testenv.Program(t, "runc")
	t.Setenv("CGO_ENABLED", "0") // the image has no C library
	dir := t.TempDir()
	path, err := testprocess.Build(t.Context(), dir)
	must(t, err)
	binary, err := os.ReadFile(path)
	must(t, err)
	r := &release{source: source{"1.2.0", time.Unix(1_700_000_000, 0).UTC()}, work: dir}
	archive, err := r.image(platform{"linux", runtime.GOARCH}, binary, nil)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "image.tar"), archive, 0o600))
	for _, command := range [][]string{
		{"skopeo", "inspect", "docker-archive:image.tar:localhost/conclave:1.2.0"},
		{"skopeo", "copy", "oci-archive:image.tar:1.2.0", "oci:layout:copy"},
		{"umoci", "unpack", "--image", "layout:copy", "bundle"},
	} {
		if out, err := tool(t, dir, "", command[0], command[1:]...); err != nil {
			t.Fatalf("%v: %v\n%s", command, err, out)
		}
	}
	bundle := filepath.Join(dir, "bundle")
	if roots, err := os.ReadFile(bundle + "/rootfs/etc/ssl/certs/ca-certificates.crt"); !x509.NewCertPool().AppendCertsFromPEM(roots) {
		t.Errorf("the image has no CA certificates: %v", err)
	}
	raw, err := os.ReadFile(filepath.Join(bundle, "config.json"))
	must(t, err)
	var image struct{ Process containerProcess }
	must(t, json.Unmarshal(raw, &image))
	if image.Process.User.UID != 65532 {
		t.Errorf("the image's user is %d", image.Process.User.UID)
	}
	for _, user := range []int{image.Process.User.UID, 1000680000} {
		image.Process.User.UID = user
		runNodeInContainer(t, bundle, image.Process)
	}
}

// A containerProcess is the field "process" of an OCI runtime configuration. It has no capabilities.
type containerProcess struct {
	User struct {
		UID int `json:"uid"`
		GID int `json:"gid"`
	} `json:"user"`
	Args []string `json:"args"`
	Env  []string `json:"env"`
	Cwd  string   `json:"cwd"`
}

// containerSettings shares the machine's network, so that the test reaches the node on loopback.
const containerSettings = `{"ociVersion": "1.0.2", "process": %s, "root": {"path": "rootfs", "readonly": true},
	"mounts": [
		{"destination": "/proc", "type": "proc", "source": "proc"},
		{"destination": "/dev", "type": "tmpfs", "source": "tmpfs"},
		{"destination": "/tmp", "type": "tmpfs", "source": "tmpfs", "options": ["mode=1777"]},
		{"destination": "/var/lib/conclave", "type": "bind", "source": %q, "options": ["bind"]}],
	"linux": {"namespaces": [{"type": "pid"}, {"type": "mount"}, {"type": "ipc"}]}}`

func runNodeInContainer(t *testing.T, bundle string, process containerProcess) {
	volume, state := t.TempDir(), t.TempDir()
	must(t, os.Chown(volume, process.User.UID, process.User.GID))
	name := "conclave-test-" + rand.Text()
	t.Cleanup(func() { must(t, exec.Command("runc", "--root", state, "delete", "--force", name).Run()) })
	runc := exec.Command("runc", "--root", state, "run", "--bundle", bundle, name)
	spawn := func(_ int, cmd *exec.Cmd) error {
		process.Args = cmd.Args
		encoded, err := json.Marshal(process)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(bundle, "config.json"), fmt.Appendf(nil, containerSettings, encoded, volume), 0o600); err != nil {
			return err
		}
		cmd.Path = runc.Path
		cmd.Args = runc.Args
		return cmd.Start()
	}
	ctx := testwait.Context(t)
	c, err := testprocess.Start(ctx, testprocess.Options{Binary: process.Args[0], Dir: t.TempDir(), Nodes: 1, Spawn: spawn,
		DataDir: func(int) string { return volume }, Args: []string{"--data-dir", "/var/lib/conclave"}})
	must(t, err)
	defer func() { must(t, c.Stop()) }()
	cl, err := c.Client()
	must(t, err)
	defer cl.Close()
	_, err = cl.Secrets.Put(ctx, "app/db", client.Data{"password": client.Text("s3cret")}, client.PutOptions{})
	must(t, err)
	_, err = cl.Snapshots.Save(ctx, io.Discard)
	must(t, err)

	must(t, c.Nodes[0].Terminate())
	must(t, c.Nodes[0].Start())
	must(t, c.Nodes[0].Unseal(ctx))
	if got, err := cl.Secrets.Get(ctx, "app/db", client.GetOptions{}); err != nil || got.Version.Number != 1 {
		t.Errorf("as user %d: got %v, %v", process.User.UID, got, err)
	}
}

// Both ways to build the image configure it alike.
func TestDockerfileAgrees(t *testing.T) {
	dockerfile, err := os.ReadFile("../../Dockerfile")
	must(t, err)
	c := new(release).imageConfig()
	ports := strings.ReplaceAll(strings.Join(slices.Sorted(maps.Keys(c.ExposedPorts)), " "), "/tcp", "")
	for _, line := range []string{"USER " + c.User, "ENV " + c.Env[0], "EXPOSE " + ports, fmt.Sprintf("ENTRYPOINT %q", c.Entrypoint),
		fmt.Sprintf("CMD %q", c.Cmd)} {
		if !strings.Contains(string(dockerfile), "\n"+line+"\n") {
			t.Errorf("the Dockerfile lacks %s", line)
		}
	}
}
