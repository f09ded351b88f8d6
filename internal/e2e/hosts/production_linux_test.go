package hosts

import (
	"crypto/tls"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testhost"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// The page runs as printed, on five machines with the package. Only its Go program is compiled beforehand, because the machines
// cannot download modules. Afterwards the cluster survives the loss of each node, the isolation of one, and a power cut. Last, all
// machines are lost, and the disaster recovery page rebuilds it.
func TestProductionPage(t *testing.T) {
	network := testhost.NewNetwork(t)
	for _, name := range []string{"age", "haproxy", "jq", "oathtool"} {
		testenv.Program(t, name)
	}
	page := testmanual.Open(t, "docs/getting-started/production.md")
	services := newOutside(t)
	logs := startCollector(t, services)
	share := t.TempDir()
	if err := os.Chmod(share, 0o777); err != nil {
		t.Fatal(err)
	}
	addNodes := func() (nodes []*testhost.Machine) {
		for number := 1; number <= 5; number++ {
			m := network.Add(number, "--bind="+share+":/mnt/backups")
			install(t, m)
			services.introduceTo(m)
			nodes = append(nodes, m)
		}
		return nodes
	}
	nodes := addNodes()
	desk := network.Add(workstation)
	install(t, desk)
	for _, m := range nodes {
		desk.Run("echo " + m.Address + " " + publicHost + " >>/etc/hosts")
	}
	terminal := desk.Terminal()
	terminal.Run("for name in ann bob cat dan eve; do age-keygen -o $name.key && age-keygen -y $name.key >$name.pub || break; done")

	followProductionPage(t, page, desk, terminal)

	if saved, err := filepath.Glob(filepath.Join(share, "*.snap")); err != nil || len(saved) == 0 {
		t.Errorf("the share has no backup: %v", err)
	}
	testwait.Contains(t, "the audit records at the collector", "app/db", logs.received)
	terminal.Run("conclave kv put other/key value=1; token=$(conclave token create --policy app --ttl 1h --field token)")
	terminal.Run("CONCLAVE_TOKEN=$token conclave kv get app/db")
	mustFail(t, terminal, "CONCLAVE_TOKEN=$token conclave kv get other/key")
	mustFail(t, terminal, "CONCLAVE_TOKEN=$token conclave policy list")

	terminal.Run(unsealAll) // the page leaves two nodes sealed
	terminal.Await(allMembers("5", servingVoter))
	checkEachNodeCanStop(t, services, nodes, desk, terminal)
	checkClientsLeaveACutOffNode(t, nodes, desk, terminal)

	for _, m := range nodes {
		m.PowerOff()
	}
	for _, m := range nodes {
		m.PowerOn()
		m.Await("systemctl show conclave --value --property StatusText | grep '^sealed: 0 of 3'")
	}
	terminal.Run(unsealAll)
	terminal.Await(allMembers("5", servingVoter))
	if got := terminal.Run("CONCLAVE_TOKEN=$token conclave kv get app/db --field password"); got != changedPassword {
		t.Errorf("after a power cut, the password is %q", got)
	}

	terminal.Run("conclave backup save - | ssh 10.0.0.1 sudo tee /mnt/backups/last.snap >/dev/null") // the schedule's is older than the application
	for _, m := range nodes {
		m.Remove()
	}
	addNodes()
	terminal.Run("rm .ssh/known_hosts; unset CONCLAVE_ADDR CONCLAVE_CACERT")
	followDisasterPage(t, terminal)
	if got := terminal.Run("CONCLAVE_TOKEN=$token conclave kv get app/db --field password"); got != changedPassword {
		t.Errorf("after the restore, the password is %q", got)
	}
	terminal.Run("CONCLAVE_ADDR=" + publicHost + ":8210 CONCLAVE_TOKEN=$token ./app | grep 'wrote 99, read 99'")
}

// followDisasterPage types the commands for the loss of all nodes.
func followDisasterPage(t *testing.T, terminal *testhost.Terminal) {
	for _, step := range stepsOf(testmanual.Open(t, "docs/operations/disaster-recovery.md").Section("All nodes are lost")) {
		switch command := step.Command; {
		case strings.Contains(command, "--wait-for-shares"): // the page runs it in a terminal of its own
			terminal.Run(command + " >restore.log 2>&1 &")
			terminal.Await("grep 'Keep this command running' restore.log")
		case command == "conclave login userpass ann":
			terminal.Run("wait $! || { cat restore.log; false; }")
			terminal.Run(currentCode + " | " + command + " password=@password --code -")
		case command == "conclave operator members":
			terminal.Await(allMembers("5", ".alive"))
		default:
			typeStep(t, terminal, step, "")
		}
	}
	terminal.Await(allMembers("5", servingVoter))
}

// unsealAll enters three shares. Each decrypted share ends its line.
const unsealAll = "for name in bob dan eve; do age -d -i $name.key key-shares/$name.share; done | conclave operator unseal --all"

// followProductionPage types the page's commands. It waits only where the page tells its reader to.
func followProductionPage(t *testing.T, page testmanual.Page, desk *testhost.Machine, terminal *testhost.Terminal) {
	link, membersCondition := "", ".alive"
	for _, step := range stepsOf(page) {
		switch command := step.Command; {
		case command == "cat node.hcl":
			desk.WriteFile("/home/admin/node.hcl", []byte(step.Output))
		case command == "conclave user accept":
			acceptInvitation(terminal, link)
		case strings.HasPrefix(command, "go mod init"):
			desk.WriteFile("/home/admin/app", compile(t, page.Block("go")))
			desk.Run("chmod 755 /home/admin/app")
			membersCondition = ".voter"
		case command == "conclave operator members":
			terminal.Await(allMembers("5", membersCondition))
		case strings.HasPrefix(command, "conclave user invite"):
			link = regexp.MustCompile(`https://\S+`).FindString(typeStep(t, terminal, step, ""))
		case strings.Contains(command, "systemctl kill"):
			terminal.Await("grep 'read 5' app.log") // the page says "while it runs"
			typeStep(t, terminal, step, "")
		default:
			typeStep(t, terminal, step, "")
		}
	}
}

// acceptInvitation answers the prompts of "conclave user accept", as a person with an authenticator app would.
func acceptInvitation(terminal *testhost.Terminal, link string) {
	terminal.Run("echo '" + link + "' >link; echo 'granite walrus pillow orbit' >password; mkfifo code")
	terminal.Run("conclave user accept @link --password @password --code @code >enrolment 2>&1 &")
	terminal.Await("grep -E '[A-Z2-7]{32}' enrolment")
	terminal.Run(currentCode + " >code; wait $! || { cat enrolment; false; }")
}

// currentCode prints what Ann's authenticator app shows.
const currentCode = `oathtool --totp --base32 "$(grep -Eom1 '[A-Z2-7]{32}' enrolment)"`

// compile builds a program of the manual with this source's SDK.
func compile(t *testing.T, program testmanual.File) []byte {
	dir := t.TempDir()
	binary := filepath.Join(dir, "app")
	if err := runIn(repository, "go", "build", "-o", binary, program.Save(testmanual.Unix, dir, "main.go")); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(binary)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// A collector receives syslog over TLS at logs.example.com:6514.
type collector struct {
	mu   sync.Mutex
	text strings.Builder
}

func startCollector(t *testing.T, services *outside) *collector {
	c := &collector{}
	listener, err := tls.Listen("tcp", net.JoinHostPort(testhost.OwnAddress, "6514"), services.tls())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				_, _ = io.Copy(c, conn) // it ends when a node is killed
				_ = conn.Close()
			}()
		}
	}()
	return c
}

func (c *collector) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.text.Write(p)
}

func (c *collector) received() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.text.String()
}
