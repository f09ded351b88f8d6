package testhost

import (
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

var (
	//go:embed install.sh
	installScript string
	//go:embed boot.sh
	bootScript string
)

// diskSize is the size of a machine's disk, which is in memory. It holds all that differs from this machine's /usr.
const diskSize = "1g"

// sshKey is the key with which the user admin of each machine logs in at all others. NewNetwork mounts a new /run.
const sshKey = "/run/admin-key"

// A Machine is a container with systemd, sshd, and the user admin, who has passwordless sudo.
type Machine struct {
	Address string

	t       *testing.T
	name    string
	dir     string
	flags   []string      // of systemd-nspawn
	off     chan struct{} // closed when the machine has stopped; nil before its first boot
	removed bool
}

// Add creates the machine nodeNUMBER, and boots it. flags are passed to systemd-nspawn, such as --bind.
func (n *Network) Add(number int, flags ...string) *Machine {
	t := n.t
	t.Helper()
	m := &Machine{Address: Address(number), t: t, name: fmt.Sprint("node", number), dir: t.TempDir()}
	m.flags = append([]string{"--network-namespace-path=/run/netns/" + m.name}, flags...)
	variables := fmt.Sprintf("NAME=%s KEY=%s DIR='%s'\n", m.name, sshKey, m.dir)
	outside(t, variables+`umask 022
		[ -e $KEY ] || ssh-keygen -q -t ed25519 -N '' -f $KEY
		mount -t tmpfs -o mode=755,size=`+diskSize+` tmpfs "$DIR"
		ip netns add $NAME
		ip link add $NAME type veth peer name eth0 netns $NAME
		ip link set $NAME master switch up
		ip -n $NAME link set eth0 up
		ip -n $NAME link set lo up`)
	t.Cleanup(m.Remove)
	outside(t, variables+`umask 022; cd "$DIR"`+"\n"+installScript)
	m.AddAddress()
	m.PowerOn()
	return m
}

// Remove destroys the machine and its disk. Another can then be added with its number.
func (m *Machine) Remove() {
	if m.removed {
		return
	}
	m.removed = true
	if m.t.Failed() && m.running() {
		journal, _ := m.Try("journalctl --no-pager --lines 25 --unit conclave") // on failure, the output says why
		m.t.Logf("the journal of %s:\n%s", m.name, journal)
	}
	m.PowerOff()
	outside(m.t, fmt.Sprintf("ip link delete %s; ip netns delete %[1]s; umount --lazy '%s'", m.name, m.dir))
}

// AddAddress gives the machine its address, as DHCP would.
func (m *Machine) AddAddress() {
	m.t.Helper()
	outside(m.t, fmt.Sprintf("ip -n %s address add %s/24 dev eth0", m.name, m.Address))
}

// RemoveAddress takes the machine's address away.
func (m *Machine) RemoveAddress() {
	m.t.Helper()
	outside(m.t, fmt.Sprintf("ip -n %s address flush dev eth0", m.name))
}

// Path returns the path outside the machine for a path on its disk.
func (m *Machine) Path(path string) string { return filepath.Join(m.dir, "root", path) }

// WriteFile writes a file on the machine's disk that all its users can read.
func (m *Machine) WriteFile(path string, content []byte) {
	m.t.Helper()
	if err := os.WriteFile(m.Path(path), content, 0o644); err != nil {
		m.t.Fatal(err)
	}
	if err := os.Chmod(m.Path(path), 0o644); err != nil {
		m.t.Fatal(err)
	}
}

// PowerOn starts the machine, and waits until it has booted.
func (m *Machine) PowerOn() {
	m.t.Helper()
	console, err := os.Create(filepath.Join(m.t.TempDir(), "console"))
	if err != nil {
		m.t.Fatal(err)
	}
	defer console.Close()
	cmd := exec.Command("bash", append([]string{"-c", bootScript, "boot"}, m.flags...)...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin", "ROOT=" + m.Path(""), "GROUP=conclave-test-" + rand.Text()[:8]}
	cmd.Stdout = console
	cmd.Stderr = console
	if err := cmd.Start(); err != nil {
		m.t.Fatal(err)
	}
	off := make(chan struct{})
	m.off = off
	go func() {
		_ = cmd.Wait() // the console has the reason of a failed boot
		close(off)
	}()
	testwait.For(m.t, "the boot of "+m.name, func(context.Context) error {
		if !m.running() {
			printed, err := os.ReadFile(console.Name())
			return testwait.Permanent(errors.Join(fmt.Errorf("it has stopped:\n%s", printed), err))
		}
		_, err := m.Try("systemctl is-active multi-user.target && systemctl is-active ssh")
		return err
	})
}

func (m *Machine) running() bool {
	select {
	case <-m.off:
		return false
	default:
		return m.off != nil
	}
}

// PowerOff kills all processes of the machine at once.
func (m *Machine) PowerOff() {
	m.t.Helper()
	testwait.Until(m.t, "the end of "+m.name, func() bool {
		if pid, err := m.initPID(); err == nil { // there is none during a reboot
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have just ended
		}
		return !m.running()
	})
}

// initPID returns the process id of the machine's systemd, as seen from outside.
func (m *Machine) initPID() (int, error) {
	nspawn, err := os.ReadFile(filepath.Join(m.dir, "pid"))
	if err != nil {
		return 0, err
	}
	if !m.running() {
		return 0, fs.ErrNotExist
	}
	out, err := exec.Command("pgrep", "--parent", strings.TrimSpace(string(nspawn)), "--exact", "systemd").Output()
	if err != nil {
		return 0, fmt.Errorf("%s has no systemd: %w", m.name, err)
	}
	return strconv.Atoi(strings.TrimSpace(string(out)))
}

// command returns a command that runs as root in the machine, with an empty environment.
func (m *Machine) command(ctx context.Context, args ...string) (*exec.Cmd, error) {
	pid, err := m.initPID()
	if err != nil {
		return nil, err
	}
	enter := []string{"--target", strconv.Itoa(pid), "--all", "env", "-i", "PATH=/usr/sbin:/usr/bin", "HOME=/root"}
	return exec.CommandContext(ctx, "nsenter", append(enter, args...)...), nil
}

// Try runs a script as root, and returns its output without the last newline. The error includes the output.
func (m *Machine) Try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	defer cancel()
	cmd, err := m.command(ctx, "bash", "-eo", "pipefail", "-c", script)
	if err != nil {
		return "", err
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("on %s: %s\n%w: %s", m.name, script, err, out)
	}
	return strings.TrimSuffix(string(out), "\n"), nil
}

// Run is Try for a script that must succeed.
func (m *Machine) Run(script string) string {
	m.t.Helper()
	out, err := m.Try(script)
	if err != nil {
		m.t.Fatal(err)
	}
	return out
}

// Await repeats a script until it succeeds.
func (m *Machine) Await(script string) {
	m.t.Helper()
	testwait.For(m.t, "success", func(context.Context) error {
		_, err := m.Try(script)
		return err
	})
}
