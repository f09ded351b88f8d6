package main

import (
	"bytes"
	"crypto/md5"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// deb builds a Debian package from the files under /usr, the systemd unit, and deploy/debian/NAME, where DEBIAN has the control
// files and the rest is installed as is. It does not use dpkg-deb, whose compressed output differs between versions.
func (r *release) deb(p program, usr tree) error {
	given, err := readTree("deploy/debian/" + p.name)
	if err != nil {
		return err
	}
	version := strings.Replace(r.version, "-", "~", 1) // so that a release candidate sorts before its release
	data, control := tree{}, tree{}
	for name, f := range usr {
		data["usr/"+name] = f
	}
	for name, f := range given {
		if name, ok := strings.CutPrefix(name, "DEBIAN/"); ok {
			if bytes.HasPrefix(f.content, []byte("#!")) {
				f.perm = executable
			}
			control[name] = f
		} else {
			data[name] = f
		}
	}
	if unit, err := os.ReadFile("deploy/systemd/" + p.name + ".service"); err == nil {
		data["lib/systemd/system/"+p.name+".service"] = file{content: unit}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	changes := fmt.Sprintf("%s (%s) stable; urgency=medium\n\n  * Release %s.\n\n -- %s  %s\n", p.name, version, r.version,
		r.maintainer, r.time.Format(time.RFC1123Z))
	data["usr/share/doc/"+p.name+"/changelog.gz"] = file{content: compress([]byte(changes))}

	var sums, settings strings.Builder
	kibibytes := 0
	for _, name := range data.paths() {
		f, isFile := data[name]
		kibibytes += 1 + len(f.content)/1024
		switch {
		case isFile && strings.HasPrefix(name, "etc/"):
			fmt.Fprintf(&settings, "/%s\n", name)
		case isFile:
			fmt.Fprintf(&sums, "%x  %s\n", md5.Sum(f.content), name) // dpkg --verify supports only MD5
		}
	}
	control["md5sums"] = file{content: []byte(sums.String())}
	if settings.Len() > 0 {
		control["conffiles"] = file{content: []byte(settings.String())}
	}
	control["control"] = file{content: fmt.Appendf(nil, "Package: %s\nVersion: %s\nArchitecture: %s\nMaintainer: %s\nInstalled-Size: %d\n%s",
		p.name, version, p.processor, r.maintainer, kibibytes, control["control"].content)}

	packed := bytes.NewBufferString("!<arch>\n")
	add := func(name string, content []byte) {
		fmt.Fprintf(packed, "%-16s%-12d%-6d%-6d%-8s%-10d`\n%s%s", name, r.time.Unix(), 0, 0, "100644", len(content), content, "\n"[:len(content)%2])
	}
	add("debian-binary", []byte("2.0\n"))
	for _, part := range []struct {
		name string
		tree
	}{{"control.tar.gz", control}, {"data.tar.gz", data}} {
		content, err := part.tarGz(".", r.time)
		if err != nil {
			return err
		}
		add(part.name, content)
	}
	r.files[fmt.Sprintf("%s_%s_%s.deb", p.name, r.version, p.processor)] = packed.Bytes()
	return nil
}

// packBinary writes the Debian package of an existing binary into the directory out. It takes the other files from deploy/ in the
// current directory, which need not be a git checkout. Tests install such packages, also of earlier releases.
func packBinary(path, version, maintainer, out string) error {
	if !semantic.MatchString(version) {
		return fmt.Errorf("-deb-of needs a -version like 1.2.0, not %q", version)
	}
	binary, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	r := &release{source: source{version, time.Now().UTC()}, maintainer: maintainer, files: map[string][]byte{}}
	p := program{platform: platform{"linux", runtime.GOARCH}, name: "conclave"}
	if err := r.deb(p, tree{"bin/conclave": {content: binary, perm: executable}}); err != nil {
		return err
	}
	for name, content := range r.files {
		if err := os.WriteFile(filepath.Join(out, name), content, 0o644); err != nil {
			return err
		}
	}
	return nil
}
