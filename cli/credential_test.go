package cli_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/tokenfile"
)

// The token comes from the source with the highest precedence. A token file that others can read is rejected.
func TestWhereTheTokenComesFrom(t *testing.T) {
	home := t.TempDir()
	file := filepath.Join(home, "named")
	if err := os.WriteFile(file, []byte(" from-file \n"), 0o600); err != nil {
		t.Fatal(err)
	}
	env := map[string]string{"CONCLAVE_HOME": filepath.Join(home, "made")}
	inv, _, _ := clitest.World(t, "", env)
	want := func(text, source string) {
		t.Helper()
		got, err := inv.Token()
		if err != nil || got.Reveal() != text || inv.TokenSource() != source {
			t.Errorf("got %q from %q, %v; want %q from %q", got.Reveal(), inv.TokenSource(), err, text, source)
		}
	}
	want("", "")
	path, err := inv.StoreToken(client.NewToken("stored"))
	if err != nil || path != filepath.Join(home, "made", "token") {
		t.Fatal(path, err)
	}
	want("stored", "")
	env["CONCLAVE_TOKEN"] = "from-env\n"
	want("from-env", "CONCLAVE_TOKEN")
	inv.TokenFile = file
	want("from-file", "--token-file")
	inv.TokenFile, env["CONCLAVE_TOKEN"] = "", " "
	want("stored", "")

	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("stored with mode %v, %v", info.Mode(), err)
	}
	if info, err := os.Stat(filepath.Dir(path)); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("in a directory of mode %v, %v", info.Mode(), err)
	}
	if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) != 2 {
		t.Errorf("%d files beside the token and its cluster, %v", len(left)-2, err)
	}
	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	if _, err := inv.Token(); exit.Code(err) != exit.Usage || !strings.Contains(err.Error(), "readable by other users") {
		t.Errorf("got %v", err)
	}
	inv, _, _ = clitest.World(t, "", map[string]string{"HOME": home})
	if got, want := inv.TokenPath(), filepath.Join(home, ".config", "conclave", "token"); got != want {
		t.Errorf("stored in %s, want %s", got, want)
	}
	inv, _, _ = clitest.World(t, "", nil)
	want("", "")
	if _, err := inv.StoreToken(client.NewToken("x")); exit.Code(err) != exit.Usage || !strings.Contains(err.Error(), "neither CONCLAVE_HOME nor HOME") {
		t.Errorf("got %v", err)
	}
}

