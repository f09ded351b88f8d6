package tokenfile

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/conclave-secrets/conclave/internal/command/outfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// The last login is in the token's directory, where earlier releases and scripts read it. Each other one has a directory below logins/.

// A Login is what is stored for one cluster. Its token may be missing.
type Login struct {
	Cluster
	Method  string   `json:"method,omitempty"` // "": a browser
	Mount   string   `json:"mount,omitempty"`
	Args    []string `json:"arguments,omitempty"` // none is secret
	Folders []string `json:"folders,omitempty"`   // in which it is the default

	TokenFile string `json:"-"`
}

// Env looks up a variable of the process.
type Env = func(name string) (value string, set bool)

func (l Login) file() string { return filepath.Join(filepath.Dir(l.TokenFile), ClusterFile) }

// Read returns the login of a token file. It has no addresses if none was recorded.
func Read(tokenFile string) (Login, error) {
	l := Login{TokenFile: tokenFile}
	text, err := bounded.Config.ReadFile(l.file())
	if tokenFile == "" || errors.Is(err, fs.ErrNotExist) {
		return l, nil
	} else if err == nil {
		err = json.Unmarshal(text, &l)
	}
	if err != nil {
		return Login{TokenFile: tokenFile}, fmt.Errorf("reading the cluster of the last login in %s: %w", l.file(), err)
	}
	return l, nil
}

// Save writes everything but the token.
func (l Login) Save() error {
	text, err := json.Marshal(l)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(l.file()), 0o700)
	}
	if err != nil {
		return err
	}
	return outfile.Write(l.file(), append(text, '\n'))
}

// RecordMethod stores how the user of a token file logs in, so that 'conclave login' can repeat it. No argument may be secret.
func RecordMethod(tokenFile, method, mount string, args []string) error {
	l, err := Read(tokenFile)
	if err != nil {
		return err
	}
	l.Method = method
	l.Mount = mount
	l.Args = args
	return l.Save()
}

// CAFileFor returns the CA file of the last login whose cluster has all these addresses, or "".
func CAFileFor(env Env, addresses []string) string {
	if len(addresses) == 0 {
		return ""
	}
	all, _ := All(env) // a damaged login has no addresses
	for _, l := range all {
		if l.is(env, Cluster{Addresses: addresses}) {
			return l.CAFile
		}
	}
	return ""
}

// All returns the logins, the last one first. One that is damaged has no addresses, and is also reported.
func All(env Env) ([]Login, error) {
	last, err := Read(TokenFile(env))
	all, dir := []Login{last}, Beside(env, "logins")
	others, _ := os.ReadDir(dir) // most users have none
	for _, entry := range others {
		if entry.IsDir() {
			l, failure := Read(filepath.Join(dir, entry.Name(), "token"))
			all, err = append(all, l), cmp.Or(err, failure)
		}
	}
	return all, err
}

// Default returns the login of the working directory, or else the last one.
func Default(env Env) (Login, error) {
	all, err := All(env)
	for dir, below := folder("."), ""; dir != below; dir, below = filepath.Dir(dir), dir {
		if i := slices.IndexFunc(all, func(l Login) bool { return slices.Contains(l.Folders, dir) }); i >= 0 {
			return all[i], err
		}
	}
	return all[0], err
}

// folder returns the real path of a directory, or "" if it is gone.
func folder(dir string) string {
	dir, _ = filepath.Abs(dir)
	dir, _ = filepath.EvalSymlinks(dir)
	return dir
}

// For returns the token file for a cluster, or "" if there is no login there. A token that no login has written applies anywhere.
func For(env Env, target Cluster) string {
	all, err := All(env)
	for _, l := range all {
		if l.Addresses != nil && target.Addresses != nil && l.is(env, target) {
			return l.TokenFile
		}
	}
	if all[0].Addresses == nil && err == nil {
		return all[0].TokenFile
	}
	return ""
}

// Switch makes a cluster that of the last login. Its token is removed if its addresses have changed, because nothing has verified those yet.
func Switch(env Env, to Cluster) error {
	last, _ := Read(TokenFile(env)) // a login replaces a damaged one
	next, _ := Read(For(env, to))
	if next.TokenFile != last.TokenFile {
		if err := last.move(filepath.Join(Beside(env, "logins"), rand.Text(), "token")); err != nil {
			return err
		}
		if err := next.move(last.TokenFile); err != nil {
			return err
		}
	}
	if !slices.Equal(next.Addresses, to.Addresses) {
		if err := unlessMissing(os.Remove(last.TokenFile)); err != nil {
			return err
		}
	}
	next.Cluster, next.TokenFile = to, last.TokenFile
	return next.Save()
}

// move never leaves a token without its cluster.
func (l Login) move(tokenFile string) error {
	old := l
	l.TokenFile = tokenFile
	if l.Addresses == nil {
		return nil
	}
	if err := unlessMissing(os.Remove(tokenFile)); err != nil {
		return err
	}
	if err := l.Save(); err != nil {
		return err
	}
	if err := unlessMissing(os.Rename(old.TokenFile, tokenFile)); err != nil {
		return err
	}
	defer os.Remove(filepath.Dir(old.TokenFile)) // only if it is empty
	return os.Remove(old.file())
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// BindFolder makes one login the default in a directory and below it.
func BindFolder(env Env, tokenFile, dir string) error {
	all, err := All(env)
	dir = folder(dir)
	for _, l := range all {
		l.Folders = sliceops.Remove(l.Folders, dir)
		if l.TokenFile == tokenFile {
			l.Folders = append(l.Folders, dir)
		}
		if l.Addresses != nil {
			err = errors.Join(err, l.Save())
		}
	}
	return err
}
