package slips

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A Result is the outcome for one mutant.
type Result struct {
	Slip
	// By is the test that killed it, or empty if it survived.
	By      string  `json:"by,omitempty"`
	Tests   int     `json:"tests"` // the number of tests that reach it where it makes a difference
	Late    bool    `json:"late,omitempty"`
	Seconds float64 `json:"seconds"`
}

// A test is one test of a binary, with the mutations that it covers.
type test struct {
	program
	name   string
	passes map[int]bool
	took   time.Duration
}

// pattern returns the -test.run pattern for the test or subtest.
func (t *test) pattern() string {
	parts := strings.Split(t.name, "/")
	for i, part := range parts {
		parts[i] = "^" + regexp.QuoteMeta(part) + "$"
	}
	return strings.Join(parts, "/")
}

// Run tests a batch of mutations one at a time, running the covering tests fastest first. limit is the time per mutation.
// Mutations that do not compile get no result.
func (w *Workshop) Run(ctx context.Context, slips []Slip, packages []string, limit time.Duration, report func(Result) error) error {
	slips, tests, err := w.prepare(ctx, slips, packages)
	if err != nil {
		return err
	}
	for i, s := range slips {
		r, err := w.try(ctx, i+1, s, tests, limit)
		if err == nil {
			err = report(r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Gaps runs the packages' tests once without mutations, and reports how many tests cover each mutation that compiles.
func (w *Workshop) Gaps(ctx context.Context, slips []Slip, packages []string, report func(Result) error) error {
	slips, tests, err := w.prepare(ctx, slips, packages)
	if err != nil {
		return err
	}
	for i, s := range slips {
		if err := report(Result{Slip: s, Tests: len(past(tests, i+1))}); err != nil {
			return err
		}
	}
	return nil
}

// prepare returns the mutations that compile, numbered by position, and the tests that cover any of them.
func (w *Workshop) prepare(ctx context.Context, slips []Slip, packages []string) ([]Slip, []*test, error) {
	began := time.Now()
	slips, programs, err := w.compile(ctx, slips, packages)
	if err != nil || len(slips) == 0 {
		return nil, nil, err
	}
	w.Say("%d mistakes compile, in %.0f s", len(slips), time.Since(began).Seconds())
	began = time.Now()
	tests, err := w.survey(ctx, programs)
	if err != nil {
		return nil, nil, err
	}
	w.Say("%d tests come past them, in %.0f s", len(tests), time.Since(began).Seconds())
	return slips, tests, nil
}

// past returns the tests that cover a mutation.
func past(tests []*test, number int) []*test {
	return slices.DeleteFunc(slices.Clone(tests), func(t *test) bool { return !t.passes[number] })
}

// survey runs each test alone without mutations, to record its coverage and duration.
func (w *Workshop) survey(ctx context.Context, programs []program) (all []*test, err error) {
	if err := os.WriteFile(w.made(), []byte("?"), 0o644); err != nil {
		return nil, err
	}
	for _, p := range programs {
		names, err := w.names(ctx, p)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			found, err := w.visit(ctx, &test{program: p, name: name})
			if err != nil {
				return nil, err
			}
			all = append(all, found...)
		}
	}
	slices.SortStableFunc(all, func(a, b *test) int { return cmp.Compare(a.took, b.took) })
	return all, nil
}

// names lists the tests of a binary.
func (w *Workshop) names(ctx context.Context, p program) (names []string, err error) {
	if err := os.WriteFile(w.made(), []byte("0"), 0o644); err != nil {
		return nil, err
	}
	out, err := w.start(ctx, p, "-test.run", "^$", "-test.list", "^(Test|Fuzz)")
	if err != nil {
		return nil, fmt.Errorf("listing the tests of %s: %w\n%s", p.name, err, out)
	}
	for line := range strings.FieldsSeq(string(out)) {
		if (strings.HasPrefix(line, "Test") || strings.HasPrefix(line, "Fuzz")) && (w.Skip == nil || !w.Skip.MatchString(line)) {
			names = append(names, line)
		}
	}
	return names, os.WriteFile(w.made(), []byte("?"), 0o644)
}

// long is the average subtest duration from which subtests run separately, so that one can fail before the others run.
const long = 2 * time.Second

var partOfTest = regexp.MustCompile(`(?m)^ {4}--- PASS: (\S+) `)

// visit returns the test, or its subtests if it is long, with their coverage. It omits tests that cover nothing or fail without a
// mutation.
func (w *Workshop) visit(ctx context.Context, t *test) ([]*test, error) {
	if err := os.Remove(w.passed()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	began := time.Now()
	out, err := w.start(ctx, t.program, "-test.run", t.pattern(), "-test.short", "-test.v", "-test.timeout", "10m", "-test.parallel", strconv.Itoa(w.Parallel))
	t.took = time.Since(began)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		w.Say("%s fails without a mistake, and is left out", t.name)
		return nil, nil
	}
	raw, err := os.ReadFile(w.passed())
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	t.passes = map[int]bool{}
	for text := range strings.FieldsSeq(string(raw)) {
		n, err := strconv.Atoi(text)
		if err != nil {
			return nil, fmt.Errorf("reading what %s comes past: %w", t.name, err)
		}
		t.passes[n] = true
	}
	parts := partOfTest.FindAllSubmatch(out, -1)
	if len(parts) < 2 || t.took < time.Duration(len(parts))*long || strings.Contains(t.name, "/") {
		return []*test{t}, nil
	}
	var all []*test
	for _, m := range parts {
		found, err := w.visit(ctx, &test{program: t.program, name: string(m[1])})
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return append(all, t), nil // a subtest may depend on the others
}

// try activates one mutation and runs tests until one fails.
func (w *Workshop) try(ctx context.Context, number int, s Slip, tests []*test, limit time.Duration) (Result, error) {
	began := time.Now()
	r := Result{Slip: s}
	if err := os.WriteFile(w.made(), []byte(strconv.Itoa(number)), 0o644); err != nil {
		return r, err
	}
	tests = past(tests, number)
	r.Tests = len(tests)
	within, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for _, group := range groups(tests) {
		by, err := w.first(within, group)
		if ctx.Err() != nil {
			return r, context.Cause(ctx)
		}
		if within.Err() != nil {
			r.Late = true
			break
		}
		if err != nil {
			return r, err
		}
		r.By = by
		if by != "" {
			break
		}
	}
	r.Seconds = time.Since(began).Round(100 * time.Millisecond).Seconds()
	return r, nil
}

// groups batches the tests of one binary, a few of the fastest first, because each process has a startup cost.
func groups(tests []*test) (all [][]*test) {
	size := 4
	for len(tests) > 0 {
		next := tests[:min(size, len(tests))]
		tests, size = tests[len(next):], size*4
		byProgram := map[string][]*test{}
		var order []string
		for _, t := range next {
			key := t.path
			if strings.Contains(t.name, "/") { // -test.run can select subtests of only one test
				key += t.name
			}
			if byProgram[key] == nil {
				order = append(order, key)
			}
			byProgram[key] = append(byProgram[key], t)
		}
		for _, key := range order {
			all = append(all, byProgram[key])
		}
	}
	return all
}

var failed = regexp.MustCompile(`(?m)^\s*--- FAIL: (\S+)`)

// first runs tests of one binary and returns the one that fails. A test that passes on a second run is treated as flaky.
func (w *Workshop) first(ctx context.Context, group []*test) (by string, err error) {
	var patterns []string
	patience := 30 * time.Second
	for _, t := range group {
		patterns = append(patterns, t.pattern())
		patience += 20 * t.took
	}
	match := strings.Join(patterns, "|")
	for range 2 {
		out, err := w.start(ctx, group[0].program, "-test.run", match, "-test.short", "-test.failfast", "-test.timeout",
			patience.String(), "-test.parallel", strconv.Itoa(w.Parallel))
		var exit *exec.ExitError
		switch {
		case err == nil:
			return "", nil
		case ctx.Err() != nil || !errors.As(err, &exit):
			return "", err
		}
		by = group[0].name
		if m := failed.FindSubmatch(out); m != nil {
			by = string(m[1])
		}
		if bytes.Contains(out, []byte("panic: test timed out")) { // do not repeat a timeout
			return by + ", which hangs", nil
		}
	}
	return by, nil
}

// start runs a test binary in its package's directory, and kills any processes that it leaves.
func (w *Workshop) start(ctx context.Context, p program, args ...string) ([]byte, error) {
	tmp, err := os.MkdirTemp(w.Dir, "tmp")
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	c := exec.CommandContext(ctx, p.path, args...)
	c.Dir, c.Stdout, c.Stderr = p.dir, &out, &out
	// Tests that build programs must build them with the mutations too.
	c.Env = append(os.Environ(), "TMPDIR="+tmp, "GOFLAGS="+strings.TrimSpace(os.Getenv("GOFLAGS")+" -overlay="+filepath.Join(w.Dir, "overlay.json")))
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	group := func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	c.Cancel, c.WaitDelay = group, 10*time.Second
	err = errors.Join(os.Chmod(tmp, 0o755), c.Start())
	if err == nil {
		err = c.Wait()
		_ = group() // usually no process is left
	}
	return out.Bytes(), errors.Join(err, os.RemoveAll(tmp))
}
