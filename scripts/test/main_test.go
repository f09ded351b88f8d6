package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

const sample = module + "scripts/test/testdata/sample"

// wantSummary checks the verdict over all stages so far, and a part of its text.
func wantSummary(t *testing.T, r runner, partial, ci, ok bool, text string) {
	t.Helper()
	var out strings.Builder
	r.out = &out
	if err := r.summary(partial, ci); (err == nil) != ok || !strings.Contains(out.String(), text) {
		t.Errorf("got %v and\n%s\nwant ok=%v and %q", err, &out, ok, text)
	}
}

func wantFile(t *testing.T, pattern, text string) {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) != 1 {
		t.Fatalf("%s matches %v, %v; want one file", pattern, files, err)
	}
	if got, err := os.ReadFile(files[0]); err != nil || !strings.Contains(string(got), text) {
		t.Errorf("%s has %q, %v; want %q", files[0], got, err, text)
	}
}

// With the real go tool: what the first stage leaves out runs in the second, a missing program fails only in CI, and
// a pass in one stage does not hide a failure in another.
func TestStages(t *testing.T) {
	testenv.Extended(t)
	var printed strings.Builder
	r := runner{dir: t.TempDir(), out: &printed}
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv(testenv.BasicVariable, "") // a plain go test is a basic run
	if err := r.test("unit", []string{"-vet=off", sample}); err != nil {
		t.Fatal(err, &printed)
	}
	wantSummary(t, r, true, true, true, "3 passed, 0 failed, 2 skipped")
	wantSummary(t, r, false, false, false, "did not run")
	wantFile(t, r.dir+"/unit.json", "it needs no-such-database")

	t.Setenv("SAMPLE_FAIL", "1") // TestPlain must not run again
	if err := r.extended("extended", []string{sample}, []string{"-vet=off"}); err != nil {
		t.Fatal(err, &printed)
	}
	wantSummary(t, r, false, false, true, "4 passed, 0 failed, 1 skipped")
	wantSummary(t, r, false, true, false, "TestExternal: no-such-database is not installed")

	err := r.test("process", []string{"-vet=off", sample})
	if text := printed.String(); err == nil || !strings.Contains(text, "got 1, want 2") || strings.Contains(text, "noise") {
		t.Errorf("got %v and %q, want only the output of the failed test", err, text)
	}
	logs := r.dir + "/logs/process/scripts-test-testdata-sample-TestPlain"
	wantSummary(t, r, false, false, false, "FAILED scripts/test/testdata/sample TestPlain\n"+
		"\trepeat: make repeat STAGE=process PKG=./scripts/test/testdata/sample RUN='TestPlain'\n\tlogs:   "+logs+"\n")
	wantFile(t, logs+"/output.log", "got 1, want 2")
	wantFile(t, logs+"/*/node.log", "the node has stopped")

	for name, exists := range map[string]bool{"TestTable/slow_(a|b)": true, "TestTable/mistyped": false} {
		if err := r.repeat("extended", testID{sample, name}, []string{"-vet=off"}); (err == nil) != exists {
			t.Errorf("repeating %s: %v", name, err)
		}
	}
}

func TestFailedProgramIsInTheSummary(t *testing.T) {
	r := runner{dir: t.TempDir(), out: io.Discard}
	if err := r.exec("lint", []string{"go", "no-such-command"}); err == nil {
		t.Error("the stage passed")
	}
	wantSummary(t, r, true, false, false, "FAILED lint\n\trepeat: make lint\n")
	wantFile(t, r.dir+"/logs/lint/output.log", "no-such-command")
}

