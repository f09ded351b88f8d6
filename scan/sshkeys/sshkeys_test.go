package sshkeys

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

func privateKey(seed byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize))
}

// The inventory of a host has each key once, with its problems, and finds the accounts that a private key opens.
func TestHost(t *testing.T) {
	line := func(key any, comment string) string {
		public, err := ssh.NewPublicKey(key)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(public))) + " " + comment + "\r\n"
	}
	shared, ca, root := privateKey(1).Public(), privateKey(2).Public(), t.TempDir()
	for name, text := range map[string]string{
		"etc/passwd":                       "deploy:x:1:1::/srv/deploy:/bin/sh\nann:x:2:2::/home/ann:/bin/sh\n",
		"srv/deploy/.ssh/authorized_keys":  `command="run --password x",no-pty ` + line(shared, "ann@laptop") + "cert-authority " + line(ca, ""),
		"home/ann/.ssh/authorized_keys":    "\ufeff" + line(shared, "ann@laptop") + "# old\n\nnonsense\n" + line(privateKey(3).Public(), "ann@desk"),
		"home/bob/.ssh/authorized_keys2":   line(&rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(1), 1023), E: 65537}, "") + "cert-authority " + line(ca, ""),
		"etc/ssh/authorized_keys.d/backup": line(privateKey(4).Public(), ""),
		"home/ann/.ssh/id_ed25519.pub":     line(privateKey(5).Public(), ""),
	} {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	var v Inventory
	if err := v.AddHost(t.Context(), root); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, k := range v.Keys() {
		text := fmt.Sprint(k.Problems, k.Owners)
		for _, a := range k.Accounts {
			text += fmt.Sprint(" ", a.Name, a.Options)
		}
		got = append(got, text)
	}
	want := []string{"[] [] bob[cert-authority] deploy[cert-authority]", "[] [ann@desk] ann[]", "[no owner] [] backup[]",
		"[shared] [ann@laptop] ann[] deploy[command no-pty]", "[weak: an RSA key of 1024 bits no owner] [] bob[]"}
	slices.Sort(got)
	if !slices.Equal(got, want) || len(v.Skipped) != 1 || !strings.Contains(v.Skipped[0], "authorized_keys:4") {
		t.Errorf("got %q, want %q; skipped: %q", got, want, v.Skipped)
	}

	plain, err := ssh.MarshalPrivateKey(privateKey(1), "")
	encrypted, encryptErr := ssh.MarshalPrivateKeyWithPassphrase(privateKey(1), "", []byte("p"))
	if err := errors.Join(err, encryptErr); err != nil {
		t.Fatal(err)
	}
	text := string(pem.EncodeToMemory(plain))
	indented, escaped := strings.ReplaceAll(text, "\n", "\n    "), strings.ReplaceAll(text, "\n", `\n`)
	for i, leaked := range []string{text, string(pem.EncodeToMemory(encrypted)), indented, escaped} {
		if accounts, known := v.Opens([]byte(leaked)); !known || len(accounts) != 2 {
			t.Errorf("form %d opens %v", i, accounts)
		}
	}
}
