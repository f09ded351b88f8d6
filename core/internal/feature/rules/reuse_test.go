package rules_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/rule"
)

const (
	refusesReuse = "no_reuse = true\non_write = \"refuse\""
	reused       = "the field password reuses a value that this secret had replaced (rule fresh)"
)

func password(value string) string { return `{"data": {"password": "s3cret ` + value + `"}}` }

// putAll writes a version for each letter.
func putAll(f coretest.Usage, name, letters string) {
	f.T.Helper()
	for _, letter := range letters {
		f.Advance(time.Second)
		f.Write("secret/data/"+name, password(string(letter)))
	}
}

func wantReuse(f coretest.Usage, path string, want rule.Outcome) {
	f.T.Helper()
	if all := explained(f, path).Verdicts; len(all) != 1 || all[0].Check != rule.NoReuse || all[0].Outcome != want {
		f.T.Errorf("%s: got %+v, want %s", path, all, want)
	}
}

// No way of writing a version brings a replaced value back, even if the versions that had it are gone.
func TestReuseIsRejected(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutRule("fresh", "secret/*", refusesReuse)
	for _, name := range []string{"plain", "destroyed", "deleted", "trimmed"} {
		if name == "trimmed" {
			f.Write("secret/metadata/trimmed", `{"max_versions": 1}`)
		}
		putAll(f, name, "A")
		if route := map[string]string{"destroyed": "destroy", "deleted": "delete"}[name]; route != "" {
			f.Write("secret/"+route+"/"+name, `{"versions": [1]}`)
		}
		putAll(f, name, "ABB")
		f.WantError(f.Root, engine.VerbWrite, "secret/data/"+name, password("A"), reused)
		wantReuse(f, "secret/"+name, rule.Kept)
	}
	const path = "secret/data/plain"
	f.WantError(f.Root, engine.VerbPatch, path, password("A"), reused)
	f.WantError(f.Root, engine.VerbWrite, path, `{"data": {"url": "postgres://app:s3cret%20A@db/shop"}}`, "the field url reuses")
	f.WantError(f.Root, engine.VerbWrite, path, `{"data": {"password": "s3cret C"}, "later": [{"password": "s3cret B"}]}`, reused)
	if _, err := core.Send[*conclavev1.RollbackSecretResponse](t.Context(), f.Pipeline, f.Root,
		&conclavev1.RollbackSecretRequest{Path: "plain", Version: 1}); err == nil || !strings.Contains(err.Error(), reused) {
		t.Errorf("a rollback: got %v", err)
	}
	f.Must(f.Root, engine.VerbPatch, path, `{"data": {"host": "one"}}`)
	f.Must(f.Root, engine.VerbPatch, path, `{"data": {"host": "two"}}`)
	f.Must(f.Root, engine.VerbPatch, path, `{"data": {"host": "one"}}`) // it is no credential
	f.Write(path, `{"data": {"password": "s3cret C"}, "later": [{"password": "s3cret D"}]}`)
	f.WantError(f.Root, engine.VerbWrite, path, password("C"), reused)

	putAll(f, "long", "ABCDEFGHIJK")
	f.WantError(f.Root, engine.VerbWrite, "secret/data/long", password("A"), reused)
	putAll(f, "long", "LMA")

	f.Write("sys/mounts/old", `{"type": "kv", "options": {"version": "1"}}`)
	f.PutRule("fresh", "old/*", refusesReuse)
	f.Write("old/db", `{"password": "s3cret A"}`)
	f.Write("old/db", `{"password": "s3cret B"}`)
	f.WantError(f.Root, engine.VerbWrite, "old/db", `{"password": "s3cret A"}`, reused)
}

