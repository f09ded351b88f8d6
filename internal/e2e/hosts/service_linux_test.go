package hosts

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testhost"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
)

const settingsFile = "/etc/conclave/node.hcl"

// A singleNode is a machine whose service runs a cluster of one node.
type singleNode struct {
	*testhost.Machine
	share, token string
}

// startSingleNode installs the package, and initialises a node with more settings. The node is left sealed.
func startSingleNode(t *testing.T, prepare func(*testhost.Machine) (settings string)) *singleNode {
	n := &singleNode{Machine: testhost.NewNetwork(t).Add(1)}
	install(t, n.Machine)
	n.WriteFile("/srv/node.hcl", []byte("network = \"10.0.0.0/24\"\n"+prepare(n.Machine)))
	n.Run("cp /srv/node.hcl " + settingsFile + "; systemctl enable --now conclave")
	n.awaitStatus("not initialised")
	keys := n.conclave("operator init --shares 1 --threshold 1")
	n.share, n.token = labelled(keys, "Share 1:")[0], labelled(keys, "Root token:")[0]
	return n
}

func defaultSettings(*testhost.Machine) string { return "" }

// conclave runs a command of the CLI with the root token.
func (n *singleNode) conclave(args string) string {
	return n.Run(fmt.Sprintf("CONCLAVE_ADDR=%s:8210 CONCLAVE_CACERT=/var/lib/conclave/ca.pem CONCLAVE_TOKEN=%s conclave %s", n.Address, n.token, args))
}

func (n *singleNode) unseal() {
	n.conclave("operator unseal <<<" + n.share)
	n.awaitStatus("unsealed and ready, leader")
}

func (n *singleNode) property(name string) string {
	return n.Run("systemctl show conclave --value --property " + name)
}

// awaitStatus waits until "systemctl status" shows a text.
func (n *singleNode) awaitStatus(text string) {
	n.Await(fmt.Sprintf("{ systemctl status --lines 0 --full conclave || true; } | tee /dev/stderr | grep 'Status: \"%s'", text))
}

func TestRestartReturnsOnceTheNodeListens(t *testing.T) {
	n := startSingleNode(t, defaultSettings)
	n.awaitStatus("sealed: 0 of 1 key shares entered")
	n.unseal()
	for range 20 {
		n.Run("systemctl restart conclave; systemctl reload conclave")
		if got := n.Run("curl --silent --insecure --output /dev/null --write-out '%{http_code}' https://10.0.0.1:8200/v1/sys/live"); got != "200" {
			t.Fatalf("directly after a restart and a reload, sys/live responds with %s", got)
		}
	}
	if restarts := n.property("NRestarts"); restarts != "0" {
		t.Errorf("systemd has restarted the node %s times", restarts)
	}
	n.unseal()
}

func TestInvalidSettingsFailTheRestartAndEndTheAttempts(t *testing.T) {
	n := startSingleNode(t, defaultSettings)
	n.Run("echo 'no_such_setting = 1' >>" + settingsFile)
	if _, err := n.Try("systemctl restart conclave"); err == nil {
		t.Error("the restart has succeeded")
	}
	if state := n.property("ActiveState"); state != "failed" { // between two attempts it is "activating"
		t.Errorf("the service is %s, want failed", state)
	}
	n.awaitStatus("did not start, and needs an operator: .*no_such_setting")
	n.Run("cp /srv/node.hcl " + settingsFile + "; systemctl start conclave")
	n.unseal()
}

func TestNodeWaitsForALateAddress(t *testing.T) {
	n := startSingleNode(t, defaultSettings)
	n.unseal()
	n.conclave("kv put app/db user=app")
	n.PowerOff()
	n.RemoveAddress()
	n.PowerOn()
	n.Await("(($(systemctl show conclave --value --property NRestarts) > 8))") // by default, systemd gives up after five attempts
	n.awaitStatus("did not start, and will try again: .*must contain an address of this machine")
	n.AddAddress()
	n.awaitStatus("sealed")
	n.unseal()
	if got := n.conclave("kv get app/db --field user"); got != "app" {
		t.Errorf("the secret is %q", got)
	}
}

