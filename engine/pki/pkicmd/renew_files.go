package pkicmd

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/internal/command/outfile"
	"github.com/conclave-secrets/conclave/internal/command/renewal"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// hostFiles are the flags that name the files of "pki renew".
type hostFiles struct{ certFile, keyFile, pkcs12File, passwordFile string }

// A hostFile is a file with a certificate, a key or both.
type hostFile struct {
	outfile.Target
	hasChain, hasKey, pkcs12 bool
	before                   []byte         // nil: it does not exist
	contents                 renewal.Bundle // of before
}

// openFiles are the files as they are now. The first has the certificate.
type openFiles struct {
	all      []*hostFile
	password string
}

// open reads the files, and checks that they may be replaced.
func (h hostFiles) open(commonName string) (*openFiles, error) {
	files := &openFiles{}
	if h.passwordFile != "" {
		text, err := bounded.PEM.ReadFile(h.passwordFile)
		if err == nil {
			text, err = textfile.Decode(text)
		}
		if err != nil {
			return nil, exit.UsageError("Save the password in that file, as one line.", "cannot read --pkcs12-password-file: %w", err)
		}
		files.password = strings.TrimRight(string(text), "\r\n")
	}
	for _, f := range []*hostFile{{Path: h.certFile, hasChain: true}, {Path: h.keyFile, hasKey: true},
		{Path: h.pkcs12File, hasChain: true, hasKey: true, pkcs12: true}} {
		if f.Path == "" {
			continue
		}
		if err := f.resolve(); err != nil {
			return nil, err
		}
		if err := f.read(files.password, commonName); err != nil {
			return nil, exit.UsageError("Check --cert-file, --key-file and --pkcs12-file. To replace the file, delete it first.", "%w", err)
		}
		switch at := slices.IndexFunc(files.all, func(other *hostFile) bool { return other.Path == f.Path }); {
		case at < 0:
			files.all = append(files.all, f)
		case f.pkcs12:
			return nil, exit.UsageError("Leave out --cert-file and --key-file if you need no PEM files.", "--pkcs12-file must be a file of its own")
		default:
			files.all[at], f.hasChain = f, true
		}
	}
	return files, nil
}

// resolve follows links, and chooses the mode. Others may read a new certificate file, but never a key.
func (f *hostFile) resolve() (err error) {
	if f.Target, err = outfile.At(f.Path); err != nil {
		return exit.UsageError("Create its folder, and allow this user to write there.", "a file cannot be written: %w", err)
	}
	if !f.Ordinary() {
		return exit.UsageError("Name files, not folders or devices.", "--cert-file and --key-file must be regular files, and so must --pkcs12-file")
	}
	if !f.hasKey {
		f.Mode = 0o644
	}
	f.Keep()
	if f.hasKey {
		f.Mode &^= 0o007
	}
	return nil
}

// read rejects a file that has other contents than it should, or that has only CA certificates. "openssl req -x509" marks a placeholder
// as a CA, so one with the server's name may be replaced.
func (f *hostFile) read(password, commonName string) (err error) {
	f.before, err = bounded.PEM.ReadFile(f.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && len(bytes.TrimSpace(f.before)) == 0:
		return nil
	case err != nil:
		return err
	}
	text, block := f.before, "CERTIFICATE"
	if f.hasKey {
		block = "PRIVATE KEY"
	}
	if f.pkcs12 {
		if text, err = keyStoreAsPEM(f.before, password); err != nil {
			return fmt.Errorf("%s exists, and cannot be replaced: %w", f.Path, err)
		}
	}
	f.contents = renewal.ParseBundle(text)
	switch cas := f.contents.CAs; {
	case !bytes.Contains(textfile.PEM(text), []byte(block+"-----")):
		return fmt.Errorf("%s exists, and has no %s", f.Path, strings.ToLower(block))
	case len(f.contents.Leaves) > 0 || len(cas) == 0:
	case len(cas) > 1 || !bytes.Equal(cas[0].RawSubject, cas[0].RawIssuer):
		return fmt.Errorf("%s has the certificate of a CA", f.Path)
	case !renewal.HasNames(cas[0], commonName):
		return fmt.Errorf("%s has the certificate of a CA, or a placeholder that is marked as one and is not for %s", f.Path, commonName)
	}
	return nil
}

func keyStoreAsPEM(file []byte, password string) ([]byte, error) {
	if !certfile.IsPKCS12(file) {
		return nil, errors.New("it is not a PKCS #12 file")
	}
	if certfile.HasAlias(file) {
		return nil, errors.New("it has named entries, which would be lost; the key in a new file has the alias 1, and trusted certificates need a file of their own")
	}
	contents, err := certfile.Open(file, password)
	if err != nil {
		return nil, err
	}
	if len(contents.Keys) > 1 {
		return nil, errors.New("it has several private keys")
	}
	return contents.PEM()
}

// installed returns the certificate with its chain. It is empty unless all files have that certificate or its key.
func (files *openFiles) installed() renewal.Bundle {
	first := files.all[0].contents
	if len(first.Leaves) == 0 || slices.ContainsFunc(files.all, func(f *hostFile) bool {
		return f.hasKey && f.contents.KeyOf(first.Leaves[0]) == nil || f.hasChain && !slices.ContainsFunc(f.contents.Leaves, first.Leaves[0].Equal)
	}) {
		return renewal.Bundle{}
	}
	return first
}

// write replaces all files, or none. A crash in between leaves files that do not match, which the next run replaces.
func (files *openFiles) write(chain, key []byte) error {
	for n, f := range slices.Backward(files.all) {
		text, err := f.encode(chain, key, files.password)
		if err == nil {
			err = f.Write(text)
		}
		if err == nil {
			continue
		}
		for _, written := range files.all[n+1:] {
			if written.before != nil {
				err = errors.Join(err, written.Write(written.before))
			}
		}
		return err
	}
	return nil
}

func (f *hostFile) encode(chain, key []byte, password string) ([]byte, error) {
	switch both := slices.Concat(chain, key); {
	case !f.hasKey:
		return chain, nil
	case !f.hasChain:
		return key, nil
	case !f.pkcs12:
		return both, nil
	default:
		contents, err := certfile.Parse(both)
		if err != nil {
			return nil, err
		}
		return contents.PKCS12(password)
	}
}

// instance identifies these files on this host, so that the CA knows which certificate a new one replaces. Hosts may have the same name,
// so a digest includes the machine's id.
func (files *openFiles) instance() (string, error) {
	host, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("reading the host name: %w", err)
	}
	id, _ := bounded.PEM.ReadFile("/etc/machine-id") // only some systems have one
	place := host + ":" + files.all[0].Path
	sum := sha256.Sum256(append(id, place...))
	readable := strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, place)
	return fmt.Sprintf("%.200s#%x", readable, sum[:4]), nil
}
