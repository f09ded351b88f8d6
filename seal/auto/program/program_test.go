package program

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/seal/auto/autotest"
)

func script(t *testing.T, text string) string {
	path := autotest.File(t, text)
	autotest.Must(t, os.Chmod(path, 0o700))
	return path
}

// The manual's example program meets the contract.
func TestTheExampleOfTheManual(t *testing.T) {
	for _, needed := range []string{"bash", "jq", "age", "age-keygen"} {
		testenv.Program(t, needed)
	}
	path := testmanual.Open(t, "docs/reference/unsealing.md").Block("bash").Save(testmanual.Unix, t.TempDir(), "program")
	autotest.Must(t, os.Chmod(path, 0o700))
	autotest.Test(t, autotest.Subject{Kind: Kind, NewKey: func(t *testing.T) autotest.Key {
		identity := filepath.Join(t.TempDir(), "identity")
		autotest.Must(t, exec.Command("age-keygen", "-o", identity).Run())
		return autotest.Key{Values: map[string]string{"path": path, "key": identity}, Lose: func() error { return os.Remove(identity) }}
	}})
}

// Whatever a program does wrong, the error describes it and contains no secret.
func TestProgramsThatFail(t *testing.T) {
	t.Setenv("CONCLAVE_JOIN_TOKEN", "for the node alone")
	for body, want := range map[string]string{
		`cat >&2; exit 3`:                 "exit status 3",
		`echo hello`:                      "must print one JSON object",
		`echo '{}'`:                       "must print one JSON object",
		`echo '{"data": "not base64"}'`:   "must print one JSON object",
		`echo '{"data": "AAAA"}'; exit 1`: "exit status 1",
		`echo '{"data": "AAAA"}'`:         "a different key",
		`cat`:                             "returned the key unencrypted",
		`yes`:                             "running",
		`echo "{\"error\": \"no\\u001b[2J <$CONCLAVE_JOIN_TOKEN>\"}"`: "no [2J <>",
		`sed 's/.*"data"/{"error"/'`:                                  "[redacted]",
	} {
		err := autotest.Try(t, Kind, map[string]string{"path": script(t, "#!/bin/sh\n"+body+"\n")})
		autotest.Refused(t, err, want)
		if err != nil && strings.Contains(err.Error(), `"operation"`) {
			t.Errorf("%s: the error has the request in it: %v", body, err)
		}
	}
	autotest.Refused(t, autotest.Try(t, Kind, map[string]string{"path": autotest.File(t, "")}), "permission denied")
	_, err := Kind.New(map[string]string{"path": "keeper --now"})
	autotest.Refused(t, err, "absolute path")
}

// A hung program is killed together with its children.
func TestAProgramThatHangs(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	autotest.Must(t, exec.Command("mkfifo", pipe).Run())
	k := Keeper{Path: script(t, fmt.Sprintf("#!/bin/sh\nsleep 3600 >%q &\nwait\n", pipe))}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		_, err := k.Wrap(ctx, autotest.Secret())
		ended <- err
	}()
	child, err := os.Open(pipe) // returns when the child runs
	autotest.Must(t, err)
	defer child.Close()
	cancel()
	autotest.Refused(t, <-ended, "killed")
	_, err = io.ReadAll(child) // returns when it has exited
	autotest.Must(t, err)
}
