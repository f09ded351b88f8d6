package image_test

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/conclave-secrets/conclave/scan/image"
	"github.com/conclave-secrets/conclave/scan/scantest"
)

// token is a different value in the form of a GitHub token for each n.
func token(n int) string { return fmt.Sprintf("%s%d", scantest.Token[:39], n) }

func tarOf(t *testing.T, files ...string) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for i := 0; i < len(files); i += 2 {
		if err := w.WriteHeader(&tar.Header{Name: files[i], Size: int64(len(files[i+1])), Mode: 0o600}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, files[i+1]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func gzipped(t *testing.T, data []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// planted is an image with a secret in every place that an image has, and what has to be found in it.
func planted(t *testing.T) (v1.Image, string) {
	t.Helper()
	packer, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	layers := []v1.Layer{
		static.NewLayer(gzipped(t, tarOf(t, "./app/deleted.txt", "\n"+token(1), "app/kept.txt", token(2), "old/in/folder.txt",
			token(3), "opaque/x.txt", token(4), "app/replaced.txt", token(5))), types.OCILayer),
		static.NewLayer(packer.EncodeAll(tarOf(t, "app/.wh.deleted.txt", "", ".wh.old", "", "opaque/.wh..wh..opq", "",
			"opaque/y.txt", token(6), "app/replaced.txt", "nothing", "app/.env", "DB_PASSWORD=of-a-file\n"), nil), types.OCILayerZStd),
	}
	img, err := mutate.AppendLayers(mutate.MediaType(mutate.ConfigMediaType(empty.Image, types.OCIConfigJSON), types.OCIManifestSchema1), layers...)
	if err != nil {
		t.Fatal(err)
	}
	file, err := img.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	file = file.DeepCopy()
	file.Architecture, file.OS = "amd64", "linux"
	file.Config = v1.Config{
		Env: []string{"PATH=/bin", "DB_PASSWORD=of-the-environment"}, Labels: map[string]string{"api_key": "of-a-label", "maintainer": "x"},
		Entrypoint: []string{"serve", "--token", "of-the-entry-point"}, Cmd: []string{"--password=of-the-command"},
	}
	file.History = []v1.History{
		{CreatedBy: "ARG NPM_TOKEN", EmptyLayer: true},
		{CreatedBy: "RUN |1 NPM_TOKEN=of-an-argument /bin/sh -c npm ci # buildkit"},
		{CreatedBy: "/bin/sh -c #(nop)  ENV DB_PASSWORD=of-the-environment", EmptyLayer: true},
	}
	if img, err = mutate.ConfigFile(img, file); err != nil {
		t.Fatal(err)
	}
	ids := make([]string, 2)
	for i, l := range layers {
		digest, err := l.Digest()
		if err != nil {
			t.Fatal(err)
		}
		ids[i] = digest.Hex[:12]
	}
	return img, strings.NewReplacer("LOW", ids[0], "TOP", ids[1]).Replace(fmt.Sprintf(`app/.env:1 image-file-value (medium): "of-a-file" at DB_PASSWORD in TOP
app/deleted.txt:2 github-pat (high): %q in LOW, gone
app/kept.txt:1 github-pat (high): %q in LOW
app/replaced.txt:1 github-pat (high): %q in LOW, gone
configuration:0 image-command (medium): "of-the-command" at CMD
configuration:0 image-command (medium): "of-the-entry-point" at ENTRYPOINT
configuration:2 image-build (medium): "of-an-argument" at build step
configuration:0 image-environment (medium): "of-the-environment" at ENV
configuration:0 image-label (medium): "of-a-label" at LABEL api_key
old/in/folder.txt:1 github-pat (high): %q in LOW, gone
opaque/x.txt:1 github-pat (high): %q in LOW, gone
opaque/y.txt:1 github-pat (high): %q in TOP
`, token(1), token(2), token(5), token(3), token(4), token(6)))
}

// same compares what was found without regard to the order of findings in the configuration, which have no lines.
func same(t *testing.T, got, want string) {
	t.Helper()
	sorted := func(text string) string { return strings.Join(slices.Sorted(strings.Lines(text)), "") }
	if got, want := sorted(got), sorted(want); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// The same is found in an image however it was saved.
func TestFormats(t *testing.T) {
	img, want := planted(t)
	dir := t.TempDir()
	write := func(name string, data []byte) string {
		scantest.Write(t, filepath.Join(dir, name), string(data))
		return filepath.Join(dir, name)
	}
	ref, err := name.NewTag("shop:1")
	if err != nil {
		t.Fatal(err)
	}
	var docker bytes.Buffer
	if err := tarball.Write(ref, img, &docker); err != nil {
		t.Fatal(err)
	}
	folder := filepath.Join(dir, "layout")
	if _, err := layout.Write(folder, mutate.AppendManifests(empty.Index, mutate.IndexAddendum{Add: img})); err != nil {
		t.Fatal(err)
	}
	for title, path := range map[string]string{
		"docker save":           write("docker.tar", docker.Bytes()),
		"docker save | gzip":    write("docker.tar.gz", gzipped(t, docker.Bytes())),
		"OCI layout":            folder,
		"OCI layout, as a file": write("oci.tar", tarOfFolder(t, folder)),
	} {
		t.Run(title, func(t *testing.T) { same(t, scantest.Find(t, image.Open(path, nil)), want) })
	}
}

// tarOfFolder packs a folder, with its lists at the end.
func tarOfFolder(t *testing.T, folder string) []byte {
	t.Helper()
	var files []string
	err := fs.WalkDir(os.DirFS(folder), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(filepath.Join(folder, path))
		files = append(files, path, string(text))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return tarOf(t, files...)
}

// The list of an image names all platforms, also those that docker has not saved. Parallel packers begin a layer with a
// frame that readers skip.
func TestAbsentPlatform(t *testing.T) {
	packer, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	layer := packer.EncodeAll(tarOf(t, "a.txt", token(1)), []byte("\x50\x2a\x4d\x18\x04\x00\x00\x00size"))
	path := filepath.Join(t.TempDir(), "shop.tar")
	scantest.Write(t, path, string(tarOf(t,
		"index.json", `{"manifests": [{"digest": "sha256:1", "platform": {"os": "linux", "architecture": "amd64"}},
			{"digest": "sha256:2", "platform": {"os": "linux", "architecture": "arm", "variant": "v7"}},
			{"digest": "sha256:3", "platform": {"os": "unknown", "architecture": "unknown"}}]}`,
		"blobs/sha256/1", `{"config": {"digest": "sha256:4"}, "layers": [{"digest": "sha256:5"}]}`,
		"blobs/sha256/4", "{}", "blobs/sha256/5", string(layer))))
	same(t, scantest.Find(t, image.Open(path, nil)), fmt.Sprintf("a.txt:1 github-pat (high): %q in sha256:5\n", token(1))+
		"skipped the image for linux/arm/v7: this file lists it, but does not contain it\n")
}

// Of a file that was cut off, everything before the cut is scanned, and the scan says what is missing.
func TestCutOff(t *testing.T) {
	filler := strings.Repeat("nothing\n", 5000)
	low, top := tarOf(t, "a.txt", token(1), "b.txt", filler), tarOf(t, "c.txt", token(2), "d.txt", filler, "e.txt", token(3))
	manifest := `[{"Config": "config.json", "Layers": ["low.tar", "top.tar"]}]`
	config := `{"config": {"Env": ["DB_PASSWORD=hunter2"]}}`
	const lost = "skipped cut.tar: the file is truncated or damaged; the part before that was scanned\n"
	half := len(top) - 10_000 // in d.txt
	for _, test := range []struct {
		title string
		files []string
		cut   int // from the end of the last file
		want  string
	}{
		{"list first", []string{"manifest.json", manifest, "config.json", config, "low.tar", string(low), "top.tar", string(top)}, len(top) - half, fmt.Sprintf(
			"a.txt:1 github-pat (high): %q in low\nc.txt:1 github-pat (high): %q in top\nconfiguration:0 image-environment (medium): "+
				"\"hunter2\" at ENV\n", token(1), token(2)) +
			lost + "skipped d.txt: it cannot be read: it is truncated\nskipped layer top: it can be read only in part: it is truncated\n"},
		{"a layer is missing", []string{"manifest.json", manifest, "low.tar", string(low)}, 0, fmt.Sprintf("a.txt:1 github-pat (high): %q in low\n", token(1)) +
			lost + "skipped layer top: it is missing from the image, whose file may be truncated\n"},
		{"list last", []string{"config.json", `{"rootfs": {}, ` + config[1:], "low.tar", string(low), "top.tar", string(top)}, len(top) - half, fmt.Sprintf(
			"a.txt:1 github-pat (high): %q in low\nc.txt:1 github-pat (high): %q in top\nconfiguration:0 image-environment (medium): "+
				"\"hunter2\" at ENV\n", token(1), token(2)) +
			lost + "skipped d.txt: it cannot be read: it is truncated\nskipped layer top: it can be read only in part: it is truncated\n"},
	} {
		t.Run(test.title, func(t *testing.T) {
			all := tarOf(t, test.files...)
			end := len(all) - 1024 // the end of a tar file is 1024 zeros
			last := test.files[len(test.files)-1]
			end -= (512 - len(last)%512) % 512
			if test.cut == 0 {
				end += 100
			}
			path := filepath.Join(t.TempDir(), "cut.tar")
			scantest.Write(t, path, string(all[:end-test.cut]))
			same(t, scantest.Find(t, image.Open(path, nil)), test.want)
		})
	}
}

// An image is loaded from a registry with the login that docker has stored, and of several platforms the one that was
// asked for, with its attestation.
func TestRegistry(t *testing.T) {
	img, want := planted(t)
	registry := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "me" || password != "of-docker" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		registry.ServeHTTP(w, r)
	}))
	defer server.Close()
	host := strings.TrimPrefix(server.URL, "http://")
	config := t.TempDir()
	t.Setenv("DOCKER_CONFIG", config)

	attestation, err := mutate.AppendLayers(mutate.MediaType(empty.Image, types.OCIManifestSchema1),
		static.NewLayer([]byte(`{"predicate": {"args": {"build-arg:API_TOKEN": "of-an-attestation"}}}`), "application/vnd.in-toto+json"))
	if err != nil {
		t.Fatal(err)
	}
	digest, err := img.Digest()
	if err != nil {
		t.Fatal(err)
	}
	layers, err := attestation.Layers()
	if err != nil {
		t.Fatal(err)
	}
	id, err := layers[0].Digest()
	if err != nil {
		t.Fatal(err)
	}
	index := mutate.AppendManifests(empty.Index,
		mutate.IndexAddendum{Add: empty.Image, Platform: &v1.Platform{OS: "linux", Architecture: "arm64"}},
		mutate.IndexAddendum{Add: img, Platform: &v1.Platform{OS: "linux", Architecture: "amd64"}},
		mutate.IndexAddendum{Add: attestation,
			Platform: &v1.Platform{OS: "unknown", Architecture: "unknown"}, Annotations: map[string]string{"vnd.docker.reference.digest": digest.String()}})
	ref, err := name.ParseReference(host + "/shop:1")
	if err != nil {
		t.Fatal(err)
	}
	if err := remote.WriteIndex(ref, index, remote.WithAuth(&authn.Basic{Username: "me", Password: "of-docker"})); err != nil {
		t.Fatal(err)
	}
	source, err := image.Pull(ref.Name(), "linux/amd64", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := source.Images(t.Context(), nil); err == nil {
		t.Error("the registry answers without a login")
	}
	scantest.Write(t, filepath.Join(config, "config.json"), fmt.Sprintf(`{"auths": {%q: {"username": "me", "password": "of-docker"}}}`, host))
	want += fmt.Sprintf("attestation.json:1 image-build (medium): \"of-an-attestation\" at predicate.args.build-arg:API_TOKEN in %s\n", id.Hex[:12])
	same(t, scantest.Find(t, source), want)
}
