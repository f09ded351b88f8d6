// Package sshkeys is the inventory of authorized_keys files: which keys open which accounts, and which are weak, shared or without
// an owner. It changes nothing. Start reading at Inventory.
package sshkeys

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/internal/format/sshkey"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/scan"
)

// An Inventory has the keys of authorized_keys files. The zero value is empty.
type Inventory struct {
	// Skipped says which files and lines could not be read.
	Skipped []string

	keys map[string]*Key // by fingerprint
	read map[string]bool // by file
}

// A Key is a public key, with the accounts that accept it.
type Key struct {
	Fingerprint string    `json:"fingerprint"`
	Type        string    `json:"type"`
	Owners      []string  `json:"owners"` // the distinct comments
	Accounts    []Account `json:"accounts"`
	Problems    []string  `json:"problems"`

	weakness string
}

// An Account is a line that accepts a key.
type Account struct {
	Name    string   `json:"name"` // of the home directory, or of the file if a folder has one for each account
	File    string   `json:"file"`
	Line    int      `json:"line"`
	Options []string `json:"options,omitempty"` // only their names, because a command may contain a secret
}

func (a Account) String() string { return fmt.Sprintf("%s (%s:%d)", a.Name, a.File, a.Line) }

const maxFileBytes = 16 << 20

// fileNames are sshd's default names. A folder with such a name, or with .d after it, has a file for each account.
var fileNames = []string{"authorized_keys", "authorized_keys2", "authorized_keys.d"}

// AddPath reads a file, or the authorized_keys files below a folder.
func (v *Inventory) AddPath(ctx context.Context, root string) error {
	info, err := os.Stat(root)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		v.addFile(root)
		return nil
	}
	return filepath.WalkDir(root+string(filepath.Separator), func(path string, entry fs.DirEntry, err error) error { // the separator follows a link
		if err != nil {
			v.skip(path, err)
		} else if !entry.IsDir() && (slices.Contains(fileNames, entry.Name()) || slices.Contains(fileNames, filepath.Base(filepath.Dir(path)))) {
			v.addFile(path)
		}
		return context.Cause(ctx)
	})
}

// AddHost reads the usual files of the host whose file system is at root: those of the accounts in /etc/passwd and in /home, and
// those in /etc/ssh.
func (v *Inventory) AddHost(ctx context.Context, root string) error {
	passwd, err := bounded.Data.ReadFile(filepath.Join(root, "etc/passwd"))
	if err != nil {
		v.skip(filepath.Join(root, "etc/passwd"), err)
	}
	folders := []string{"etc/ssh"}
	for line := range strings.Lines(string(passwd)) {
		if fields := strings.Split(line, ":"); len(fields) == 7 {
			folders = append(folders, fields[5]+"/.ssh")
		}
	}
	for _, homes := range []string{"home", "Users"} { // accounts from a directory service are not in passwd
		entries, err := os.ReadDir(filepath.Join(root, homes))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			v.skip(filepath.Join(root, homes), err)
		}
		for _, e := range entries {
			if !e.Type().IsRegular() {
				folders = append(folders, homes+"/"+e.Name()+"/.ssh")
			}
		}
	}
	for i := range folders {
		folders[i] = filepath.Join(root, folders[i])
	}
	for _, folder := range sliceops.SortedSet(folders) {
		err := v.AddPath(ctx, folder)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		} else if errors.Is(err, fs.ErrPermission) {
			v.skip(folder, err)
		}
	}
	return nil
}

func (v *Inventory) skip(path string, err error) {
	if inner := new(fs.PathError); errors.As(err, &inner) {
		err = inner.Err
	}
	v.Skipped = append(v.Skipped, scan.Path(path)+": "+err.Error())
}

func readText(path string) (string, error) {
	if info, err := os.Stat(path); err != nil {
		return "", err
	} else if !info.Mode().IsRegular() || info.Size() > maxFileBytes {
		return "", errors.New("it is not a regular file of at most 16 MiB")
	}
	raw, err := bounded.Data.ReadFile(path)
	if err != nil {
		return "", err
	}
	if text, err := textfile.Text(raw); err == nil {
		return text, nil
	}
	return string(raw), nil // sshd accepts comments in any encoding
}

