package main

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// imageUser is numeric, so that Kubernetes can see that it is not root.
const imageUser = 65532

// imageConfig matches the Dockerfile.
func (r *release) imageConfig() v1.Config {
	return v1.Config{
		User:         fmt.Sprintf("%d:%[1]d", imageUser),
		Env:          []string{"PATH=/usr/bin"},
		Entrypoint:   []string{"/usr/bin/conclave"},
		Cmd:          []string{"--help"},
		ExposedPorts: map[string]struct{}{"8200/tcp": {}, "8201/tcp": {}, "8202/tcp": {}, "8202/udp": {}, "8210/tcp": {}},
		Labels: map[string]string{
			"org.opencontainers.image.title":    "Conclave",
			"org.opencontainers.image.licenses": "Apache-2.0",
			"org.opencontainers.image.source":   "https://" + module,
			"org.opencontainers.image.version":  r.version,
		},
	}
}

// imageRoot returns the image's files, as a gzipped tar file.
func (r *release) imageRoot(binary, licences []byte) ([]byte, error) {
	return tree{
		"usr/bin/conclave":                  {content: binary, perm: executable},
		"usr/share/doc/conclave/LICENSES":   {content: licences},
		"etc/ssl/certs/ca-certificates.crt": {content: publicCAs()},
		"etc/passwd":                        {content: fmt.Appendf(nil, "conclave:x:%d:%[1]d::/var/lib/conclave:/nonexistent\n", imageUser)},
		"etc/group":                         {content: fmt.Appendf(nil, "conclave:x:%d:\n", imageUser)},
		"tmp/":                              {perm: 0o1777},
		"var/lib/conclave/":                 {perm: 0o700, owner: imageUser},
	}.tarGz(".", r.time)
}

// image returns the container image for a platform, as an OCI archive.
func (r *release) image(p platform, binary, licences []byte) ([]byte, error) {
	root, err := r.imageRoot(binary, licences)
	if err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(root)), nil }
	layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	created := v1.Time{Time: r.time}
	image := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	image, err = mutate.ConfigFile(image, &v1.ConfigFile{OS: p.system, Architecture: p.processor, Created: created,
		RootFS: v1.RootFS{Type: "layers"}, Config: r.imageConfig()})
	if err != nil {
		return nil, err
	}
	if image, err = mutate.Append(image, mutate.Addendum{Layer: layer, History: v1.History{Created: created, CreatedBy: "make release"}}); err != nil {
		return nil, err
	}
	return r.ociArchive(p, image)
}

func (r *release) ociArchive(p platform, image v1.Image) ([]byte, error) {
	dir, err := layout.Write(filepath.Join(r.work, "image-"+p.processor), empty.Index)
	if err != nil {
		return nil, err
	}
	name := "localhost/conclave:" + r.version
	names := map[string]string{"org.opencontainers.image.ref.name": r.version, "io.containerd.image.name": name}
	if err := dir.AppendImage(image, layout.WithAnnotations(names), layout.WithPlatform(v1.Platform{OS: p.system, Architecture: p.processor})); err != nil {
		return nil, err
	}
	files, err := readTree(string(dir))
	if err != nil {
		return nil, err
	}
	// Without containerd's image store, "docker load" reads manifest.json instead of the OCI index.
	manifest, err := image.Manifest()
	if err != nil {
		return nil, err
	}
	blob := func(d v1.Descriptor) string { return "blobs/sha256/" + d.Digest.Hex }
	forDocker, err := json.Marshal(tarball.Manifest{{Config: blob(manifest.Config), RepoTags: []string{name}, Layers: []string{blob(manifest.Layers[0])}}})
	if err != nil {
		return nil, err
	}
	files["manifest.json"] = file{content: forDocker}
	return files.tar("", r.time)
}

// publicCAs returns Mozilla's root certificates as go.mod pins them, so that the image does not depend on the build
// machine. Partly distrusted roots are left out, because PEM cannot express their constraints.
func publicCAs() (all []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return all
}
