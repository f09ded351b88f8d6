package enginetest

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// The reference keeps its own contract.
func TestReference(t *testing.T) {
	TestTx(t, func(*testing.T) Harness { return NewStore(startOfTime).Harness() })
}

// A Fork goes its own way.
func TestFork(t *testing.T) {
	p := engine.Path{"p"}
	write := func(s *Store, value string) {
		t.Helper()
		tx := s.Begin(Mount)
		if err := errors.Join(tx.PutRecord(p, []byte(value)), tx.Commit()); err != nil {
			t.Fatal(err)
		}
	}
	s := NewStore(startOfTime)
	write(s, "both")
	fork := s.Fork()
	write(fork, "fork")
	fork.Advance(time.Second)
	got, _ := s.Begin(Mount).Record(p)
	forked, _ := fork.Begin(Mount).Record(p)
	if string(got) != "both" || string(forked) != "fork" || s.Begin(Mount).Now() != startOfTime {
		t.Errorf("got %q in the store and %q in its fork", got, forked)
	}
}

const mutantVar = "ENGINETEST_MUTANT"

// TestMutant runs a suite over something that breaks the contract. It fails, and
// so runs only where TestSuitesCatch wants to see that.
func TestMutant(t *testing.T) {
	name, ok := os.LookupEnv(mutantVar)
	if !ok {
		testenv.Optional(t, "only for TestSuitesCatch")
	}
	if run, ok := txMutants[name]; ok {
		TestTx(t, func(*testing.T) Harness { return run(NewStore(startOfTime)) })
		return
	}
	if run, ok := routeMutants[name]; ok {
		run(t)
		return
	}
	messageMutants[name](t)
}

// Each suite fails for a mutant that breaks one promise: this tests the tests.
func TestSuitesCatch(t *testing.T) {
	testenv.Extended(t)
	catch := func(name string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			child := exec.Command(os.Args[0], "-test.run=^TestMutant$", "-test.v", "-test.failfast")
			child.Env = append(os.Environ(), mutantVar+"="+name)
			out, err := child.CombinedOutput()
			if err == nil || !strings.Contains(string(out), "--- FAIL: TestMutant") || strings.Contains(string(out), "[recovered") {
				t.Errorf("the mutant is not caught: %v\n%s", err, out)
			}
		})
	}
	for name := range txMutants {
		catch(name)
	}
	for name := range messageMutants {
		catch(name)
	}
	for name := range routeMutants {
		catch(name)
	}
}
