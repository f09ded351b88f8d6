package process_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// startSSHD starts OpenSSH's server on loopback, for the current user only. It takes its keys from the machine's folder.
func (m *machine) startSSHD(program, account string) *testserver.Server {
	return m.startSSHDWith(program, account, `HostKey DIR/host
		HostCertificate DIR/host-cert.pub
		TrustedUserCAKeys DIR/ca.pub
		RevokedKeys DIR/krl
		PidFile none`)
}

// startSSHDWith starts one whose configuration begins with some lines, in which DIR is the machine's folder.
func (m *machine) startSSHDWith(program, account, lines string) *testserver.Server {
	s, err := testserver.New("sshd", account)
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() {
		if err := s.Stop(syscall.SIGTERM); err != nil {
			m.t.Error(err)
		}
	})
	if os.Getuid() == 0 {
		err = os.MkdirAll("/run/sshd", 0o755) // its service unit would create it
	}
	m.file("principals", "ann\nbob\n")
	m.file("sshd_config", strings.NewReplacer("DIR", m.dir, "ADDRESS", s.Address(), "ACCOUNT", account).Replace(lines+`
		ListenAddress ADDRESS
		AuthorizedPrincipalsFile DIR/principals
		AuthorizedKeysFile none
		AuthenticationMethods publickey
		AllowUsers ACCOUNT
		ForceCommand echo admitted; exit 3
		DisableForwarding yes
		StrictModes no
		PermitUserRC no
	`))
	if err := errors.Join(err, s.Start(func(context.Context) error {
		conn, err := net.Dial("tcp", s.Address())
		if err != nil {
			return err
		}
		return conn.Close()
	}, program, "-D", "-e", "-f", m.path("sshd_config"))); err != nil {
		m.t.Fatal(err)
	}
	return s
}

