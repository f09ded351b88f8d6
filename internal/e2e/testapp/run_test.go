package testapp

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// querying asks the database all the time, as the user that its environment names, and prints the answers. When it is to end, it
// finishes its query. The signal can come before psql has begun, and then there is none to finish: 143.
const querying = `
trap 'exit 0' TERM
while :; do
  user=$(trap '' TERM; exec psql -XAtqc 'select current_user from pg_sleep(0.05)')
  [ $? = 143 ] || echo "$GREETING from $user"
done
`

// shakes are the faults to inject, one after each new database user.
func shakes(t *testing.T) []func() {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	return []func(){
		func() { must(shared.Nodes[0].Kill()) },
		func() {
			must(shared.Nodes[0].Start())
			must(shared.Nodes[0].Unseal(t.Context()))
		},
		func() {
			begun := time.Now()
			for _, n := range shared.Nodes {
				must(n.Kill())
			}
			for _, n := range shared.Nodes {
				must(n.Start())
			}
			t.Logf("all nodes run again after %v", time.Since(begun))
			must(shared.Nodes[0].Unseal(t.Context()))
			t.Logf("the first is unsealed after %v", time.Since(begun))
			must(shared.Nodes[1].Unseal(t.Context()))
			must(shared.Nodes[2].Unseal(t.Context()))
			t.Logf("all are unsealed after %v", time.Since(begun))
		},
	}
}

// An application that knows nothing of Conclave keeps working credentials under 'conclave run', for longer than any token lives,
// through the loss of a node and a restart of all nodes. No query fails, it finally receives a change, and it leaves nothing
// behind. With -lasting 1h this takes an hour.
func TestProgramUnderRun(t *testing.T) {
	ids := map[string]string{}
	for _, v := range shared.Env {
		name, value, _ := strings.Cut(v, "=")
		ids[name] = value
	}
	secret := filepath.Join(t.TempDir(), "secret-id")
	root, err := shared.Client()
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	greet := func(word string) {
		if _, err := root.Secrets.Put(t.Context(), "app/run", client.Data{"greeting": client.Text(word)}, client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(secret, []byte(ids["SECRET_ID"]+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	greet("Hello")
	cmd := exec.CommandContext(t.Context(), shared.Binary, "run", "--watch", "--login", "approle role_id="+ids["ROLE_ID"]+" secret_id=@"+secret,
		"app/run", "PGUSER=database/creds/app#username", "PGPASSWORD=database/creds/app#password", "--", "sh", "-c", querying)
	cmd.Env, cmd.Stderr = append(os.Environ(), shared.Env...), t.Output()
	printed, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(printed)
	var users []string
	next := func() (greeting string) {
		if !lines.Scan() {
			t.Fatalf("the program ends: %v", lines.Err())
		}
		greeting, user, _ := strings.Cut(lines.Text(), " from ")
		if user == "" {
			t.Fatalf("a query fails, after %d users", len(users))
		}
		if !slices.Contains(users, user) {
			users = append(users, user)
		}
		return greeting
	}
	queries, begun := 0, time.Now()
	later := shakes(t)
	const after = 2 // users that it has had in the end, since the last shake
	for seen := 0; len(later) > 0 || len(users) < seen+after || time.Since(begun) < *lasting; queries++ {
		next()
		if len(users) > seen && len(later) > 0 {
			seen = len(users)
			later[0]()
			later = later[1:]
		}
	}
	greet("Goodbye")
	for next() != "Goodbye" {
		queries++
	}
	t.Logf("%d queries in %v under %d users, none failed", queries, time.Since(begun).Round(time.Second), len(users))
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, printed); err != nil {
		t.Error(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("it ends with %v", err)
	}
	testwait.Equal(t, "the number of its users that are left", "0\n", func() string {
		ask := exec.CommandContext(t.Context(), "psql", "-XAtqc",
			fmt.Sprintf("select count(*) from pg_sleep(0.2), pg_roles where rolname in ('%s')", strings.Join(users, "', '")))
		ask.Env = append(append(os.Environ(), shared.Env...), "PGUSER="+testpostgres.Superuser, "PGPASSWORD="+shared.database.Password)
		left, err := ask.Output()
		if err != nil {
			t.Fatal(err)
		}
		return string(left)
	})
}
