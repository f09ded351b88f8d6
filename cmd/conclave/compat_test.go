package main

import (
	"flag"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/internal/command/spelling"
	"github.com/conclave-secrets/conclave/internal/compat/releases"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// compatDir has the scripts, what the releases printed for them, and a README that explains both.
const compatDir = "testdata/compat"

var recordCommit = flag.String("record", "", "record what the release at this `COMMIT` prints in TestCompatWithReleases")

// The CLI accepts the files that a release accepted, with the same values, and prints the columns and labelled fields
// that a release printed.
func TestCompatWithReleases(t *testing.T) {
	subject := compatSubject{release: newestRecordedRelease(t)}
	if *recordCommit != "" {
		subject = buildSubject(t, *recordCommit)
	}
	testscript.Run(t, testscript.Params{
		Dir:       compatDir + "/scripts",
		Cmds:      compatCommands(),
		Condition: subject.condition,
		Setup: func(env *testscript.Env) error {
			t := env.T().(testing.TB)
			s := startCompatSession(t, env, subject)
			t.Cleanup(func() {
				script := path.Base(t.Name()) + ".txt"
				switch {
				case t.Failed(): // the transcript is incomplete
				case subject.binary != "":
					s.printed.save(t, filepath.Join(compatDir, "releases", subject.release, script))
				default:
					compareWithReleases(t, script, s.printed)
				}
			})
			return setUp(env)
		},
	})
}

func newestRecordedRelease(t *testing.T) (newest string) {
	for _, dir := range compatFiles(t, "releases/*") {
		if release := filepath.Base(dir); isAtLeast(release, newest) {
			newest = release
		}
	}
	return newest
}

func buildSubject(t *testing.T, commit string) compatSubject {
	binary, err := testprocess.BuildRelease(t.Context(), t.TempDir(), commit)
	noError(t, err)
	out, err := exec.CommandContext(t.Context(), binary, "--version").Output()
	noError(t, err)
	release := regexp.MustCompile(`\d+\.\d+\.\d+`).FindString(string(out))
	if release == "" {
		t.Fatalf("the binary of %s prints no version: %s", commit, out)
	}
	return compatSubject{release: release, binary: binary}
}

func compareWithReleases(t testing.TB, script string, printed transcript) {
	accepted := readTranscript(t, compatDir+"/accepted.txt")
	unrecorded := maps.Clone(printed)
	for _, file := range compatFiles(t, "releases/*/"+script) {
		release := filepath.Base(filepath.Dir(file))
		for step, rows := range readTranscript(t, file) {
			delete(unrecorded, step)
			if rows[0] == rejected {
				continue
			}
			lost := lostRows(rows, printed[step])
			if want := accepted[release+" "+step]; !slices.Equal(lost, want) {
				t.Errorf("$ %s %s\nhas lost these rows:\n%saccepted.txt lists:\n%sit now prints:\n%s",
					release, step, formatRows(lost), formatRows(want), formatRows(printed[step]))
			}
		}
	}
	for step := range unrecorded {
		t.Errorf("no release has a record of %q; see %s/README.md", step, compatDir)
	}
}

// lostRows returns the released rows that are not printed any more. A row may have more cells at its end.
func lostRows(released, printed []string) (lost []string) {
	unmatched := slices.Sorted(slices.Values(printed))
	for _, row := range released {
		i := slices.IndexFunc(unmatched, func(now string) bool {
			return now == row || strings.HasPrefix(now, row+cellSeparator)
		})
		if i < 0 {
			lost = append(lost, row)
		} else {
			unmatched = slices.Delete(unmatched, i, i+1)
		}
	}
	return lost
}

func TestCompatAllowsOnlyAppendedColumnsAndNewFields(t *testing.T) {
	const released = "owner  ann\nttl    1h\n\nNAME  LAST USE\ndb    today\n"
	for _, c := range []struct{ old, now, lost string }{
		{"LAST USE", "LAST USE  STATE", ""},
		{"ttl ", "kind  kv\nttl ", ""},
		{"db    today", "mail  never", ""},
		{"LAST USE", "STATE  LAST USE", "NAME | LAST USE"},
		{"LAST USE", "LAST USED", "NAME | LAST USE"},
		{"owner", "owner id", "owner"},
		{"ttl    1h\n", "", "ttl"},
	} {
		lost := lostRows(layoutRows(released), layoutRows(strings.Replace(released, c.old, c.now, 1)))
		if got := strings.Join(lost, "\n"); got != c.lost {
			t.Errorf("%q in place of %q: lost %q, want %q", c.now, c.old, got, c.lost)
		}
	}
}

// Every command and input format is in a script, unless uncovered.txt says why not.
func TestCompatCoversEveryCommandAndFormat(t *testing.T) {
	root := newRoot(cli.Streams{})
	covered := map[string]bool{}
	step := regexp.MustCompile(`(?m)^(?:\[\S+\] )?(?:! )?(layout|values|header|imports) (.*)$`)
	format := regexp.MustCompile(` --(as|from) \S+`)
	for _, file := range compatFiles(t, "scripts/*.txt") {
		text, err := os.ReadFile(file)
		noError(t, err)
		for _, m := range step.FindAllStringSubmatch(string(text), -1) {
			if m[1] == "imports" {
				m[2] = "kv import " + m[2]
			}
			cmd, _, err := root.Find(spelling.Resolve(root, strings.Fields(m[2])))
			noError(t, err)
			covered[spelling.Name(cmd)] = true
			covered[spelling.Name(cmd)+format.FindString(m[2])] = true
		}
	}

	var names []string
	for _, cmd := range runnable(root) {
		names = append(names, spelling.Name(cmd))
	}
	for _, option := range []string{"kv import --as", "kv import --from", "env set --as"} {
		command, flagName, _ := strings.Cut(option, " --")
		cmd := spelling.Find(root, command)
		complete, found := cmd.GetFlagCompletionFunc(flagName)
		if !found {
			t.Fatalf("%s has no completion that lists its formats", option)
		}
		formats, _ := complete(cmd, nil, "")
		for _, name := range formats {
			names = append(names, option+" "+name)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return covered[name] })

	for _, line := range explainedLines(t, compatDir+"/uncovered.txt") {
		for pattern := range strings.SplitSeq(line, ", ") {
			before := len(names)
			names = slices.DeleteFunc(names, func(name string) bool {
				matches, err := path.Match(pattern, name)
				noError(t, err)
				return matches
			})
			if len(names) == before {
				t.Errorf("uncovered.txt lists %q, which is covered or does not exist", pattern)
			}
		}
	}
	for _, name := range names {
		t.Errorf("%q is neither in a script nor in uncovered.txt; see %s/README.md", name, compatDir)
	}
}

// The last release is recorded, every record has its script, and every accepted break refers to a record.
func TestCompatRecordsAreComplete(t *testing.T) {
	accepted := readTranscript(t, compatDir+"/accepted.txt")
	hasLast := false
	for _, file := range compatFiles(t, "releases/*/*.txt") {
		text, err := os.ReadFile(file)
		noError(t, err)
		hasLast = hasLast || strings.HasPrefix(string(text), recordedFrom+releases.Last().Commit)
		_, err = os.Stat(filepath.Join(compatDir, "scripts", filepath.Base(file)))
		noError(t, err)
		for step := range readTranscript(t, file) {
			delete(accepted, filepath.Base(filepath.Dir(file))+" "+step)
		}
	}
	if !hasLast {
		t.Errorf("the release %s is not recorded; see %s/README.md", releases.Last().Commit, compatDir)
	}
	for step := range accepted {
		t.Errorf("accepted.txt lists %q, which is not recorded", step)
	}
}

// A transcript has the rows that each step of a script printed.
type transcript map[string][]string

const (
	cellSeparator = " | "
	recordedFrom  = "# Recorded from the binary of "
)

func formatRows(rows []string) string {
	var text strings.Builder
	for _, row := range rows {
		text.WriteString("  " + row + "\n")
	}
	return text.String()
}

func (tr transcript) save(t testing.TB, file string) {
	var text strings.Builder
	text.WriteString(recordedFrom + *recordCommit + ". Do not edit.\n")
	for _, step := range slices.Sorted(maps.Keys(tr)) {
		text.WriteString("$ " + step + "\n" + formatRows(tr[step]))
	}
	noError(t, os.MkdirAll(filepath.Dir(file), 0o755))
	noError(t, os.WriteFile(file, []byte(text.String()), 0o644))
}

func readTranscript(t testing.TB, file string) transcript {
	tr, step := transcript{}, ""
	for _, line := range explainedLines(t, file) {
		if name, found := strings.CutPrefix(line, "$ "); found {
			step = name
		} else {
			tr[step] = append(tr[step], strings.TrimPrefix(line, "  "))
		}
	}
	return tr
}

// explainedLines returns a file's lines without its comments. Each paragraph must begin with a comment.
func explainedLines(t testing.TB, file string) (lines []string) {
	text, err := os.ReadFile(file)
	noError(t, err)
	for paragraph := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		if !strings.HasPrefix(paragraph, "# ") {
			t.Errorf("%s gives no reason for:\n%s", file, paragraph)
		}
		for line := range strings.SplitSeq(paragraph, "\n") {
			if !strings.HasPrefix(line, "#") {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

func compatFiles(t testing.TB, pattern string) []string {
	files, err := filepath.Glob(filepath.Join(compatDir, pattern))
	noError(t, err)
	return files
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