// A FUSE file system without a program that responds stands in for the share.
func TestNodeStartsBesideADeadShare(t *testing.T) {
	n := startSingleNode(t, defaultSettings)
	n.Run(`mkdir -p /mnt/backups; [ -e /dev/fuse ] || mknod /dev/fuse c 10 229
		exec 9<>/dev/fuse
		mount --internal-only --no-canonicalize --types fuse --options fd=9,rootmode=40000,user_id=0,group_id=0,allow_other share /mnt/backups
		sleep infinity >/dev/null 2>&1 &
		echo $! >/srv/share.pid`)
	n.Run("systemctl restart conclave") // the share hangs
	n.unseal()
	n.Run("kill $(cat /srv/share.pid)")
	n.Await("{ stat /mnt/backups 2>&1 || true; } | grep 'not connected'")
	n.Run("systemctl restart conclave") // its program has crashed
	n.unseal()
}

// The shipper reads each file of the log, whoever has rotated it, and nothing else of the node.
func TestLogShipperReadsTheAuditLog(t *testing.T) {
	section := testmanual.Open(t, "docs/operations/audit-sinks.md").Section("Let a log shipper read the log")
	n := startSingleNode(t, func(m *testhost.Machine) string {
		m.Run("adduser --quiet --system vector")
		m.Run(strings.ReplaceAll(testmanual.Steps(section.Block("console").Text(testmanual.Unix))[0].Command, "sudo ", ""))
		m.Run(strings.ReplaceAll(testmanual.Steps(section.Block("console").Text(testmanual.Unix))[1].Command, "sudo ", ""))
		return section.Block("hcl").Text(testmanual.Unix)
	})
	n.unseal()
	const asShipper = "setpriv --reuid=vector --regid=nogroup --init-groups "
	n.conclave("kv put app/first key=value")
	n.Run(asShipper + "grep app/first /var/log/conclave/audit.log")

	n.WriteFile("/srv/rotation", []byte("/var/log/conclave/audit.log {\n rotate 2\n create 0600 conclave conclave\n}\n"))
	n.Run("logrotate --force --state /srv/state /srv/rotation; systemctl reload conclave")
	n.conclave("kv put app/second key=value")
	n.Run(asShipper + "grep app/second /var/log/conclave/audit.log")
	n.Run(asShipper + "grep app/first /var/log/conclave/audit.log.1")

	for _, private := range []string{settingsFile, "/var/lib/conclave/identity.json"} {
		if out, err := n.Try(asShipper + "cat " + private); err == nil || !strings.Contains(out, "Permission denied") {
			t.Errorf("the shipper reads %s: %v", private, err)
		}
	}
}

func TestPackageKeepsSettingsUntilPurgedAndDataForever(t *testing.T) {
	n := startSingleNode(t, defaultSettings)
	n.unseal()
	n.conclave("kv put app/db user=app")
	if got, want := n.Run("stat --format '%U:%G %a' /var/lib/conclave "+settingsFile), "conclave:conclave 700\nroot:conclave 640"; got != want {
		t.Errorf("the owners and modes are %q, want %q", got, want)
	}

	process := n.property("MainPID")
	n.Run("dpkg --install /srv/conclave.deb; cmp /srv/node.hcl " + settingsFile)
	if now := n.property("MainPID"); now != process {
		t.Error("an upgrade has restarted the node, which seals it")
	}

	n.Run("dpkg --remove conclave; test ! -e /usr/bin/conclave; test -e " + settingsFile)
	if processes, err := n.Try("pgrep --list-full --uid conclave"); err == nil {
		t.Errorf("the node runs after the package was removed: %s", processes)
	}
	if said := n.Run("dpkg --purge conclave"); !strings.Contains(said, "/var/lib/conclave is kept") {
		t.Errorf("the purge does not say that the data is kept:\n%s", said)
	}
	if left := n.Run("find /etc -name 'conclave*'"); left != "" {
		t.Errorf("the purge has left %s", left)
	}

	install(t, n.Machine)
	if state := n.property("ActiveState"); state != "inactive" {
		t.Errorf("after the installation, the service is %s", state)
	}
	n.Run("cp /srv/node.hcl " + settingsFile + "; systemctl enable --now conclave")
	n.unseal()
	if got := n.conclave("kv get app/db --field user"); got != "app" {
		t.Errorf("the secret is %q", got)
	}
}
