package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// With the real go tool: what the first stage leaves out runs in the second, a missing program fails only in CI, and
// a pass in one stage does not hide a failure in another.
func TestStages(t *testing.T) {
	testenv.Extended(t)
	all := results{}
	stage := func(env string, args ...string) string {
		t.Helper()
		cmd := exec.Command("go", append([]string{"test", "-json", "-vet=off"}, args...)...)
		cmd.Env = append(cmd.Environ(), env)
		events, runErr := cmd.Output()
		var printed strings.Builder
		p := newPrinter(&printed)
		if err := readEvents(bytes.NewReader(events), func(e event) { all.add(e); p.add(e) }); err != nil || len(events) == 0 {
			t.Fatal(err, runErr)
		}
		return printed.String()
	}
	want := func(partial, ci, ok bool, text string) {
		t.Helper()
		var out strings.Builder
		if err := all.summarize(&out, partial, ci); (err == nil) != ok || !strings.Contains(out.String(), text) {
			t.Errorf("got %v and\n%s\nwant ok=%v and %q", err, &out, ok, text)
		}
	}
	stage(testenv.BasicVariable+"=1", "./testdata/sample")
	want(true, true, true, "3 passed, 0 failed, 2 skipped")
	want(false, false, false, "did not run")

	pattern, packages := all.extended()
	stage("SAMPLE_FAIL=1", append([]string{"-run", pattern}, packages...)...) // TestPlain must not run again
	want(false, false, true, "4 passed, 0 failed, 1 skipped")
	want(false, true, false, "skipped: no-such-database is not installed")

	if printed := stage("SAMPLE_FAIL=1", packages...); !strings.Contains(printed, "got 1, want 2") || strings.Contains(printed, "noise") {
		t.Errorf("printed %q, want only the output of the failed test", printed)
	}
	want(false, false, false, "sample TestPlain")
}

// A test counts once, with its slowest stage or subtest.
func TestTimeoutNamesTheTestLast(t *testing.T) {
	const head = "panic: test timed out after 20m0s\n\trunning tests:\n\t\tTestHangs (19m0s)"
	const hung = "goroutine 7 [sync.Mutex.Lock]:\np.TestHangs()\n\tp/a_test.go:9"
	const others = "goroutine 8 [chan receive]:\ntesting.(*T).Parallel()\n\tp/b_test.go:3\n\ngoroutine 9 [select]:\n\tq/idle.go:1\n"
	var out strings.Builder
	p := newPrinter(&out)
	p.add(event{testID: testID{"p", "TestHangs"}, Action: "output", Output: head + "\n\n" + hung + "\n\n" + others})
	p.add(event{testID: testID{Package: "p"}, Action: "fail"})
	if !strings.HasSuffix(out.String(), others+hung+"\n\n"+head+"\n") {
		t.Errorf("got\n%s", &out)
	}
}

func TestSlowest(t *testing.T) {
	all := results{}
	for i := range 2 * slowestTests {
		all.add(event{testID: testID{"p", fmt.Sprint("Test", i)}, Action: "pass", Elapsed: float64(i)})
	}
	all.add(event{testID: testID{"p", "Test1/parallel"}, Action: "pass", Elapsed: 90})
	all.add(event{testID: testID{"p", "Test39"}, Action: "pass", Elapsed: 1})
	var out strings.Builder
	all.printSlowest(&out)
	if got := out.String(); !strings.HasPrefix(got, "== slowest tests\n    90s p Test1\n    39s p Test39\n") || strings.Count(got, "\n") != slowestTests+1 {
		t.Errorf("got\n%s", got)
	}
}

func TestConcurrentTests(t *testing.T) {
	const plain, parallel = "func TestPlain(t *testing.T) { t.Parallel() }\n", "func TestAtOnce(t *testing.T) {\n\tall.Go(read)\n}\n"
	for _, c := range []struct{ code, helper, want string }{
		{"// They go together.\n", "", "TestAtOnce"},
		{"\tgo s.run()\n", "", "TestAtOnce TestPlain"},
		{"", "func start() {\n\tgo serve()\n}\n", "TestAtOnce TestPlain"},
	} {
		got, err := concurrentTests(fstest.MapFS{"code.go": {Data: []byte(c.code)}, "helper_test.go": {Data: []byte(c.helper)},
			"plain_test.go": {Data: []byte(plain)}, "parallel_test.go": {Data: []byte(parallel)}})
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

// go test passes if its pattern matches nothing, so a renamed test would drop out of the smoke set unnoticed.
func TestSmokeSetExists(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	var source strings.Builder
	for _, pkg := range []string{"internal/e2e/process", "internal/e2e/differential", "ui/flows"} {
		files, _ := filepath.Glob("../../" + pkg + "/*_test.go") // the pattern is well-formed
		for _, file := range files {
			source.WriteString(read(file))
		}
	}
	_, rest, found := strings.Cut(read("../../Makefile"), "\nSMOKE := ")
	names, _, _ := strings.Cut(rest, "\n")
	for _, name := range append(strings.Fields(names), "TestLeaderKills", "TestRollingUpgrade") {
		if !found || !strings.Contains(source.String(), "\nfunc "+name+"(") {
			t.Errorf("the Makefile's smoke set has no test %s", name)
		}
	}
}
