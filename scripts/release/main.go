// Command release makes the files of a release: binaries, archives, Debian packages, container images, the Helm chart,
// the manual as a site, SBOMs, checksums and their signature. Run it with "make release" at the top of a clean checkout.
//
// Invariant: the files depend on the commit, the version of Go and the flags alone: not on the time, the user or the
// directory. The program with cgo, conclave-keeper, also depends on the C compiler.
//
// Start reading at run. build.go has the flags of the compiler, and the reasons for them.
package main

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

// A release is the state of one release build.
type release struct {
	source
	maintainer string
	work       string            // a temporary directory
	files      map[string][]byte // the artifacts, by name
}

func main() {
	var (
		out        = flag.String("out", "dist", "write into this `directory`, which must be new or have an earlier release")
		version    = flag.String("version", "", "the `version`, such as 1.2.0 (default: the commit's tag, or that in internal/runtime/version)")
		platforms  = flag.String("platforms", "linux/amd64 linux/arm64 darwin/arm64 darwin/amd64 windows/amd64", "the platforms to build for")
		key        = flag.String("key", "", "sign the checksums with the SSH key in this `file`")
		maintainer = flag.String("maintainer", "The Conclave project <conclave@example.org>", "the maintainer of the Debian packages")
		only       = flag.String("binary", "", "only build the binary of the first platform, into this `file`")
		site       = flag.String("site", "", "only build the manual's site, into this `directory`")
		root       = flag.String("image-root", "", "only write the image's files, with an empty binary, into this tar.gz `file`")
		debOf      = flag.String("deb-of", "", "only pack this `binary` for this machine as a Debian package, without manual pages; it needs -version")
	)
	flag.Parse()
	if *debOf != "" {
		exitOn(packBinary(*debOf, *version, *maintainer, *out))
		return
	}
	err := with(*version, *only == "" && *site == "" && *root == "", func(r *release) error {
		all, err := parsePlatforms(*platforms)
		switch {
		case err != nil:
			return err
		case *only != "":
			return r.compile(all[0], *only)
		case *root != "":
			files, err := r.imageRoot(nil, nil)
			if err != nil {
				return err
			}
			return os.WriteFile(*root, files, 0o644)
		case *site != "":
			files, err := r.site()
			return errors.Join(err, files.write(*site))
		}
		r.maintainer = *maintainer
		return r.run(all, *out, *key)
	})
	exitOn(err)
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// with prepares a release of the checkout, and cleans up after it.
func with(version string, mustBeClean bool, do func(*release) error) error {
	s, err := readSource(version, mustBeClean)
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "conclave-release-")
	if err != nil {
		return err
	}
	return errors.Join(do(&release{source: s, work: work, files: map[string][]byte{}}), os.RemoveAll(work))
}

func (r *release) run(platforms []platform, out, key string) error {
	if err := checkOut(out); err != nil {
		return err
	}
	if err := r.packSite(); err != nil {
		return err
	}
	host := platform{runtime.GOOS, runtime.GOARCH}
	own, err := r.conclave(host)
	if err != nil {
		return err
	}
	help, err := r.help(own.path)
	if err != nil {
		return err
	}
	for _, p := range platforms {
		built := own
		if p != host {
			if built, err = r.conclave(p); err != nil {
				return err
			}
		}
		if err := r.pack(built, help); err != nil {
			return err
		}
	}
	if host.system == "linux" && slices.Contains(platforms, host) {
		if err := r.packKeeper(host); err != nil {
			return err
		}
	}
	if err := r.chart(); err != nil {
		return err
	}
	return r.write(out, key)
}

const (
	checksums = "SHA256SUMS"
	// namespace binds a signature to releases, so that it is not valid for another purpose.
	namespace = "conclave-release"
)

// checkOut rejects a directory with other files than a release's, because it will be replaced.
func checkOut(out string) error {
	entries, err := os.ReadDir(out)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if !e.Type().IsRegular() || !strings.HasPrefix(e.Name(), "conclave") && !strings.HasPrefix(e.Name(), checksums) {
			return fmt.Errorf("%s contains %s, which is not part of a release: use another directory with -out", out, e.Name())
		}
	}
	return nil
}

// write writes all artifacts to a directory, with their checksums and the checksums' signature.
func (r *release) write(out, key string) error {
	var sums strings.Builder
	for _, name := range slices.Sorted(maps.Keys(r.files)) {
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(r.files[name]), name)
	}
	r.files[checksums] = []byte(sums.String())
	if err := errors.Join(os.RemoveAll(out), os.MkdirAll(out, 0o755)); err != nil {
		return err
	}
	for name, content := range r.files {
		if err := os.WriteFile(filepath.Join(out, name), content, 0o644); err != nil {
			return err
		}
	}
	fmt.Print(sums.String())
	if key == "" {
		fmt.Fprintln(os.Stderr, "release: NOT SIGNED: name an SSH key with 'make release KEY=FILE'")
		return nil
	}
	sign := exec.Command("ssh-keygen", "-Y", "sign", "-n", namespace, "-f", key, filepath.Join(out, checksums))
	sign.Stdin, sign.Stderr = os.Stdin, os.Stderr // it may ask for a passphrase
	if err := sign.Run(); err != nil {
		return fmt.Errorf("signing with %s: %w", key, err)
	}
	return nil
}

// output runs a command, and returns what it prints.
func output(cmd *exec.Cmd) (string, error) {
	var complaints strings.Builder
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args[:min(len(cmd.Args), 2)], " "), err, complaints.String())
	}
	return string(out), nil
}
