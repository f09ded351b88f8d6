package hosts

import (
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/compat/releases"
	"github.com/conclave-secrets/conclave/internal/runtime/version"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testhost"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
)

// A week is the state of the walkthrough, which installs the last release and upgrades it to this source.
type week struct {
	t        *testing.T
	network  *testhost.Network
	nodes    []*testhost.Machine
	terminal *testhost.Terminal

	shares, oldShares []string
	rootToken         string
}

// Each section's commands run as printed. The test causes the failure that the section describes, and checks the cluster afterwards.
func TestWalkthrough(t *testing.T) {
	w := &week{t: t, network: testhost.NewNetwork(t)}
	testenv.Program(t, "jq")
	desk := w.network.Add(workstation)
	desk.WriteFile("/home/admin/conclave_1.2.0_amd64.deb", debianPackage(t, releases.Last().Version))
	desk.WriteFile("/home/admin/conclave_1.3.0_amd64.deb", debianPackage(t, version.Source))
	w.terminal = desk.Terminal()
	for number := 1; number <= 3; number++ {
		w.nodes = append(w.nodes, w.network.Add(number))
	}
	days := map[string]func(typeCommands func()){
		"Monday":          func(typeCommands func()) { typeCommands() },
		"Tuesday":         w.upgrade,
		"Wednesday":       w.reboot,
		"Wednesday night": w.cutPower,
		"Thursday":        w.loseMachine,
		"Friday":          w.fillDisks,
		"Saturday":        w.deleteWith("conclave kv delete app/db"),
		"Saturday night":  w.deleteWith("conclave secrets disable secret --yes"),
		"Sunday":          w.rekey,
	}
	page := testmanual.Open(t, "docs/operations/walkthrough.md")
	for _, heading := range regexp.MustCompile(`(?m)^## ((.*): .*)$`).FindAllStringSubmatch(page.Text(), -1) {
		day, known := days[heading[2]]
		if !known {
			t.Fatalf("the test does not know the section %q", heading[1])
		}
		delete(days, heading[2])
		t.Log(heading[1])
		day(func() { w.typeSection(page.Section(heading[1])) })
		w.checkCluster()
	}
	for name := range days {
		t.Errorf("the page has no section for %s", name)
	}
}

func (w *week) typeSection(section testmanual.Page) {
	for _, step := range stepsOf(section) {
		switch {
		case strings.HasSuffix(step.Command, "# three key holders"):
			for _, share := range w.shares[:3] {
				w.keepKeys(typeStep(w.t, w.terminal, step, share))
			}
		case strings.HasPrefix(step.Command, "conclave login"):
			typeStep(w.t, w.terminal, step, w.rootToken)
		case step.Command == "conclave operator diagnose":
			if output, code := w.terminal.Type(step.Command, ""); code == 0 || !strings.Contains(output, "disk") {
				w.t.Errorf("diagnose exits with %d, and must name the full disks:\n%s", code, output)
			}
		default:
			w.keepKeys(typeStep(w.t, w.terminal, step, ""))
		}
	}
}

// keepKeys remembers the key shares and the root token that a command has printed.
func (w *week) keepKeys(output string) {
	if shares := labelled(output, `(?:Share|New share) \d+:`); shares != nil {
		w.oldShares, w.shares = w.shares, shares
	}
	if tokens := labelled(output, "Root token:"); tokens != nil {
		w.rootToken = tokens[0]
	}
}

const hasSecret = `test "$(conclave kv get app/db --field password)" = s3cret`

func (w *week) checkCluster() {
	w.terminal.Await(allMembers("3", servingVoter))
	for _, m := range w.nodes {
		w.terminal.Run("(export CONCLAVE_ADDR=" + m.Address + ":8210; " + hasSecret + ")")
	}
	w.terminal.Await("conclave kv put app/other key=value")
}

// whileReading checks that a client can read the secret throughout some commands.
func (w *week) whileReading(typeCommands func()) {
	w.terminal.Run("touch reading; while [ -e reading ]; do " + hasSecret + " && echo good || echo failed; done >reads 2>&1 &")
	typeCommands()
	reads := w.terminal.Run("rm reading; wait $!; sort reads | uniq --count")
	if !regexp.MustCompile(`^ *\d+ good$`).MatchString(reads) {
		w.t.Errorf("reads have failed meanwhile:\n%s", reads)
	}
}

func (w *week) upgrade(typeCommands func()) {
	w.whileReading(typeCommands)
	for _, m := range w.nodes {
		if got := w.terminal.Run("conclave status --format json --address " + m.Address + ":8210 | jq -r .version"); got != version.Source {
			w.t.Errorf("%s runs %s", m.Address, got)
		}
		m.Await("systemctl show conclave --value --property StatusText | grep '^unsealed and ready'")
	}
}

func (w *week) reboot(typeCommands func()) {
	for _, m := range w.nodes {
		m.Run("touch /run/not-rebooted")
	}
	w.whileReading(typeCommands)
	for _, m := range w.nodes {
		m.Run("test ! -e /run/not-rebooted")
	}
}

func (w *week) cutPower(typeCommands func()) {
	for _, m := range w.nodes {
		m.PowerOff()
	}
	for _, m := range w.nodes {
		m.PowerOn()
		m.Await("systemctl show conclave --value --property StatusText | grep ^sealed")
	}
	typeCommands()
}

func (w *week) loseMachine(typeCommands func()) {
	w.nodes[2].RemoveAddress()
	w.nodes[2].PowerOff()
	w.nodes[2] = w.network.Add(4)
	typeCommands()
}

func (w *week) fillDisks(typeCommands func()) {
	for _, m := range w.nodes {
		if out, err := m.Try("dd if=/dev/zero of=/var/log/other.log bs=1M"); err == nil || !strings.Contains(out, "No space left") {
			w.t.Fatalf("filling the disk: %v", err)
		}
		w.terminal.Await("{ conclave status --format json --address " + m.Address + ":8210 || true; } | jq -e .disk_nearly_full")
	}
	mustFail(w.t, w.terminal, "conclave kv put app/more key=value")
	w.terminal.Run(hasSecret)
	typeCommands()
}

func (w *week) deleteWith(command string) func(typeCommands func()) {
	return func(typeCommands func()) {
		w.terminal.Run(command)
		mustFail(w.t, w.terminal, hasSecret)
		typeCommands()
	}
}

func (w *week) rekey(typeCommands func()) {
	typeCommands()
	const open = "conclave backup verify sunday.snap --open"
	if output, code := w.terminal.Type(open, strings.Join(w.shares[:3], "\n")); code != 0 {
		w.t.Errorf("the new shares do not open the new snapshot:\n%s", output)
	}
	if _, code := w.terminal.Type(open, strings.Join(w.oldShares[:3], "\n")); code == 0 {
		w.t.Error("the old shares open the new snapshot")
	}
	w.nodes[2].Run("systemctl restart conclave") // checkCluster then needs its peers to unseal it
}
