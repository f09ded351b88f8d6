package ssh

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

func TestPublicKeyFormats(t *testing.T) {
	ca := newCA(t)
	blob := strings.Fields(ca.userKey)[1]
	const begin, end = "---- BEGIN SSH2 PUBLIC KEY ----\n", "\n---- END SSH2 PUBLIC KEY ----\n"
	file := begin + "Subject: ann\nComment: \"a long \\\ncomment\\\nAAAA\"\n" + blob[:40] + "\n" + blob[40:] + end
	for _, text := range []string{blob, blob[:40] + "\n  " + blob[40:], begin + blob + end, file,
		"\ufeff" + strings.ReplaceAll(file, "\n", "\r\n"), strings.ReplaceAll(file, "\n", "\r")} {
		if got := ca.certificate(ca.sign(object{"public_key": text})).Key; !bytes.Equal(got.Marshal(), ca.parse(ca.userKey).Marshal()) {
			t.Errorf("%q: another key was signed", text)
		}
	}
	for _, text := range []string{begin + blob, begin + end, file + file, begin + blob[4:] + end} {
		ca.sign(object{"public_key": text}).Invalid("not one SSH public key")
	}
	ca.Write("revoke", object{"public_key": file}).OK()
	ca.sign(nil).Invalid("this key is revoked")
}

func TestKeyThatOpenSSHExports(t *testing.T) {
	keygen, ca, file := testenv.Program(t, "ssh-keygen"), newCA(t), filepath.Join(t.TempDir(), "key.pub")
	if err := os.WriteFile(file, []byte(ca.userKey), 0o600); err != nil {
		t.Fatal(err)
	}
	text, err := exec.Command(keygen, "-e", "-f", file).Output()
	if err != nil {
		t.Fatal(err)
	}
	if got := ca.certificate(ca.sign(object{"public_key": string(text)})).Key; !bytes.Equal(got.Marshal(), ca.parse(ca.userKey).Marshal()) {
		t.Errorf("%q: another key was signed", text)
	}
}

func TestMapsAsListsOfMaps(t *testing.T) {
	ca := newCA(t)
	ca.role(object{"default_extensions": []object{{"permit-pty": ""}}, "allowed_user_key_lengths": []object{{"ed25519": 0}, {"rsa": 4096}}}).OK()
	if _, ok := ca.certificate(ca.sign(nil)).Extensions["permit-pty"]; !ok {
		t.Error("the certificate lacks permit-pty")
	}
	ca.role(object{"allowed_user_key_lengths": []object{{"rsa": 4096}}}).OK()
	ca.sign(nil).Invalid("does not allow this type or size")
}
