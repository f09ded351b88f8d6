package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"
)

// A tree has files by their paths.
type tree map[string]file

type file struct {
	content    []byte
	executable bool
}

func (f file) mode() fs.FileMode {
	if f.executable {
		return 0o755
	}
	return 0o644
}

// paths lists files and folders, each folder before what is in it. Those of folders end in a slash.
func (t tree) paths() []string {
	all := map[string]bool{}
	for name := range t {
		all[name] = true
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			all[dir+"/"] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// tarGz packs a tree below a folder. All files belong to root.
func (t tree) tarGz(folder string, at time.Time) ([]byte, error) {
	var packed bytes.Buffer
	w := tar.NewWriter(&packed)
	for _, name := range append([]string{""}, t.paths()...) {
		header := &tar.Header{Name: folder + "/" + name, Typeflag: tar.TypeDir, Mode: 0o755, ModTime: at, Uname: "root", Gname: "root", Format: tar.FormatGNU}
		f, isFile := t[name]
		if isFile {
			header.Typeflag, header.Mode, header.Size = tar.TypeReg, int64(f.mode()), int64(len(f.content))
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.content); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return compress(packed.Bytes()), err
}

func (t tree) zip(folder string, at time.Time) ([]byte, error) {
	var packed bytes.Buffer
	w := zip.NewWriter(&packed)
	for _, name := range t.paths() {
		if strings.HasSuffix(name, "/") {
			continue
		}
		header := &zip.FileHeader{Name: folder + "/" + name, Method: zip.Deflate, Modified: at}
		header.SetMode(t[name].mode())
		into, err := w.CreateHeader(header)
		if err != nil {
			return nil, err
		}
		if _, err := into.Write(t[name].content); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return packed.Bytes(), err
}

// compress is gzip without a name and a time.
func compress(content []byte) []byte {
	var packed bytes.Buffer
	level := gzip.BestCompression // which Debian asks for of manuals
	if len(content) > 1<<20 {
		level = gzip.DefaultCompression // five times as fast, and a hundredth larger
	}
	w, err := gzip.NewWriterLevel(&packed, level)
	if err == nil {
		_, err = w.Write(content)
		err = errors.Join(err, w.Close())
	}
	if err != nil {
		panic(err) // the level is valid, and a buffer takes everything
	}
	return packed.Bytes()
}
