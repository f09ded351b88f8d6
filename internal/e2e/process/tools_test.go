package process_test

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// logrotate, configured as docs/operations/audit-storage.md says, takes the log away from a node that runs, and no record is lost.
func TestLogrotate(t *testing.T) {
	t.Parallel()
	program, err := testserver.Program("logrotate")
	testserver.Need(t, err)
	c := startCluster(t, testprocess.Options{Nodes: 1, Production: true})
	log := filepath.Join(c.Nodes[0].DataDir, "audit", "audit.log")
	p := openPage(t, "operations/audit-storage.md")
	config := p.Block("").Replace("/var/lib/conclave/audit/audit.log", log).Save(testmanual.Unix, p.dir, "logrotate.conf")
	root := shellOf(t, c.Nodes[0], c.RootToken)
	root.run("kv", "put", "app/db", "v=1")
	said, err := exec.CommandContext(testwait.Context(t), program, "--force", "--state", filepath.Join(p.dir, "state"), config).CombinedOutput()
	if err != nil || len(said) > 0 {
		t.Fatalf("%v\n%s", err, said)
	}
	testwait.For(t, "the node begins a new file", func(context.Context) error {
		root.run("kv", "get", "app/db")
		_, err := os.Stat(log)
		return err
	})
	if got := root.run("audit", "verify", log+".1", log); got.code != 0 {
		t.Errorf("%+v", got)
	}
}

// curl hears of a change by the command of docs/guides/change-notifications.md, in the form that the page shows.
func TestWatchWithCurl(t *testing.T) {
	t.Parallel()
	testenv.Program(t, "curl")
	c := startCluster(t, testprocess.Options{Nodes: 1, Production: true})
	root := shellOf(t, c.Nodes[0], c.RootToken)
	root.run("kv", "put", "app/db", "v=1")
	p := openPage(t, "guides/change-notifications.md")
	_, block, _ := strings.Cut(p.Text(), "\n$ curl ")
	command, shown, found := strings.Cut(block, "\n")
	shown, _, _ = strings.Cut(shown, "\n```")
	if !found {
		t.Fatal("the page has no command of curl")
	}
	cmd := exec.CommandContext(testwait.Context(t), "sh", "-c", "exec curl "+command)
	cmd.Env = append(os.Environ(), "VAULT_TOKEN="+c.RootToken.Reveal(), "VAULT_CACERT="+c.CAFile(), "VAULT_ADDR=https://"+c.Nodes[0].HTTP)
	cmd.Stderr = t.Output()
	printed, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(printed)
	number := regexp.MustCompile(`\d+`)
	for want := range strings.Lines(shown) {
		want = number.ReplaceAllString(strings.TrimSpace(want), "N")
		if !lines.Scan() || number.ReplaceAllString(lines.Text(), "N") != want {
			t.Errorf("curl prints %q, and the page has %q", lines.Text(), want)
		}
	}
	root.run("kv", "put", "app/db", "v=2")
	for lines.Scan() && lines.Text() != "event: change" {
	}
	if lines.Text() != "event: change" {
		t.Errorf("curl hears of no change: %v", lines.Err())
	}
	if err := cmd.Process.Kill(); err != nil {
		t.Error(err)
	}
	_ = cmd.Wait() // it was killed
}

// A custodian opens a share by the command of docs/operations/cluster.md, with the program age.
func TestShareForAge(t *testing.T) {
	t.Parallel()
	keygen, err := testserver.Program("age-keygen")
	testserver.Need(t, err)
	n := emptyNode(t)
	p := openPage(t, "operations/cluster.md")
	key, err := exec.CommandContext(testwait.Context(t), keygen).Output()
	if err != nil {
		t.Fatal(err)
	}
	p.file("my-key.txt", key)
	recipient := regexp.MustCompile(`public key: (age1\S+)`).FindSubmatch(key)
	nobody := shellOf(t, n, client.Token{})
	made := nobody.run("operator", "init", "--shares", "1", "--threshold", "1", "--age-recipient", string(recipient[1]))
	share := regexp.MustCompile(`(?s)-----BEGIN AGE.*END AGE ENCRYPTED FILE-----`).FindString(made.out)
	p.file("my-share.age", []byte(share+"\n"))
	command := regexp.MustCompile("`(age -d [^`]*)`").FindStringSubmatch(p.Text())
	if share == "" || command == nil {
		t.Fatalf("there is no share, or no command on the page:\n%s", made.out)
	}
	p.at(n, client.Token{})
	p.run(command[1])
	if got := nobody.run("status"); got.code != 0 {
		t.Errorf("the node is not unsealed: %+v", got)
	}
}