func (v *Inventory) addFile(path string) {
	if v.keys == nil {
		v.keys, v.read = map[string]*Key{}, map[string]bool{}
	}
	if path = filepath.Clean(path); v.read[path] {
		return
	}
	v.read[path] = true
	text, err := readText(path)
	if err != nil {
		v.skip(path, err)
	}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		public, comment, options, _, err := ssh.ParseAuthorizedKey([]byte(line))
		if err != nil {
			v.skip(fmt.Sprintf("%s:%d", path, i+1), errors.New("it is not an SSH public key of a known type"))
			continue
		}
		account := Account{Name: scan.Path(accountOf(path)), File: scan.Path(path), Line: i + 1}
		for _, option := range options {
			name, _, _ := strings.Cut(option, "=")
			account.Options = append(account.Options, strings.ToLower(name))
		}
		v.add(public, scan.Path(comment), account)
	}
}

func accountOf(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	dir := filepath.Dir(path)
	switch {
	case filepath.Base(dir) == ".ssh":
		return filepath.Base(filepath.Dir(dir))
	case slices.Contains(fileNames, filepath.Base(path)):
		return filepath.Base(dir)
	}
	return filepath.Base(path)
}

func (v *Inventory) add(public ssh.PublicKey, owner string, account Account) {
	fingerprint := ssh.FingerprintSHA256(public)
	k := v.keys[fingerprint]
	if k == nil {
		k = &Key{Fingerprint: fingerprint, Type: public.Type(), Owners: []string{}, weakness: sshkey.Weakness(public)}
		v.keys[fingerprint] = k
	}
	k.Accounts = append(k.Accounts, account)
	if owner != "" && !slices.Contains(k.Owners, owner) {
		k.Owners = append(k.Owners, owner)
	}
}

// problems does not count a CA key as shared or ownerless, because its certificates name their owners.
func (k *Key) problems() []string {
	problems, names := []string{}, map[string]bool{}
	for _, a := range k.Accounts {
		if !slices.Contains(a.Options, "cert-authority") {
			names[a.Name] = true
		}
	}
	if k.weakness != "" {
		problems = append(problems, "weak: "+k.weakness)
	}
	if len(names) > 1 || len(names) > 0 && len(k.Owners) > 1 {
		problems = append(problems, "shared")
	}
	if len(names) > 0 && len(k.Owners) == 0 {
		problems = append(problems, "no owner")
	}
	return problems
}

// Keys returns all keys, those with the most problems first.
func (v *Inventory) Keys() []*Key {
	keys := []*Key{}
	for _, fingerprint := range slices.Sorted(maps.Keys(v.keys)) {
		k := v.keys[fingerprint]
		k.Problems = k.problems()
		keys = append(keys, k)
	}
	slices.SortStableFunc(keys, func(a, b *Key) int { return len(b.Problems) - len(a.Problems) })
	return keys
}

// Opens returns the accounts that accept a private key. known is false if its public key cannot be derived. An encrypted key in
// OpenSSH's format shows its public key, but one in PEM does not.
func (v *Inventory) Opens(private []byte) (accounts []Account, known bool) {
	var lines []string // a key in YAML or in code is indented
	for line := range strings.Lines(string(textfile.PEM(private))) {
		lines = append(lines, strings.TrimSpace(line))
	}
	var public ssh.PublicKey
	if signer, err := ssh.ParsePrivateKey([]byte(strings.Join(lines, "\n"))); err == nil {
		public = signer.PublicKey()
	} else if encrypted, ok := errors.AsType[*ssh.PassphraseMissingError](err); ok {
		public = encrypted.PublicKey
	}
	if public == nil {
		return nil, false
	}
	if k := v.keys[ssh.FingerprintSHA256(public)]; k != nil {
		accounts = k.Accounts
	}
	return accounts, true
}
