package testprocess

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// Tags are the build tags of a release. A build that adds one repeats these, or it compiles most libraries again.
const Tags = "pebblegozstd,nopgxregisterdefaulttypes,grpcnotrace"

// noSymbols omits debug information, which takes most of the link time.
const noSymbols = "-ldflags=-s -w"

// checkInvariants is a linker flag; see internal/runtime/invariant.
const checkInvariants = " -X github.com/conclave-secrets/conclave/internal/runtime/invariant.mode=on"

// binariesVariable names a directory in which the packages of one test run share their binaries. The Makefile empties it.
const binariesVariable = "CONCLAVE_TEST_BINARIES"

// Build puts the conclave binary into dir and returns its path. Extra arguments go to go build.
func Build(ctx context.Context, dir string, args ...string) (string, error) {
	path := filepath.Join(dir, "conclave")
	return path, buildOnce(ctx, "", path, append([]string{noSymbols + checkInvariants}, args...))
}

// BuildWithFaultClock is Build for a binary whose clock a test can set. It keeps the tags in GOFLAGS, with which the test was
// compiled. Other tags would compile most libraries again, which can exceed the default timeout of go test.
func BuildWithFaultClock(ctx context.Context, dir string) (string, error) {
	tags := "faultclock"
	for flag := range strings.FieldsSeq(os.Getenv("GOFLAGS")) {
		if inherited, ok := strings.CutPrefix(flag, "-tags="); ok {
			tags = "faultclock," + inherited
		}
	}
	return Build(ctx, dir, "-tags", tags)
}

// buildOnce builds the checkout in source ("": this one) into path, unless this test run has done the same build before.
func buildOnce(ctx context.Context, source, path string, args []string) (err error) {
	shared := os.Getenv(binariesVariable)
	if shared == "" {
		return build(ctx, source, path, args)
	}
	// An earlier binary at path may be a link to a shared one, which must not be overwritten.
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	shared = filepath.Join(shared, fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, source, args))))
	lock, err := os.Create(shared + ".lock")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err := vfs.Lock(lock); err != nil {
		return err
	}
	if _, err = os.Stat(shared); errors.Is(err, fs.ErrNotExist) {
		err = build(ctx, source, shared, args)
	}
	if err != nil || os.Link(shared, path) == nil {
		return err
	}
	// path is on another file system. Another process copies, because a child forked while this one had the file
	// open for writing would make executing it fail with ETXTBSY.
	return exec.CommandContext(ctx, "cp", shared, path).Run()
}

func build(ctx context.Context, source, path string, args []string) error {
	args = append(append([]string{"build", "-o", path}, args...), "github.com/conclave-secrets/conclave/cmd/conclave")
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = source
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("building %s: %w\n%s", filepath.Join(source, "cmd/conclave"), err, out)
	}
	return nil
}