// A reused value stays a violation until it is replaced, and does not block changes of other fields.
func TestReuseIsReported(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.Write("secret/metadata/db", `{"max_versions": 1}`)
	putAll(f, "db", "ABA")
	coretest.WantText(t, f.PutRule("fresh", "secret/*", refusesReuse), `"broken":1`)
	f.Must(f.Root, engine.VerbPatch, "secret/data/db", `{"data": {"host": "one"}}`)
	wantReuse(f, "secret/db", rule.Broken)
	putAll(f, "db", "C")
	wantReuse(f, "secret/db", rule.Kept)

	f.PutRule("fresh", "secret/*", "no_reuse = true", `on_write = "warn"`)
	coretest.WantText(t, fmt.Sprint(f.Write("secret/data/db", password("B")).Warnings), reused)
}

// A rule never blocks a rotation, and a write cannot undo one.
func TestReuseAfterARotation(t *testing.T) {
	t.Parallel()
	o, _, rotator := coretest.NewVendor(t)
	f := coretest.Usage{Harness: o}
	f.RaiseLevel()
	f.PutRule("fresh", "secret/*", refusesReuse)
	f.Write("secret/data/app/api", `{"data": {"user": "billing", "key": "first", "password": "s3cret A"}}`)
	f.Write("secret/rotators/app/api", rotator)
	f.Write("secret/rotate/app/api", `{"now": true}`)
	rotated := f.VendorKey()
	f.Write("secret/rotate/app/api", `{"now": true}`)
	wantReuse(f, "secret/app/api", rule.Kept)
	f.WantError(f.Root, engine.VerbPatch, "secret/data/app/api", fmt.Sprintf(`{"data": {"password": %q}}`, rotated), reused)
}

// A writer who may not read the secret cannot test guesses of its earlier values without leaving a version.
func TestReuseRevealsLittleToAWriter(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	putAll(f, "db", "AB")
	f.PutRule("fresh", "secret/*", "min_length = 8", refusesReuse)
	writer := f.CallerWith("writer", `path "secret/data/db" { capabilities = ["update"] }`)
	guess := func(letter string) string {
		_, err := f.Send(writer, engine.VerbWrite, "secret/data/db", `{"data": {"password": "s3cret `+letter+`", "token": "s3cret"}}`)
		return fmt.Sprint(err)
	}
	if right, wrong := guess("A"), guess("Z"); right != wrong || !strings.Contains(right, "shorter") {
		t.Errorf("got %q for a right guess, and %q for a wrong one", right, wrong)
	}
	f.WantError(writer, engine.VerbWrite, "secret/data/db", password("A"), "rejects this secret: it reuses a value")
	f.PutRule("fresh", "secret/*", "no_reuse = true", `on_write = "warn"`)
	if got := f.Must(writer, engine.VerbWrite, "secret/data/db", password("A")).Warnings; got != nil {
		t.Errorf("got %q", got)
	}
}

// What was written at feature level 8 is judged by the versions that remain.
func TestReuseBeforeTheUpgrade(t *testing.T) {
	t.Parallel()
	f := coretest.NewResponderAtLevel7(t).Usage
	if r, err := f.Ledger.Propose(t.Context(), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: 8}}}); err != nil || r.Code != fsm.Applied {
		t.Fatal(r, err)
	}
	f.Write("secret/metadata/trimmed", `{"max_versions": 1}`)
	want := map[string]rule.Outcome{"again": rule.Broken, "fresh": rule.Kept, "trimmed": rule.Unknown}
	putAll(f, "again", "ABAA")
	putAll(f, "fresh", "ABB")
	putAll(f, "trimmed", "ABA")
	f.WantError(f.Root, engine.VerbWrite, "sys/rules", coretest.RuleBody("fresh", "secret/*", refusesReuse), "upgrade all nodes")
	f.RaiseLevel()
	f.PutRule("fresh", "secret/*", refusesReuse)
	f.WantError(f.Root, engine.VerbWrite, "secret/data/trimmed", password("B"), reused)
	for name, outcome := range want {
		wantReuse(f, "secret/"+name, outcome)
		f.Must(f.Root, engine.VerbPatch, "secret/data/"+name, `{"data": {"host": "one"}}`)
		f.Write("secret/destroy/"+name, `{"versions": [1, 2, 3]}`)
		wantReuse(f, "secret/"+name, outcome)
	}
}
