// Package image finds secrets in container images: in the files of every layer, even those that a later layer deletes, and in the
// configuration with its environment and build history.
//
//	registry, tar file or folder ── Image: configuration, layers ── from the top layer to the lowest ──► scanner
//
// An image is streamed and never extracted, so it can have any size. The top layer is read first, because it determines which
// lower files are still visible. Start reading at Source.
package image

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/content"
	"github.com/conclave-secrets/conclave/scan/fields"
)

// An Image is a configuration and its layers.
type Image struct {
	Config []byte  // JSON; nil: there is none
	Layers []Layer // the lowest first
	// Loose is true if the order of the layers is unknown.
	Loose bool
}

// A Layer is one layer of an image.
type Layer struct {
	ID string // its digest, or the name of its file
	// Open opens the layer as stored. fs.ErrNotExist means that the archive is truncated before it.
	Open func() (io.ReadCloser, error)
}

// A Source is one or more images.
type Source struct {
	Title string // "image:registry/shop:1.2"
	// Images opens the images, and reports unreadable parts to out.
	Images func(ctx context.Context, out scan.Out) ([]Image, error)
	// Passes reports whether a file is skipped. If nil, none is.
	Passes func(path string) bool
}

// Name implements scan.Source.
func (s *Source) Name() string { return s.Title }

// Read implements scan.Source.
func (s *Source) Read(ctx context.Context, out scan.Out) error {
	images, err := s.Images(ctx, out)
	if err != nil {
		return err
	}
	// Images in one file often share layers. A layer under the same upper layers is read only once.
	done := map[string]bool{}
	for _, image := range images {
		if err := configuration(out, image.Config); err != nil {
			return err
		}
		above, chain := overlay{}, ""
		for _, layer := range slices.Backward(image.Layers) {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}

			chain += layer.ID + " "
			if image.Loose {
				above, chain = overlay{}, layer.ID
			}
			read := &reader{ctx: ctx, out: out, layer: short(layer.ID), above: above, own: overlay{}, passes: s.Passes, again: done[chain]}
			done[chain] = true
			if err := read.open(layer); err != nil {
				return err
			}
			above.add(read.own)
		}
	}
	return nil
}

// short abbreviates a digest.
func short(id string) string {
	if hash, ok := strings.CutPrefix(id, "sha256:"); ok && len(hash) > 12 {
		return hash[:12]
	}
	return id
}

// A reader reads one layer.
type reader struct {
	ctx        context.Context
	out        scan.Out
	layer      string
	above, own overlay
	passes     func(string) bool
	again      bool // already scanned; only its file names are needed
}

func (r *reader) open(layer Layer) error {
	name := "layer " + r.layer
	packed, err := layer.Open()
	if errors.Is(err, fs.ErrNotExist) {
		r.out.Skip(name, "it is missing from the image, whose file may be truncated")
		return nil
	}
	if err != nil {
		return r.broken(name, err)
	}
	defer packed.Close()
	text, err := content.Unpack(packed)
	if err != nil {
		return r.broken(name, err)
	}
	defer text.Close()
	buffered := bufio.NewReaderSize(text, 64<<10)
	if head, err := buffered.Peek(1); err == nil && (head[0] == '{' || head[0] == '[') {
		// This is a build attestation, which can contain build arguments.
		return (&content.Reader{Out: r.out, Also: func(text io.Reader, at scan.Place) error {
			s := fields.Search{Out: r.out, Place: at, Rule: buildRule, Title: buildTitle}
			return s.File(text, func(names []string, n *fields.Node) error { return s.In(n, names...) })
		}}).Read(buffered, scan.Place{Path: "attestation.json", Layer: r.layer})
	}
	return r.files(name, tar.NewReader(buffered))
}

// broken reports an unreadable layer, unless the scan was canceled.
func (r *reader) broken(name string, err error) error {
	if r.ctx.Err() != nil {
		return context.Cause(r.ctx)
	}
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		err = errors.New("it is truncated")
	}
	r.out.Skip(name, fmt.Sprintf("it can be read only in part: %v", err))
	return nil
}

// configFiles matches configuration and credential files, in which field names find more than rules do.
var configFiles = lazyregexp.New(
	`(^|/)(\.env[^/]*|[^/]*\.env|\.npmrc|\.pypirc|\.my\.cnf|\.docker/config\.json|\.aws/credentials|\.kube/config|settings\.xml|application[^/]*\.(ya?ml|properties)|[^/]*_history)$`)

func (r *reader) files(name string, archive *tar.Reader) error {
	files := &content.Reader{Out: r.out, Depth: content.Depth, Also: func(text io.Reader, at scan.Place) error {
		if !configFiles.MatchString(at.Path) {
			return nil
		}
		s := fields.Search{Out: r.out, Place: at, Rule: "image-file-value", Title: "Secret-named value in a file of an image"}
		return s.File(text, func(names []string, n *fields.Node) error { return s.In(n, names...) })
	}}
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return r.broken(name, err)
		}
		file := strings.TrimPrefix(path.Clean("/"+h.Name), "/")
		r.own.note(file, h.Typeflag == tar.TypeDir)
		if h.Typeflag != tar.TypeReg || r.again || strings.HasPrefix(path.Base(file), whiteout) {
			continue
		}
		at := scan.Place{Path: scan.Path(file), Layer: r.layer, Gone: r.above.hides(file)}
		if r.passes != nil && r.passes(at.Path) {
			continue
		}
		if err := files.Read(archive, at); err != nil {
			return err
		}
	}
}
