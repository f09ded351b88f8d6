// Package clitest provides an in-memory invocation and loopback servers for tests of commands.
package clitest

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// World returns an invocation with in-memory streams and environment.
func World(t *testing.T, in string, env map[string]string) (inv *cli.Invocation, out, stderr *bytes.Buffer) {
	t.Helper()
	out, stderr = &bytes.Buffer{}, &bytes.Buffer{}
	inv = &cli.Invocation{Format: show.FormatTable,
		In: strings.NewReader(in), Out: out, Err: stderr,
		Env: func(name string) (string, bool) { v, ok := env[name]; return v, ok }}
	return inv, out, stderr
}

// Hostile is terminal-injection text: it clears the screen, returns to the start of the line, starts a new line and reverses the
// text direction.
const Hostile = "x\x1b[2J\u009b2J\r\nforged line\u202e\t|"

// Serve runs a fake node for the duration of the test. ca is the CA file for its clients.
func Serve(t *testing.T, register func(*grpc.Server), options ...grpc.ServerOption) (address, ca string) {
	t.Helper()
	proof := httptest.NewTLSServer(nil)
	proof.Close()
	ca = filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proof.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	l := testnet.Listen(t)
	s := grpc.NewServer(append(options, grpc.Creds(credentials.NewTLS(&tls.Config{Certificates: proof.TLS.Certificates})))...)
	register(s)
	go s.Serve(l) //nolint:errcheck // it ends with Stop
	t.Cleanup(s.Stop)
	return l.Addr().String(), ca
}

// Harmless reports whether text has no control or format characters other than newlines and tabs.
func Harmless(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Cf) })
}

// Reach starts a fake node with the given services, and returns an invocation with its address and a token.
func Reach(t *testing.T, register func(*grpc.Server)) (inv *cli.Invocation, out, said *bytes.Buffer) {
	t.Helper()
	address, ca := Serve(t, register)
	out, said = &bytes.Buffer{}, &bytes.Buffer{}
	env := map[string]string{"CONCLAVE_TOKEN": "hvs.mine", "CONCLAVE_HOME": t.TempDir()}
	return &cli.Invocation{Out: out, Err: said, Env: func(name string) (string, bool) { v, ok := env[name]; return v, ok },
		Addresses: []string{address}, CaCert: ca, Timeout: time.Minute, Consistency: "linearizable", Mount: "secret"}, out, said
}

// Refuse returns the error with which a node rejects a request.
func Refuse(code codes.Code, reason conclavev1.Reason) error {
	s, err := status.New(code, "refused").WithDetails(&conclavev1.ErrorDetail{Reason: reason, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE})
	if err != nil {
		return err
	}
	return s.Err()
}

// TrickyTexts are strings that older YAML parsers read as other types, or that break a document.
var TrickyTexts = []string{
	"", "NO", "on", "Y", "~", "null", "Null", "12:30", "11:22:33:44:55:06", "22:22", "0o17", "017", "0x1f", "1_000", "1e5", ".5", ".inf", ".NaN", "1.2.3",
	"2026-12-20", "=", "<<", "-", "- a", "? a", ": a", "a: b", "a #b", "#a", "&a", "*a", "!a", "%a", "@a", "`a", "[a", "{a", "'a", `"a`, "a,b", "|", ">",
	"\n b", "\n", "\n\n", "a\n", "a\n\n", "a\nb", "a\n\n\nb\n", " a\nb", "a\n  b\n c", "a \nb\t\n", "\ta", "a ", " a", "a  b",
	"...", "---", "a\n---\nb\n", "a\r\nb\r\n", "a\rb",
	"a\u0085b\nc", "\u2028", "\ufeffa", "a\u009b31m", "a\u202eb", "\u007f", "\x00", "\ufffe", "\U000e0001", "🔑\n🔑", "Büro", "yes sir", "true", "é",
	strings.Repeat("long ", 400), strings.Repeat("n", 1200), `C:\new`, `a"b`, "a\\", "</script>&",
}