// OpenSSH admits users by certificate, also during a CA rotation, and rejects one soon after their suspension. The agent delivers
// the CA keys and the KRL.
func TestSSHD(t *testing.T) {
	sshd, keygen := testenv.Program(t, "sshd", "/usr/sbin/sshd"), testenv.Program(t, "ssh-keygen")
	t.Parallel()
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	m := newProductionMachine(t, 3, "")
	awaitFeatureLevel(t, clientOf(t, m.cluster))
	m.root.dir = m.dir
	m.root.input(`path "ssh/trust" { capabilities = ["read"] }`).shows("policy write web -")
	m.root.input(`path "ssh/sign/users" { capabilities = ["update"] }
		path "ssh/issue/users" { capabilities = ["update"] }`).shows("policy write ssh -")
	m.root.shows("ssh init --auth userpass --domain example.com", "ssh-ed25519 ")
	users := map[string]shell{}
	for _, name := range []string{"ann", "bob"} {
		m.root.shows("write auth/userpass/users/" + name + " password=correct-horse-battery token_policies=ssh")
		login, err := clientOf(t, m.cluster).Paths.Write(t.Context(), "auth/userpass/login/"+name, map[string]any{"password": "correct-horse-battery"},
			client.PathOptions{})
		if err != nil {
			t.Fatal(err)
		}
		users[name] = shellOf(t, m.cluster.Nodes[0], login.Auth.Token).with("PATH=" + os.Getenv("PATH"))
	}
	if out, err := exec.Command(keygen, "-q", "-t", "ed25519", "-N", "", "-f", m.path("host")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	m.file("host-cert.pub", m.root.shows("ssh sign hosts --cert-type host --valid-principals web.example.com --public-key @host.pub --field signed_key"))
	manual := testmanual.Open(t, "docs/guides/ssh-hosts.md")
	manual.Cat("ca.tmpl").Save(testmanual.Unix, m.dir, "ca.tmpl")
	manual.Cat("krl.tmpl").Save(testmanual.Unix, m.dir, "krl.tmpl")
	m.start("--template", "ca.tmpl:ca.pub", "--template", "krl.tmpl:krl")
	m.awaits("krl", "^SSHKRL")
	m.file("known_hosts", "@cert-authority *.example.com "+m.awaits("ca.pub", "^ssh-ed25519"))
	server := m.startSSHD(sshd, me.Username)

	options := []string{"-F", "none", "-p", fmt.Sprint(server.Port), "-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=yes", "-o", "IdentityFile=none",
		"-o", "HostKeyAlias=web.example.com", "-o", "UserKnownHostsFile=" + m.path("known_hosts"), "-T"}
	logIn := func(cmd *exec.Cmd) error {
		if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), "admitted") || cmd.ProcessState.ExitCode() != 3 {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	temporaryKey := func(name string) error {
		return logIn(users[name].command(append([]string{"ssh", server.Network.Host, "--"}, options...)...))
	}
	savedKey := func() error {
		return logIn(exec.Command("ssh", append(options, "-o", "IdentityAgent=none", "-i", m.path("ann"), server.Network.Host)...))
	}
	var issued struct {
		Private     string `json:"private_key"`
		Certificate string `json:"signed_key"`
	}
	if err := json.Unmarshal([]byte(users["ann"].shows("ssh issue users --key-type ed25519 --format json")), &struct{ Data any }{&issued}); err != nil {
		t.Fatal(err)
	}
	m.file("ann", issued.Private)
	m.file("ann-cert.pub", issued.Certificate)
	if err := errors.Join(temporaryKey("ann"), savedKey()); err != nil {
		t.Fatal(err)
	}

	id := strings.TrimSpace(m.root.shows("ssh issuer add --key-type rsa --key-bits 2048 --field issuer_id"))
	m.awaits("ca.pub", "ssh-rsa")
	m.root.shows("ssh issuer default " + id)
	if err := errors.Join(temporaryKey("bob"), savedKey()); err != nil {
		t.Fatalf("after the rotation: %v", err)
	}

	m.root.shows("identity suspend ann")
	began := time.Now()
	testwait.For(t, "sshd rejects ann", func(context.Context) error {
		if savedKey() == nil {
			return errors.New("it admits the certificate")
		}
		return nil
	})
	t.Logf("rejected %v after the suspension", time.Since(began))
	if !server.Logged(t, "revoked by file") {
		t.Error("sshd has not logged a revoked key")
	}
	if err := temporaryKey("bob"); err != nil {
		t.Errorf("bob: %v", err)
	}
	m.root.shows("ssh cert list --search ann", "revoked", "!valid")

	hosts := strings.Fields(m.root.shows("ssh cert list --search web.example.com")) // a row of titles, and one certificate
	m.root.shows("ssh revoke --yes --serial-number " + hosts[6])
	if err := temporaryKey("bob"); err == nil || !strings.Contains(err.Error(), "revoked by file") {
		t.Errorf("at a host whose certificate is revoked: got %v", err)
	}

	// The scanner finds the saved key, and the account that would accept it without a certificate.
	public, err := exec.Command(keygen, "-y", "-f", m.path("ann")).Output()
	if err != nil {
		t.Fatal(err)
	}
	m.file("deploy", string(public))
	m.root.shows("scan ssh deploy --exit-code 0", "no owner", "deploy (deploy:1)")
	m.root.shows("scan ann --authorized-keys deploy --exit-code 0 --format json", "deploy (deploy:1)")
}

// A host admits valid certificates and rejects revoked ones, whichever editor has saved the manual's templates. That includes the
// line for the CA of a former Vault, and a KRL template that ends without "-}}".
func TestSSHDWithEachEditor(t *testing.T) {
	sshd, keygen := testenv.Program(t, "sshd", "/usr/sbin/sshd"), testenv.Program(t, "ssh-keygen")
	t.Parallel()
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	m := newProductionMachine(t, 1, "")
	m.root.dir = m.dir
	run := func(program string, args ...string) string {
		cmd := exec.CommandContext(testwait.Context(t), program, args...)
		cmd.Dir = m.dir
		out, err := cmd.CombinedOutput()
		return fmt.Sprintf("%s(%v)", out, err)
	}
	m.root.input(`path "ssh/trust" { capabilities = ["read"] }`).shows("policy write web -")
	m.root.shows("ssh init --principal ann --domain example.com")
	for _, name := range []string{"host", "valid", "revoked", "vault", "migrated"} {
		run(keygen, "-t", "ed25519", "-N", "", "-f", name)
	}
	run(keygen, "-s", "vault", "-I", "ann", "-n", "ann", "migrated.pub")
	m.file("host-cert.pub", m.root.shows("ssh sign hosts --cert-type host --valid-principals web.example.com --public-key @host.pub --field signed_key"))
	for _, name := range []string{"valid", "revoked"} {
		m.file(name+"-cert.pub", m.root.shows("ssh sign users --valid-principals ann --public-key @"+name+".pub --field signed_key"))
	}
	m.root.shows("ssh revoke --public-key @revoked.pub --yes")
	server := m.startSSHD(sshd, me.Username)

	manual := testmanual.Open(t, "docs/guides/ssh-hosts.md")
	ca, krl := manual.Cat("ca.tmpl").Append(strings.TrimSpace(m.awaits("vault.pub", "^ssh-"))), manual.Cat("krl.tmpl")
	for _, editor := range testmanual.Editors() {
		for _, template := range []testmanual.File{krl, krl.Replace("-}}", "}}")} {
			m.file("ca.pub", "")
			m.file("krl", "")
			m.nobody.run("agent", "--login", agentLogin, "--once", "--template", ca.Save(editor, m.dir, "ca.tmpl")+":ca.pub",
				"--template", template.Save(editor, m.dir, "krl.tmpl")+":krl").wants(t, 0)
			if got := run(keygen, "-Q", "-l", "-f", "krl"); !strings.HasSuffix(got, "(<nil>)") {
				t.Errorf("%q: ssh-keygen says %s", template.Text(editor), got)
			}
			for key, want := range map[string]string{"valid": "admitted", "migrated": "admitted", "revoked": "Permission denied"} {
				if got := run("ssh", "-F", "none", "-p", fmt.Sprint(server.Port), "-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=no",
					"-o", "UserKnownHostsFile=known_hosts", "-o", "IdentityAgent=none", "-i", key, "-T", server.Network.Host); !strings.Contains(got, want) {
					t.Errorf("%q, the %s key: got %s, want %q", template.Text(editor), key, got, want)
				}
			}
		}
	}
}
