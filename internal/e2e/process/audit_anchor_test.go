package process_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Audit log heads are replicated, so an attacker who can write the file and recompute its hashes cannot truncate or rewrite it
// undetected.
func TestAuditAnchors(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 1})
	n := c.Nodes[0]
	cl := clientOf(t, c)
	for i := range 12 {
		if _, err := cl.Secrets.Put(testwait.Context(t), fmt.Sprintf("app/%d", i), client.Data{"password": client.Text("hunter2")},
			client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	sealAndUnseal(t, c) // the head is anchored at the latest when the node is sealed
	sh := shellOf(t, n, c.RootToken)
	sh.run("audit", "verify", auditFile(n), "--cluster").wants(t, 0, "Anchors matched  1", "Faults           0")

	records := recordsOf(t, n)
	for name, damaged := range map[string]struct {
		lines []string
		fault string
	}{
		"cut off at the end":              {records[:len(records)/2], "truncated: the log ends before record"},
		"written anew with right hashes":  {rewritten(t, records, 5), "anchor: hash"},
		"one record removed, hashes made": {rewritten(t, append(append([]string{}, records[:6]...), records[7:]...), 6), "anchor: hash"},
	} {
		path := filepath.Join(t.TempDir(), "audit.log")
		if err := os.WriteFile(path, []byte(strings.Join(damaged.lines, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Log(name)
		sh.run("audit", "verify", path).wants(t, 0, "Faults           0") // nothing in the file says so
		sh.run("audit", "verify", path, "--cluster").wants(t, 5, damaged.fault)
	}
}

// A node that finds its log cut says so, and goes on in a file that names the break.
func TestAuditLogCutWhileTheNodeWasDown(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 1})
	n := c.Nodes[0]
	for i := range 5 {
		if _, err := clientOf(t, c).Secrets.Put(testwait.Context(t), fmt.Sprintf("app/%d", i), client.Data{"password": client.Text("hunter2")},
			client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := n.Terminate(); err != nil { // a clean end anchors the log, too
		t.Fatal(err)
	}
	records := recordsOf(t, n)
	if err := os.WriteFile(auditFile(n), []byte(strings.Join(records[:4], "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	if err := n.Unseal(testwait.Context(t)); err != nil {
		t.Fatal(err)
	}
	sh := shellOf(t, n, c.RootToken)
	sh.run("kv", "get", "app/1").wants(t, 0, "hunter2")
	sh.run("audit", "verify", auditFile(n), "--cluster").wants(t, 5, "break: the node found", "ends at record 4")
	raw, err := os.ReadFile(n.LogFile)
	if err != nil || !strings.Contains(string(raw), "log not as it was left") {
		t.Errorf("the node's log does not tell: %v", err)
	}
}

// The hash of a known value finds who sent it and who read it, through every API.
func TestAuditFindsAKnownValue(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 1})
	n := c.Nodes[0]
	sh := shellOf(t, n, c.RootToken)
	sh.input("swordfish").run("kv", "put", "app/db", "password=-").wants(t, 0)
	sh.run("kv", "get", "app/db", "--reason", "TICKET-9").wants(t, 0, "swordfish")
	sh.run("read", "secret/data/app/db").wants(t, 0, "swordfish")
	sh.run("kv", "list", "app").wants(t, 0)

	got := sh.input("swordfish\n").run("audit", "query", auditFile(n), "--value")
	got.wants(t, 0, "!swordfish", "!list", "!audit-hash", "TICKET-9")
	if reads := strings.Count(got.out, "  read "); reads != 2 {
		t.Errorf("%d reads, want 2:\n%s", reads, got.out)
	}
	hash := strings.TrimSpace(sh.input("swordfish").run("audit", "hash").out)
	again := sh.run("audit", "query", auditFile(n), "--value-hash", hash)
	if again.out != got.out || !strings.HasPrefix(hash, "hmac-sha256:") {
		t.Errorf("--value-hash %s prints\n%s\n--value prints\n%s", hash, again.out, got.out)
	}
	there := strings.TrimSpace(sh.input("swordfish").run("audit", "hash", "--path", "secret/data/app/db").out)
	if log := strings.Join(recordsOf(t, n), "\n"); strings.Contains(log, hash) || !strings.Contains(log, there) {
		t.Errorf("the log has the hash for searches %d times, and that of the path %d times", strings.Count(log, hash), strings.Count(log, there))
	}
	for name, stored := range map[string]string{"bare": `a\nb`, "unix": `a\nb\n`, "windows": `a\nb\r\n`} {
		sh.input(`{"data": {"key": "`+stored+`"}}`).run("write", "secret/data/keys/"+name, "-").wants(t, 0)
	}
	sh.input("a\nb\n").run("audit", "query", "--value").wants(t, 0, "keys/bare", "keys/unix", "keys/windows", "!app/db")
	exact := strings.TrimSpace(sh.input("a\nb\n").run("audit", "hash", "--exact").out)
	for _, where := range [][]string{nil, {auditFile(n), "--newest-first"}} { // the newest matches are those of the searches themselves
		query := append([]string{"audit", "query"}, where...)
		sh.run(append(query, "--value-hash", exact, "--limit", "2")...).wants(t, 0, "keys/unix", "!keys/bare", "!More records exist")
		sh.run(append(query, "--path", "app/db", "--limit", "1")...).wants(t, 0, "More records exist")
	}
	sh.run("audit", "query", auditFile(n), "--value-hash", "swordfish").wants(t, 1, "not an audit log hash", "!swordfish")
	if strings.Contains(strings.Join(recordsOf(t, n), "\n"), "swordfish") {
		t.Error("the value is in the log")
	}
}

func sealAndUnseal(t *testing.T, c *testprocess.Cluster) {
	t.Helper()
	n := c.Nodes[0]
	shellOf(t, n, c.RootToken).run("operator", "seal").wants(t, 0)
	if err := n.Unseal(testwait.Context(t)); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "the node serves again", func(ctx context.Context) error {
		s, err := statusOf(ctx, c, n)
		if err == nil && s.Sealed {
			err = errors.New("it is sealed")
		}
		return err
	})
}

// rewritten changes one record and recomputes the chain after it, as an attacker who knows the format could.
func rewritten(t *testing.T, records []string, at int) []string {
	t.Helper()
	out := append([]string{}, records[:at]...)
	prev := between(t, records[at-1], `,"hash":"`, `"}`)
	for i, r := range records[at:] {
		body := r[:strings.LastIndex(r, `,"hash":"`)]
		_, rest, ok := strings.Cut(body, `,"prev":"`)
		if !ok {
			t.Fatal("a record has no prev")
		}
		rest = strings.Replace(rest[64:], "secret/data/app/", "secret/data/xxx/", 1)
		body = fmt.Sprintf(`{"seq":%d,"prev":"%s%s`, at+i+1, prev, rest)
		sum := sha256.Sum256([]byte(body))
		prev = hex.EncodeToString(sum[:])
		out = append(out, body+`,"hash":"`+prev+`"}`)
	}
	return out
}

func between(t *testing.T, s, from, to string) string {
	t.Helper()
	_, rest, ok := strings.Cut(s, from)
	got, _, ok2 := strings.Cut(rest, to)
	if !ok || !ok2 {
		t.Fatalf("no %q in a record", from)
	}
	return got
}
