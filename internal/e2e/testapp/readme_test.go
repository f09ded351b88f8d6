package testapp

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testsignal"
)

// tokenLife is short, so that a test sees tokens end. A third of it is longer than a cluster is without a leader.
const tokenLife = 15 * time.Second

var lasting = flag.Duration("lasting", 0, "keep the service in Go, and the program under conclave run, busy for at least so long")

// shared is the cluster of all tests here.
var shared *Cluster

func TestMain(m *testing.M) {
	testsignal.Reset()
	if testenv.LeftToShard("clients") {
		return
	}
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	dir, err := os.MkdirTemp("", "testapp")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if shared, err = Start(context.Background(), dir, 3, tokenLife); err != nil {
		return 0, err
	}
	code = m.Run()
	return code, shared.Stop()
}

// program returns the first block of a language below a heading of client/README.md.
func program(t *testing.T, heading, language string) testmanual.File {
	t.Helper()
	return testmanual.Open(t, "client/README.md").Section(heading).Block(language)
}

// save writes a program into a file of its own.
func save(t *testing.T, name string, f testmanual.File) string {
	t.Helper()
	return f.Save(testmanual.Unix, t.TempDir(), name)
}

// job writes the script of the pipeline, as a runner would, and returns its path.
func job(t *testing.T) string {
	t.Helper()
	var pipeline struct {
		Deploy struct {
			Script      []string `yaml:"script"`
			AfterScript []string `yaml:"after_script"`
		} `yaml:"deploy"`
	}
	if err := yaml.Unmarshal([]byte(program(t, "Pipeline", "yaml").Text(testmanual.Unix)), &pipeline); err != nil {
		t.Fatal(err)
	}
	file, script := filepath.Join(t.TempDir(), "job.sh"), strings.Join(append(pipeline.Deploy.Script, pipeline.Deploy.AfterScript...), "\n")
	if err := os.WriteFile(file, []byte("set -euo pipefail\n"+script), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// An administrator can run the set-up under the strict profile, and the two IDs that it prints log in.
func TestSetupOfTheReadme(t *testing.T) {
	dir := t.TempDir()
	c, err := testprocess.Start(t.Context(), testprocess.Options{Binary: shared.Binary, Dir: testenv.LogDir(t), Nodes: 1, Production: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	}()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", program(t, "Setup", "sh").Text(testmanual.Unix))
	cmd.Dir, cmd.Stderr = dir, t.Output()
	cmd.Env = []string{"PATH=" + filepath.Dir(shared.Binary) + ":" + os.Getenv("PATH"), "HOME=" + dir,
		"CONCLAVE_ADDR=" + c.Nodes[0].API, "CONCLAVE_CACERT=" + c.CAFile(), "CONCLAVE_TOKEN=" + c.RootToken.Reveal()}
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	ids := regexp.MustCompile(`[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}`).FindAllString(string(out), -1)
	if len(ids) != 2 {
		t.Fatalf("it has printed %d IDs, want 2", len(ids))
	}
	app, err := client.New(client.Config{Addresses: c.Addresses(), CAFile: c.CAFile(), Login: client.AppRole(ids[0], ids[1])})
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()
	if _, err := app.Secrets.Put(t.Context(), "app/web", client.Data{"greeting": client.Text("Hello")}, client.PutOptions{}); err != nil {
		t.Error(err)
	}
}

// Each program does its five tasks: it logs in, reads the secret, writes it under check-and-set, gets a user of the
// database, and renews. It prints the secret, the user, and for how long that is renewed.
func TestProgramsOfTheReadme(t *testing.T) {
	for _, c := range []struct {
		from    string
		command []string
		file    func(t *testing.T) string
	}{
		{"python", []string{"python3"}, func(t *testing.T) string { return save(t, "app.py", program(t, "Python", "python")) }},
		{"node", []string{"node"}, func(t *testing.T) string { return save(t, "app.mjs", program(t, "Node", "js")) }},
		{"java", []string{"java"}, func(t *testing.T) string { return save(t, "App.java", program(t, "Java", "java")) }},
		{"shell", []string{"bash"}, func(t *testing.T) string { return save(t, "app.sh", program(t, "Shell", "bash")) }},
		{"pipeline", []string{"bash"}, job},
	} {
		t.Run(c.from, func(t *testing.T) {
			for _, tool := range append(c.command, map[string][]string{"shell": {"curl", "jq"}, "pipeline": {"jq"}}[c.from]...) {
				testenv.Program(t, tool)
			}
			cmd := exec.CommandContext(t.Context(), c.command[0], append(c.command[1:], c.file(t))...)
			cmd.Env = append(os.Environ(), shared.Env...)
			cmd.Env = append(cmd.Env, "NODE_EXTRA_CA_CERTS="+shared.CAFile(), "PATH="+filepath.Dir(shared.Binary)+":"+os.Getenv("PATH"))
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			if want := regexp.MustCompile(`(?s)^Hello\n?v-\S+\n"?[1-9]\S*\n`); !want.Match(out) {
				t.Errorf("it printed\n%swant %s", out, want)
			}
			if got := field(t, "from"); got != c.from {
				t.Errorf("the secret was written last by %q", got)
			}
		})
	}
}

// field reads a field of the secret as the administrator.
func field(t *testing.T, name string) string {
	t.Helper()
	root, err := shared.Client()
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	secret, err := root.Secrets.Get(t.Context(), "app/web", client.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	v, err := secret.Field(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(v.Reveal())
}

// The service in Go fails no request while its tokens end, each with the user of the database that it owns, and a node
// is lost. It has at most 60 lines.
func TestServiceInGo(t *testing.T) {
	text := program(t, "Go", "go")
	if n := strings.Count(text.Text(testmanual.Unix), "\n"); n > 60 {
		t.Errorf("the service has %d lines, want at most 60", n)
	}
	binary := filepath.Join(t.TempDir(), "service")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", binary, save(t, "main.go", text)).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	address := testport.One(t)
	cmd := exec.CommandContext(t.Context(), binary)
	cmd.Env = append(append(os.Environ(), shared.Env...), "LISTEN="+address)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	defer func() {
		if err := cmd.Process.Kill(); err == nil {
			<-ended
		}
	}()
	for ask(t, address) == "" { // until it listens
		select {
		case err := <-ended:
			t.Fatalf("the service ends: %v", err)
		default:
		}
	}
	users, requests := map[string]bool{}, 0
	pace := time.NewTicker(20 * time.Millisecond) // so that an hour leaves the machine to others
	defer pace.Stop()
	for begun := time.Now(); time.Since(begun) < *lasting || len(users) < 3; requests++ {
		<-pace.C
		user := ask(t, address)
		if user == "" {
			t.Fatalf("after %v, %d requests and %d users, a request fails", time.Since(begun), requests, len(users))
		}
		users[user] = true
		if len(users) == 2 && shared.Nodes[0].PID() != 0 {
			if err := shared.Nodes[0].Kill(); err != nil {
				t.Fatal(err)
			}
		}
	}
	t.Logf("%d requests under %d users, none failed", requests, len(users))
	if err := shared.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
	if err := shared.Nodes[0].Unseal(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// ask returns the user of the database under which the service answers; empty: it does not.
func ask(t *testing.T, address string) string {
	answer, err := http.Get("http://" + address)
	if err != nil {
		return ""
	}
	defer answer.Body.Close()
	line, err := bufio.NewReader(answer.Body).ReadString('\n')
	user, ok := strings.CutPrefix(line, "Hello from ")
	if err != nil && !errors.Is(err, io.EOF) || answer.StatusCode != http.StatusOK || !ok {
		t.Logf("%s %s %v", answer.Status, line, err)
		return ""
	}
	return user
}
