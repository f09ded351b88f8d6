package process_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A page runs the commands of a manual page in a shell, exactly as written. Only the page's placeholders are substituted.
type page struct {
	testmanual.Page
	t     *testing.T
	names map[string]string // FILE, DIR, NODE, as the page writes them
	env   []string
	dir   string // where its files are
	stdin string // what each command reads
}

func openPage(t *testing.T, name string) *page {
	t.Helper()
	p := &page{Page: testmanual.Open(t, "docs/"+name), t: t, names: map[string]string{}, dir: t.TempDir()}
	if err := os.Symlink(binary, filepath.Join(p.dir, "conclave")); err != nil {
		t.Fatal(err)
	}
	return p
}

// at is where the commands go.
func (p *page) at(n *testprocess.Node, token client.Token) {
	p.env = append(withoutSettings(os.Environ()), shellOf(p.t, n, token).env...)
}

// file writes a file that the page does not print. One that it prints is saved as a testmanual.File.
func (p *page) file(name string, content []byte) string {
	p.t.Helper()
	path := filepath.Join(p.dir, name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		p.t.Fatal(err)
	}
	return path
}

// commands are those below a heading.
func (p *page) commands(heading string) (all []string) {
	p.t.Helper()
	for line := range strings.Lines(strings.ReplaceAll(p.Section(heading).Text(), "\\\n", " ")) {
		if command, ok := strings.CutPrefix(line, "$ "); ok {
			all = append(all, strings.TrimSpace(command))
		}
	}
	if len(all) == 0 {
		p.t.Fatalf("the section %q has no commands", heading)
	}
	return all
}

// follow runs the commands of a section, and returns what each has printed. yes answers their questions.
func (p *page) follow(heading string) (printed []string) {
	p.t.Helper()
	return p.run(p.commands(heading)...)
}

func (p *page) run(commands ...string) (printed []string) {
	p.t.Helper()
	for _, command := range commands {
		command, _, _ = strings.Cut(command, "  #")
		for name, value := range p.names {
			command = strings.ReplaceAll(command, name, value)
		}
		if strings.Contains(command, " operator recover ") && !strings.Contains(command, "--dry-run") ||
			strings.Contains(command, " restore ") && !strings.Contains(command, "< shares") {
			command += " --yes" // there is no terminal to ask on
		}
		cmd := exec.CommandContext(testwait.Context(p.t), "sh", "-c", command)
		cmd.Dir, cmd.Env = p.dir, append(p.env, "PATH="+p.dir+":"+os.Getenv("PATH"))
		var out, stderr bytes.Buffer
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(p.stdin), &out, &stderr
		if err := cmd.Run(); err != nil {
			p.t.Fatalf("%s: %v\n%s%s", command, err, out.String(), stderr.String())
		}
		printed = append(printed, out.String())
		if shares := newShare.FindAllStringSubmatch(out.String(), -1); len(shares) > 0 {
			var all strings.Builder
			for _, s := range shares {
				fmt.Fprintln(&all, s[1])
			}
			p.file("new-shares", []byte(all.String()))
		}
	}
	return printed
}

// newShares are those that the last command has printed.
func (p *page) newShares() (all []client.Share) {
	p.t.Helper()
	written, err := os.ReadFile(filepath.Join(p.dir, "new-shares"))
	if err != nil {
		p.t.Fatal(err)
	}
	for share := range strings.Lines(string(written)) {
		all = append(all, client.NewShare(strings.TrimSpace(share)))
	}
	return all
}

// newShare is how a share is printed that someone must write down.
var newShare = regexp.MustCompile(`(?m)^New share \d+:\s+(\S+)$`)

func sharesFile(c *testprocess.Cluster) []byte {
	var all strings.Builder
	for _, s := range c.Shares {
		fmt.Fprintln(&all, s.Reveal())
	}
	return []byte(all.String())
}

