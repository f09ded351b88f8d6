package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// An output is the contents of a file.
type output struct {
	File
	text   []byte
	append bool
}

// writeToFile records a file, which is written only if the whole template succeeds. rest is the contents, after optional flags.
func (e *execution) writeToFile(f File, mode string, rest []string) (err error) {
	if f.Mode, err = ParseMode(mode); err != nil || len(rest) == 0 || len(rest) > 2 {
		return safeError{errors.New(`writeToFile takes a path, a user, a group, a mode such as "0640", optional flags, and the contents`)}
	}
	flags, text := strings.Join(rest[:len(rest)-1], ""), rest[len(rest)-1]
	if strings.Contains(flags, "newline") {
		text += "\n"
	}
	next := output{f, []byte(text), strings.Contains(flags, "append")}
	if i := slices.IndexFunc(e.others, func(o output) bool { return o.Path == f.Path }); i >= 0 {
		if next.append {
			next.text, next.append = append(e.others[i].text, text...), e.others[i].append
		}
		e.others = slices.Delete(e.others, i, i+1)
	}
	e.others = append(e.others, next)
	size := 0
	for _, o := range e.others {
		size += len(o.text)
	}
	if size > maxText || len(e.others) > maxSecrets {
		return safeError{fmt.Errorf("writeToFile is limited to %d files and %d MiB", maxSecrets, maxText>>20)}
	}
	return nil
}

func (o output) write() (changed bool, err error) {
	var before []byte
	if o.append {
		if before, err = bounded.Limit(maxText).ReadFile(o.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
	}
	return o.File.write(append(before, o.text...))
}

// checkWritable checks a path that a template passed to writeToFile. Inline templates may write anywhere, because their author can
// also configure commands. A source file may have a less trusted author, so it writes only below WritableFolders. The path may come
// from a secret, so errors do not show it.
func (c Config) checkWritable(t Template, name string) error {
	if slices.Contains(strings.Split(filepath.ToSlash(name), "/"), "..") {
		return errors.New(`the path contains ".."`)
	}
	name, err := filepath.Abs(name)
	if err != nil {
		return err
	}
	if t.Source == "" {
		return checkNoLinks(name, filepath.Dir(filepath.Dir(name))) // as in consul-template: the file and its folder
	}
	for _, folder := range c.WritableFolders {
		if folder, err = filepath.Abs(folder); err != nil {
			return err
		}
		if below, err := filepath.Rel(folder, name); err == nil && filepath.IsLocal(below) {
			return checkNoLinks(name, folder)
		}
	}
	return errors.New("a template in a source file writes only below the folders in --allow-write")
}

// checkNoLinks checks that neither a file nor any of its folders below an ancestor is a symbolic link.
func checkNoLinks(name, ancestor string) error {
	for ; len(name) > len(ancestor); name = filepath.Dir(name) {
		if info, err := os.Lstat(name); err == nil && info.Mode().Type() == fs.ModeSymlink { // the write reports other errors
			return errors.New("the path leads through a symbolic link")
		}
	}
	return nil
}