// The summary of a passing run has four lines, however many tests were skipped.
func TestDetailsOfTheSummaryAreInAFile(t *testing.T) {
	var out strings.Builder
	r := runner{dir: t.TempDir(), out: &out}
	done, skipped, slow := testID{"p", "TestDone"}, testID{"p", "TestSkipped"}, testID{"p", "TestSlow"}
	err := r.saveEvents("unit", []event{
		{testID: done, Action: "pass", Elapsed: 7},
		{testID: skipped, Action: "output", Output: "    a_test.go:9: it needs a moon\n"},
		{testID: skipped, Action: "skip"},
		{testID: slow, Action: "attr", Key: testenv.AttrExtended},
		{testID: slow, Action: "skip"},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.summary(true, false); err != nil {
		t.Error(err)
	}
	file := filepath.Join(r.dir, "summary.txt")
	if got := out.String(); strings.Count(got, "\n") != 4 || !strings.Contains(got, file+"\n") ||
		!strings.HasSuffix(got, "\n1 passed, 0 failed, 2 skipped\n") {
		t.Errorf("got\n%s", got)
	}
	for _, text := range []string{"7s p TestDone\n", "it needs a moon\n\tp TestSkipped\n", leftToShard + "\n\tp TestSlow\n"} {
		wantFile(t, file, text)
	}
	wantSummary(t, r, true, true, false, "\tp TestSkipped: it needs a moon\n") // CI fails, and says why
}

func TestCIRejectsSkips(t *testing.T) {
	for actions, accepted := range map[string]bool{
		"run skip":                   false,
		"run optional skip":          true,
		"run extended skip":          true,
		"run extended skip run skip": false,
		"run skip run pass":          true,
	} {
		all := results{}
		for action := range strings.FieldsSeq(actions) {
			e := event{testID: testID{"p", "TestOne"}, Action: action}
			if action == testenv.AttrOptional || action == testenv.AttrExtended {
				e.Action, e.Key = "attr", action
			}
			all.add("unit", e)
		}
		if err := all.summarize(io.Discard, true, true); (err == nil) != accepted {
			t.Errorf("%s in CI: got %v, want accepted=%v", actions, err, accepted)
		}
		if err := all.summarize(io.Discard, true, false); err != nil {
			t.Errorf("%s outside CI: %v", actions, err)
		}
	}
}

func TestSkipUnderTheRaceDetectorIsLeftToAnotherShard(t *testing.T) {
	all := results{}
	for _, action := range []string{"run", "skip"} {
		all.add("race-1", event{testID: testID{"p", "TestSweep"}, Action: action})
	}
	for _, partial := range []bool{true, false} {
		if err := all.summarize(io.Discard, partial, true); (err == nil) != partial {
			t.Errorf("partial=%v: got %v, want an error only if all shards have run", partial, err)
		}
	}
}

func TestCrashFailsTheRunningTests(t *testing.T) {
	all := results{}
	for _, line := range []string{"run TestDone", "pass TestDone", "run TestWaits", "pause TestWaits", "run TestHangs", "run TestHangs/a", "fail "} {
		action, test, _ := strings.Cut(line, " ")
		all.add("unit", event{testID: testID{"p", test}, Action: action})
	}
	if got := fmt.Sprint(all.failures()); got != "[p TestHangs/a]" {
		t.Errorf("got %s, want only TestHangs/a", got)
	}
}

func TestStressSelectsNewAndChangedTests(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	write := func(file, text string) {
		if err := writeFile(file, []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	const same = "package p\nfunc TestSame(t *testing.T) {}\nfunc TestScripts(t *testing.T) { run(\"testdata/e2e\") }\n"
	write("p/a_test.go", same+"func TestChanged(t *testing.T) {}\n")
	write("p/testdata/e2e/old.txt", "")
	for _, command := range []string{"init", "add .", "-c user.name=test -c user.email=test@example.org commit -m first"} {
		if _, err := git(strings.Fields(command)...); err != nil {
			t.Fatal(err)
		}
	}
	write("p/a_test.go", same+"func TestChanged(t *testing.T) { t.Parallel() }\n")
	write("p/testdata/e2e/new.txt", "")
	write("q/b_test.go", "package q\nfunc TestNew(t *testing.T) {}\nfunc TestMain(m *testing.M) {}\n")
	got, err := changedTests("HEAD")
	if want := "map[p:[TestChanged TestScripts/new] q:[TestNew]]"; err != nil || fmt.Sprint(got) != want {
		t.Errorf("got %v, %v; want %s", got, err, want)
	}
}

func TestTimeoutNamesTheTestLast(t *testing.T) {
	const head = "panic: test timed out after 20m0s\n\trunning tests:\n\t\tTestHangs (19m0s)"
	const hung = "goroutine 7 [sync.Mutex.Lock]:\np.TestHangs()\n\tp/a_test.go:9"
	const others = "goroutine 8 [chan receive]:\ntesting.(*T).Parallel()\n\tp/b_test.go:3\n\ngoroutine 9 [select]:\n\tq/idle.go:1\n"
	var out strings.Builder
	p := newPrinter(&out)
	p.add(event{testID: testID{"p", "TestHangs"}, Action: "output", Output: head + "\n\n" + hung + "\n\n" + others})
	p.add(event{Package: "p", Action: "fail"})
	if !strings.HasSuffix(out.String(), others+hung+"\n\n"+head+"\n") {
		t.Errorf("got\n%s", &out)
	}
}

// A test counts once, with its slowest stage or subtest.
func TestSlowest(t *testing.T) {
	all := results{}
	for i := range 2 * slowestTests {
		all.add("unit", event{testID: testID{"p", fmt.Sprint("Test", i)}, Action: "pass", Elapsed: float64(i)})
	}
	all.add("unit", event{testID: testID{"p", "Test1/parallel"}, Action: "pass", Elapsed: 90})
	all.add("unit", event{testID: testID{"p", "Test39"}, Action: "pass", Elapsed: 1})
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
