package enginetest

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"golang.org/x/tools/txtar"

	"github.com/conclave-secrets/conclave/engine"
)

var rewrite = flag.Bool("enginetest.rewrite", false, "write what was answered into the transcripts")

var verbs = map[string]engine.Verb{"read": engine.VerbRead, "list": engine.VerbList, "write": engine.VerbWrite,
	"patch": engine.VerbPatch, "delete": engine.VerbDelete, "scan": engine.VerbScan}

// TestTranscripts plays the transcripts that match glob. These are txtar archives whose comment says what they
// test, and whose files are, in order,
//
//	-- mount k=v … --        options of the mount; first, if at all
//	-- write PATH?QUERY --   a request, by verb; its text is the body
//	-- answer --             the answer to the request before it; without it, that must succeed
//	-- token NAME --         from here on the caller has this token
//	-- end token NAME --     the token is revoked, or expires
//	-- advance 1h --         time goes by
//
// Each transcript has its own store, which starts empty at 2026-01-01. With -enginetest.rewrite, the current responses replace
// those in the files: review the diff before you commit it.
func TestTranscripts(t *testing.T, b engine.Backend, glob string) {
	files, err := filepath.Glob(glob)
	if err != nil || len(files) == 0 {
		t.Fatalf("transcripts %s: %d found, %v", glob, len(files), err)
	}
	for _, name := range files {
		t.Run(strings.TrimSuffix(filepath.Base(name), filepath.Ext(name)), func(t *testing.T) { play(t, b, name) })
	}
}

func play(t *testing.T, b engine.Backend, name string) {
	archive, err := txtar.ParseFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if len(bytes.TrimSpace(archive.Comment)) == 0 {
		t.Error("the transcript does not say what it holds")
	}
	s := &script{T: t, backend: b}
	answers := 0
	for i, f := range archive.Files {
		if f.Name == "answer" {
			answers++
			if *rewrite {
				archive.Files[i].Data = []byte(s.last)
			} else if string(f.Data) != s.last {
				t.Errorf("%s is answered\n%swant\n%s", s.asked, s.last, f.Data)
			}
			continue
		}
		wanted := i+1 < len(archive.Files) && archive.Files[i+1].Name == "answer"
		s.step(f.Name, f.Data)
		if s.failed && !wanted {
			t.Errorf("%s fails: %s", s.asked, s.last)
		}
	}
	if answers == 0 {
		t.Error("the transcript pins no answer")
	}
	if *rewrite {
		if err := os.WriteFile(name, txtar.Format(archive), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// script is a transcript being played.
type script struct {
	*testing.T
	backend engine.Backend
	harness *harness
	asked   string
	last    string // what was answered last
	failed  bool
}

func (s *script) step(name string, body []byte) {
	s.failed = false
	command, rest, _ := strings.Cut(name, " ")
	if command == "mount" {
		s.harness = newHarness(s, s.backend, RouteOptions{Options: options(rest)})
		return
	}
	if s.harness == nil {
		s.harness = newHarness(s, s.backend, RouteOptions{})
	}
	if verb, ok := verbs[command]; ok {
		s.asked = name
		s.ask(Asking(verb, rest, strings.TrimSpace(string(body))))
		return
	}
	switch command {
	case "token":
		s.harness.Token = rest
	case "end":
		s.harness.store.EndToken(strings.TrimPrefix(rest, "token "))
	case "advance":
		d, err := time.ParseDuration(rest)
		if err != nil {
			s.Fatal(err)
		}
		s.harness.store.Advance(d)
	default:
		s.Fatalf("the transcript has an unknown step: %s", name)
	}
}

func options(text string) map[string]string {
	out := map[string]string{}
	for pair := range strings.FieldsSeq(text) {
		k, v, _ := strings.Cut(pair, "=")
		out[k] = v
	}
	return out
}

// transcriptResponse is the form of a response in transcripts.
type transcriptResponse struct {
	Creates       bool     `json:"creates,omitempty"` // the capability create was asked for, not update
	Missing       bool     `json:"missing,omitempty"`
	Warnings      []string `json:"warnings,omitempty"`
	LeaseDuration string   `json:"lease_duration,omitempty"`
	Data          any      `json:"data"`
}

func (s *script) ask(a Ask) {
	got := s.harness.do(a)
	s.failed = got.err != nil || got.route == nil
	switch {
	case got.err != nil:
		s.last = fmt.Sprintf("%T: %v\n", got.err, got.err)
		return
	case !got.known:
		s.last = "no route has this path\n"
		return
	case got.route == nil:
		s.last = "no route has this verb\n"
		return
	}
	out := transcriptResponse{Creates: got.creates, Missing: got.answer.Missing, Warnings: got.answer.Warnings, Data: got.answer.Data}
	if raw, is := out.Data.(*engine.Raw); is && utf8.Valid(raw.Body) { // a reviewer can read text, but not base64
		out.Data = map[string]string{"content_type": raw.ContentType, "text": string(raw.Body)}
	}
	if got.answer.LeaseDuration != 0 {
		out.LeaseDuration = got.answer.LeaseDuration.String()
	}
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", " ")
	if err := enc.Encode(out); err != nil {
		s.Fatalf("spelling the answer: %v", err)
	}
	s.last = text.String()
}
