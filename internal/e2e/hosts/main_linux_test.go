package hosts

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/conclave-secrets/conclave/internal/compat/releases"
	"github.com/conclave-secrets/conclave/internal/runtime/version"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testhost"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

const repository = "../../.."

// packagesVariable names the folder with the Debian packages of this source and of the last release.
const packagesVariable = "CONCLAVE_TEST_PACKAGES"

func TestMain(m *testing.M) {
	if testenv.LeftToShard("process") {
		return
	}
	flag.Parse()
	if testhost.Isolated() || !testhost.Possible() {
		os.Exit(m.Run())
	}
	code, err := buildAndIsolate(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	os.Exit(code)
}

func buildAndIsolate(ctx context.Context) (code int, err error) {
	dir, err := os.MkdirTemp("", "packages-")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := buildPackages(ctx, dir); err != nil {
		return 0, err
	}
	return testhost.Isolate(packagesVariable + "=" + dir)
}

// buildPackages packs the binaries of this source and of the last release, each with its own unit and maintainer scripts.
func buildPackages(ctx context.Context, dir string) error {
	packer := filepath.Join(dir, "release")
	if err := runIn(repository, "go", "build", "-o", packer, "./scripts/release"); err != nil {
		return err
	}
	binary, err := testprocess.Build(ctx, dir)
	if err != nil {
		return err
	}
	if err := runIn(repository, packer, "-deb-of", binary, "-version", version.Source, "-out", dir); err != nil {
		return err
	}
	last := releases.Last()
	source, err := testprocess.ReleaseSource(ctx, last.Commit)
	if errors.Is(err, testprocess.ErrNoHistory) {
		return nil // the test that needs the package is skipped
	}
	if err != nil {
		return err
	}
	binary, err = testprocess.BuildRelease(ctx, dir, last.Commit)
	if err != nil {
		return err
	}
	return runIn(source, packer, "-deb-of", binary, "-version", last.Version, "-out", dir)
}

func runIn(dir, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s %q: %w\n%s", program, args, err, out)
	}
	return nil
}

// debianPackage returns the package of a version.
func debianPackage(t *testing.T, version string) []byte {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(os.Getenv(packagesVariable), "conclave_"+version+"_*.deb"))
	if err != nil {
		t.Fatal(err)
	}
	if len(found) == 0 {
		t.Skip(testprocess.ErrNoHistory)
	}
	content, err := os.ReadFile(found[0])
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// install installs this source's package on a machine.
func install(t *testing.T, m *testhost.Machine) {
	t.Helper()
	m.WriteFile("/srv/conclave.deb", debianPackage(t, version.Source))
	m.Run("dpkg --install /srv/conclave.deb")
}