// The commands of docs/operations/disaster-recovery.md do what the page says. Addresses, disks and clocks have tests of their own,
// and internal/e2e/hosts follows the section for the loss of all nodes.
func TestDisasterPage(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3, Production: true})
	cl := clientOf(t, c)
	value := func(cl *client.Client, path string) string {
		t.Helper()
		got, err := cl.Secrets.Get(testwait.Context(t), path, client.GetOptions{})
		if errors.Is(err, client.ErrNotFound) {
			return ""
		}
		if err != nil {
			t.Fatal(err)
		}
		return string(got.Data["v"].Reveal())
	}
	put := func(cl *client.Client, path, v string) {
		t.Helper()
		if _, err := cl.Secrets.Put(testwait.Context(t), path, client.Data{"v": client.Text(v)}, client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	put(cl, "app/db", "good")
	put(cl, "app/other", "good")
	p := openPage(t, "operations/disaster-recovery.md")
	p.at(c.Nodes[0], c.RootToken)
	p.names["FILE"] = p.file("conclave.snap", save(t, cl))
	p.file("shares", sharesFile(c))

	put(cl, "app/db", "bad")
	put(cl, "app/other", "bad")
	p.names["2h"] = "0s" // the page speaks of hours
	p.follow("A secret was deleted or overwritten")
	if value(cl, "app/db") != "good" || value(cl, "app/other") != "bad" {
		t.Error("the secret is not back, or another one has changed")
	}
	p.follow("Many secrets were deleted")
	if value(cl, "app/db") != "good" || value(cl, "app/other") != "good" {
		t.Error("the cluster did not go back")
	}

	token := regexp.MustCompile(`hvs\.\w+`).FindString(p.follow("The root token is lost")[0])
	if got := shellOf(t, c.Nodes[0], client.NewToken(token)).run("operator", "members"); got.code != 0 {
		t.Errorf("the new root token: %+v", got)
	}
	p.follow("A key share is lost or has leaked")
	old := c.Shares
	c.Shares = p.newShares()

	lost := c.Nodes[2]
	s, err := statusOf(testwait.Context(t), c, lost)
	if err != nil {
		t.Fatal(err)
	}
	if err := lost.Kill(); err != nil {
		t.Fatal(err)
	}
	p.names["NODE"] = s.NodeID
	if printed := p.follow("One node is lost"); len(strings.TrimSpace(printed[2])) == 0 {
		t.Error("there is no join token")
	}

	c.Nodes = c.Nodes[:2]
	taken, err := c.AddNode()
	if err = errors.Join(err, os.RemoveAll(lost.DataDir)); err == nil {
		err = c.Join(testwait.Context(t), taken)
	}
	if err == nil {
		s, err = statusOf(testwait.Context(t), c, taken)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cl.Leases.Grant(testwait.Context(t), client.LeaseRequest{Prefix: "jobs", TTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
	p.names["NODE"], p.names["database/"] = s.NodeID, "jobs/"
	p.file("shares", sharesFile(c))
	if printed := p.follow("A node was stolen or compromised"); !strings.Contains(printed[3], "All values are encrypted with data key") {
		t.Errorf("sealing anew: %q", printed)
	}
	c.Shares = p.newShares()
	if err := taken.Kill(); err != nil {
		t.Fatal(err)
	}

	p.names["DIR"] = c.Nodes[0].DataDir
	for _, n := range c.Nodes[:2] {
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	p.follow("Quorum is lost")
	if err := c.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "an old share is refused", func(context.Context) error {
		if got := shellOf(t, c.Nodes[0], client.Token{}).input(old[0].Reveal()+"\n").run("operator", "unseal"); !strings.Contains(got.err, "generation") {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	// By then its certificate is of the new authority, or it will soon be: the file beside it has the right one.
	testwait.For(t, "the node goes on alone", func(context.Context) error {
		kept := shellOf(t, c.Nodes[0], c.RootToken)
		kept.input(string(sharesFile(c))).run("operator", "unseal")
		if got := kept.run("kv", "get", "app/db", "--field", "v"); got.out != "good" {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
}
