package process_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

var sshLifetimeFlag = flag.Duration("ssh-lifetime", 0,
	"the lifetime of host certificates in TestSSHHostLifetimes, which then also fails if a renewal is late; default: 3s, and it may be late on a busy machine")

const hostCertFile = "ssh_host_ed25519_key-cert.pub"

// An sshHost is an sshd that "conclave ssh setup-host" looks after, as the manual says.
type sshHost struct {
	*machine
	manual       testmanual.Page
	server       *testserver.Server
	users        map[string]shell
	logins, late int
}

// manualCommand returns the arguments of the first conclave command in a block.
func manualCommand(block testmanual.File) (args []string) {
	_, line, _ := strings.Cut(strings.ReplaceAll(block.Text(testmanual.Unix), "\\\n", ""), "conclave ssh ")
	line, _, _ = strings.Cut(line, "\n")
	for _, word := range regexp.MustCompile(`'[^']*'|\S+`).FindAllString("ssh "+line, -1) {
		args = append(args, strings.Trim(word, "'"))
	}
	return args
}

func newSSHHost(t *testing.T, sshd string, lifetime time.Duration) *sshHost {
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	h := &sshHost{machine: newProductionMachine(t, 1, "token_ttl=5s token_max_ttl=10s"), manual: testmanual.Open(t, "docs/guides/ssh.md"), users: map[string]shell{}}
	awaitFeatureLevel(t, clientOf(t, h.cluster))
	h.root.dir = h.dir
	setUp := h.manual.Section("Set up a host")
	h.root.input(setUp.Block("hcl").Text(testmanual.Unix)).shows("policy write web -")
	h.root.input(`path "ssh/sign/*" { capabilities = ["update"] }`).shows("policy write ssh -")
	h.root.run(manualCommand(h.manual.Block("console"))[:6]...).wants(t, 0) // the rest is a comment
	for _, name := range []string{"ann", "bob"} {
		h.root.shows("write auth/userpass/users/" + name + " password=correct-horse-battery token_policies=ssh")
		login, err := clientOf(t, h.cluster).Paths.Write(t.Context(), "auth/userpass/login/"+name, map[string]any{"password": "correct-horse-battery"},
			client.PathOptions{})
		if err != nil {
			t.Fatal(err)
		}
		user := shellOf(t, h.cluster.Nodes[0], login.Auth.Token)
		user.dir = h.dir
		h.users[name] = user
	}
	for _, name := range []string{"ssh_host_ed25519_key", "ann", "bob"} {
		if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", h.path(name)).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	h.file("pinned", "web1.example.com "+h.awaits("ssh_host_ed25519_key.pub", "^ssh-"))
	h.server = h.startSSHDWith(sshd, me.Username, "Include DIR/sshd_config.d/*.conf\nHostKey DIR/ssh_host_ed25519_key\nPidFile DIR/pid")
	h.awaits("pid", "\n")
	h.file("lock", "")
	h.file("reload", `pid=$(cat pid) && rm pid && kill -HUP "$pid" && until [ -s pid ]; do sleep 0.02; done && echo >>reloads`)
	cmd := h.nobody.command(manualCommand(setUp.Block("ini").Replace("ROLE_ID", "web", "/etc/conclave/secret-id", "secret-id",
		"-- systemctl try-reload-or-restart ssh", fmt.Sprintf("--dir %s --sshd %s --ttl %v -- flock lock sh reload", h.dir, sshd, lifetime)))...)
	log, err := os.Create(h.path("log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	background(t, cmd)
	t.Cleanup(func() {
		defer h.holdReloads().Close()
		h.file("reload", "") // an sshd that is reloading does not stop cleanly
		if t.Failed() {
			t.Logf("setup-host has logged:\n%s", h.awaits("log", ""))
		}
	})
	h.awaits("sshd_config.d/10-conclave.conf", "HostCertificate")
	h.awaits("reloads", "\n")
	h.trustHosts()
	return h
}

func (h *sshHost) trustHosts() {
	h.nobody.run(append(manualCommand(h.manual.Section("Trust the hosts").Block("console")), "--file", "known_hosts")...).wants(h.t, 0)
}

func (h *sshHost) certificate() *ssh.Certificate {
	key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(h.awaits(hostCertFile, "^ssh-")))
	if err != nil {
		h.t.Fatal(err)
	}
	return key.(*ssh.Certificate)
}

func expired(cert *ssh.Certificate) bool { return time.Now().Unix() >= int64(cert.ValidBefore) }

func (h *sshHost) options(knownHosts string) []string {
	return []string{"-F", "none", "-p", fmt.Sprint(h.server.Port), "-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=yes", "-o", "IdentityFile=none",
		"-o", "HostKeyAlias=web1.example.com", "-o", "UserKnownHostsFile=" + h.path(knownHosts), "-o", "GlobalKnownHostsFile=none", "-T"}
}

// holdReloads takes the lock of the reload command, until the result is closed.
func (h *sshHost) holdReloads() *os.File {
	lock, err := os.Open(h.path("lock"))
	if err != nil {
		h.t.Fatal(err)
	}
	for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
		err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX)
	}
	if err != nil {
		h.t.Fatal(err)
	}
	return lock
}