// A credential is read without being exposed, loses only its trailing newline, and never appears in an error.
func TestCredentials(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(file, []byte(" sword fish \r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ in, source, want string }{
		{"sword\n", "", "sword"}, {"sword", "-", "sword"}, {"", "@" + file, " sword fish "}, {"a\nb\n\n", "", "a\nb"},
	} {
		inv, _, _ := clitest.World(t, test.in, nil)
		if got, err := inv.Credential("password", test.source); err != nil || got != test.want {
			t.Errorf("%+v: got %q, %v", test, got, err)
		}
	}
	for _, test := range []struct{ in, source, want string }{
		{"", "swordfish", "a password must not be passed as an argument"},
		{"\n", "", "no password was given"},
		{strings.Repeat("swordfish", 10000), "", "larger than the limit of 64 KiB"},
		{"", "@/nowhere", "no such file"},
	} {
		inv, _, stderr := clitest.World(t, test.in, nil)
		_, err := inv.Credential("password", test.source)
		if exit.Code(err) != exit.Usage || !strings.Contains(err.Error(), test.want) || exit.Hint(err) == "" {
			t.Errorf("%q: got %v, hint %q", test.source, err, exit.Hint(err))
		}
		if strings.Contains(exit.Hint(err), "@FILE") != (test.source != "") {
			t.Errorf("%q: the hint is %q, but only a command that passes a source is known to accept a file", test.source, exit.Hint(err))
		}
		if strings.Contains(err.Error()+exit.Hint(err)+stderr.String(), "swordfish") {
			t.Error("the error shows it")
		}
	}
	inv, _, stderr := clitest.World(t, "", nil)
	inv.InIsTerminal = true
	inv.ReadHidden = func(context.Context) ([]byte, error) { return []byte("swordfish"), nil }
	if got, err := inv.Credential("password", ""); err != nil || got != "swordfish" || stderr.String() != "Password (not shown): \n" {
		t.Errorf("got %q, %v after %q", got, err, stderr)
	}
}

// Destructive commands ask for confirmation. Only yes confirms, and without a terminal it must be given by flag.
func TestConfirm(t *testing.T) {
	for in, want := range map[string]int{"yes\n": exit.OK, "y\n": exit.Usage, "no\n": exit.Usage, "\n": exit.Usage, "": exit.Usage} {
		inv, _, stderr := clitest.World(t, in, nil)
		inv.InIsTerminal = true
		if err := inv.Confirm(false, "ends it"); exit.Code(err) != want || !strings.Contains(stderr.String(), "This ends it. Type yes") {
			t.Errorf("%q: %v after %q", in, err, stderr)
		}
	}
	inv, _, _ := clitest.World(t, "yes\n", nil)
	if err := inv.Confirm(false, "ends it"); exit.Code(err) != exit.Usage || !strings.Contains(exit.Hint(err), "--yes") {
		t.Errorf("without a terminal: %v", err)
	}
	if err := inv.Confirm(true, "ends it"); err != nil {
		t.Errorf("with --yes: %v", err)
	}
}

// "login userpass alice" takes alice as the user name. A password after it is not a name=value pair and is rejected.
func TestMethodFirst(t *testing.T) {
	for typed, want := range map[string]string{
		"userpass alice": "userpass username=alice", "userpass username=alice": "userpass username=alice", "userpass": "userpass", "userpass -": "userpass -",
		"approle x secret_id=@f": "approle role_id=x secret_id=@f", "userpass alice swordfish": "userpass username=alice swordfish",
		"hvs.swordfish": "token hvs.swordfish", "token hvs.swordfish": "token hvs.swordfish", "token": "token", "": "token",
	} {
		method, args := cli.MethodFirst("token", strings.Fields(typed))
		if got := strings.Join(append([]string{method}, cli.NameFirst(method, args)...), " "); got != want {
			t.Errorf("%q: got %q, want %q", typed, got, want)
		}
	}
}

// 'conclave user accept' saves the link's cluster before it has a token, and may never get one.
func TestAStoredTokenStaysWithItsCluster(t *testing.T) {
	inv, _, _ := clitest.World(t, "", map[string]string{"CONCLAVE_HOME": t.TempDir()})
	inv.Addresses = []string{"ours.example.com:8201"}
	if _, err := inv.StoreToken(client.NewToken("stored")); err != nil {
		t.Fatal(err)
	}
	for _, step := range [][2]string{{"ours.example.com:8201", "stored"}, {"theirs.example.com:8201", ""}} {
		inv.Addresses = step[:1]
		if err := inv.KeepCluster(); err != nil {
			t.Fatal(err)
		}
		if got, err := inv.StoredToken(); err != nil || got.Reveal() != step[1] {
			t.Errorf("commands would send %q to %s: %v", got.Reveal(), step[0], err)
		}
	}
}

func TestEachClusterKeepsItsLogin(t *testing.T) {
	env, folder := map[string]string{"CONCLAVE_HOME": t.TempDir()}, t.TempDir()
	at := func(addresses ...string) *cli.Invocation {
		inv, _, _ := clitest.World(t, "", env)
		inv.Addresses = addresses
		return inv
	}
	sends := func(inv *cli.Invocation, want string) {
		t.Helper()
		if got, err := inv.StoredToken(); err != nil || got.Reveal() != want {
			t.Errorf("a command sends %q to %s, want %q: %v", got.Reveal(), inv.Nodes(), want, err)
		}
	}
	running := at()
	for _, address := range []string{"a:1", "b:1", "c:1", "b:1"} {
		if _, err := at(address).StoreToken(client.NewToken(address)); err != nil {
			t.Fatal(err)
		}
		sends(running, "a:1")
		sends(at(), address)
	}
	sends(at("c:1"), "c:1")
	sends(at("c:1", "other:1"), "")
	if err := tokenfile.BindFolder(running.Env, running.LoginPath(), folder); err != nil {
		t.Fatal(err)
	}
	t.Chdir(folder)
	sends(at(), "a:1")
}
