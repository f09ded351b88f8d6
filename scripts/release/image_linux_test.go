package main

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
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

// Container tools read the archive. Unpacked, it runs a node as its non-root user, which stores a secret.
func TestImageRunsANode(t *testing.T) {
	testenv.Extended(t)
	if os.Geteuid() != 0 {
		t.Skip("chroot needs root")
	}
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
	var spec struct {
		Process struct {
			User      syscall.Credential
			Args, Env []string
		}
	}
	raw, err := os.ReadFile(filepath.Join(dir, "bundle/config.json"))
	must(t, errors.Join(err, json.Unmarshal(raw, &spec)))
	root := filepath.Join(dir, "bundle/rootfs")
	if roots, err := os.ReadFile(root + "/etc/ssl/certs/ca-certificates.crt"); !x509.NewCertPool().AppendCertsFromPEM(roots) {
		t.Errorf("the image has no CA certificates: %v", err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
	defer cancel()
	c, err := testprocess.Start(ctx, testprocess.Options{Binary: spec.Process.Args[0], Dir: dir, Nodes: 1,
		DataDir: func(int) string { return root + "/var/lib/conclave" },
		Args:    []string{"--data-dir", "/var/lib/conclave"},
		Spawn: func(_ int, cmd *exec.Cmd) error {
			cmd.Dir, cmd.Env, cmd.SysProcAttr.Chroot, cmd.SysProcAttr.Credential = "/", spec.Process.Env, root, &spec.Process.User
			return cmd.Start()
		}})
	must(t, err)
	defer func() { must(t, c.Stop()) }()
	if status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.Nodes[0].PID())); !strings.Contains(string(status), "Uid:\t65532\t65532") {
		t.Errorf("the node does not run as 65532: %v\n%s", err, status)
	}
	cl, err := c.Client()
	must(t, err)
	defer cl.Close()
	_, err = cl.Secrets.Put(ctx, "app/db", client.Data{"password": client.Text("s3cret")}, client.PutOptions{})
	must(t, err)
	if got, err := cl.Secrets.Get(ctx, "app/db", client.GetOptions{}); err != nil || got.Version.Number != 1 {
		t.Errorf("got %v, %v", got, err)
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