// logIn does not overlap with a reload, during which sshd closes its port for a moment.
func (h *sshHost) logIn(cmd *exec.Cmd) error {
	defer h.holdReloads().Close()
	if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), "admitted") {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// save gives a user a certificate file.
func (h *sshHost) save(name, role string) {
	h.file(name+"-cert.pub", h.users[name].shows("ssh sign "+role+" --public-key @"+name+".pub --field signed_key"))
}

// withSaved logs in with that file. It trusts the host's plain key, so that the result does not depend on the host certificate.
func (h *sshHost) withSaved(name string) error {
	return h.logIn(exec.Command("ssh", append(h.options("pinned"), "-o", "IdentityAgent=none", "-i", h.path(name), h.server.Network.Host)...))
}

func (h *sshHost) admits(name string) {
	h.t.Helper()
	if err := h.withSaved(name); err != nil {
		h.t.Fatalf("%s is locked out: %v", name, err)
	}
}

func (h *sshHost) soonRejects(name string) {
	h.t.Helper()
	testwait.For(h.t, "sshd rejects "+name, func(context.Context) error {
		if err := h.withSaved(name); err == nil || !strings.Contains(err.Error(), "Permission denied") {
			return fmt.Errorf("got %v", err)
		}
		return nil
	})
}

// lifetime has ann log in again and again, until the host certificate has been replaced. She trusts only the CA.
func (h *sshHost) lifetime() {
	first, logins := h.certificate(), h.logins
	testwait.For(h.t, "the host certificate is renewed", func(context.Context) error {
		presented := h.certificate()
		switch err := h.logIn(h.users["ann"].command(append([]string{"ssh", h.server.Network.Host, "--"}, h.options("known_hosts")...)...)); {
		case err == nil:
			h.logins++
		case *sshLifetimeFlag == 0 && expired(presented) && strings.Contains(err.Error(), "expired"):
			h.late++
		default:
			h.t.Fatalf("after %d logins: %v", h.logins, err)
		}
		if h.logins == logins || h.certificate().Serial == first.Serial {
			return errors.New("not yet")
		}
		return nil
	})
}

// outage stops the cluster until the host certificate has expired.
func (h *sshHost) outage() {
	h.save("ann", "users")
	node := h.cluster.Nodes[0]
	if err := node.Kill(); err != nil {
		h.t.Fatal(err)
	}
	testwait.For(h.t, "the host certificate expires", func(context.Context) error {
		h.admits("ann")
		if !expired(h.certificate()) {
			return errors.New("not yet")
		}
		return nil
	})
	h.admits("ann")
	old := h.awaits(hostCertFile, "")
	if err := errors.Join(node.Start(), node.Unseal(testwait.Context(h.t))); err != nil {
		h.t.Fatal(err)
	}
	began := time.Now()
	h.awaits(hostCertFile, "", old)
	h.t.Logf("renewed %v after the outage", time.Since(began).Round(time.Millisecond))
}

// For 30 lifetimes of its certificate, a host admits its users: through a CA rotation, revocations, an outage, and the expiry of
// many tokens.
func TestSSHHostLifetimes(t *testing.T) {
	sshd := testenv.Program(t, "sshd", "/usr/sbin/sshd")
	testenv.Program(t, "flock")
	t.Parallel()
	h := newSSHHost(t, sshd, max(*sshLifetimeFlag, 3*time.Second))
	oldID, newID := h.root.shows("ssh cert read "+fmt.Sprintf("%x", h.certificate().Serial)+" --field issuer_id"), ""
	events := map[int]func(){
		3: func() {
			h.save("ann", "users")
			newID = h.root.shows("ssh issuer add --field issuer_id")
			h.awaits("conclave_ca.pub", "\nssh-")
			h.trustHosts()
			h.root.shows("ssh issuer default " + newID)
		},
		8: func() {
			h.admits("ann")
			h.root.shows("ssh issuer delete --yes " + oldID)
			h.trustHosts()
			h.soonRejects("ann")
		},
		12: func() {
			h.root.run(manualCommand(testmanual.Open(t, "docs/guides/ssh-ca.md").Section("Roles").Blocks("console")[1].Replace("deploy", "bob"))...).wants(t, 0)
			h.save("bob", "fast")
			h.admits("bob")
			h.root.shows("ssh revoke --yes --key-id userpass/bob")
			h.soonRejects("bob")
		},
		16: h.outage,
		22: func() {
			h.save("bob", "users")
			h.admits("bob")
			h.root.shows("identity suspend bob")
			h.soonRejects("bob")
		},
	}
	for n := range 30 {
		if event := events[n]; event != nil {
			event()
		}
		h.lifetime()
	}
	t.Logf("%d logins; %d more met an expired certificate", h.logins, h.late)
}
