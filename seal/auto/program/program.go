// Package program is the provider that runs an external program. The node starts it for each call, writes one request to its
// standard input, and reads one response from its standard output. docs/reference/unsealing.md describes the protocol.
//
// conclave-keeper is one such program. It has the providers that need a C library or a large SDK, so that conclave stays static
// and small.
package program

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/seal/auto"
)

// Kind is the provider for an operator-supplied program.
var Kind = auto.Kind{
	Name: "program",
	Settings: []auto.Setting{
		{Name: "path", Value: "FILE", Required: true, Usage: "auto-unseal with your own program, which wraps and unwraps keys"},
		{Name: "key", Value: "TEXT", Usage: "the key that the program should use; must not be a secret"},
	},
	New: func(v map[string]string) (auto.Keeper, error) {
		if !filepath.IsAbs(v["path"]) {
			return nil, &auto.SettingError{Name: "path", Problem: "must be an absolute path, without arguments"}
		}
		return Keeper{Path: v["path"], Provider: "program", Settings: map[string]string{"key": v["key"]}}, nil
	},
}

// Own is the name of the program that ships with Conclave.
const Own = "conclave-keeper"

// version is the protocol version.
const version = 1

type request struct {
	Version   int               `json:"version"`
	Operation string            `json:"operation"`
	Provider  string            `json:"provider"`
	Settings  map[string]string `json:"settings"`
	Data      []byte            `json:"data"`
}

type response struct {
	Data  []byte `json:"data"`
	Error string `json:"error"`
	Code  string `json:"code"`
}

// A Refusal is an error that the program returned.
type Refusal struct {
	Code string // for callers that know the program; usually empty
	text string
}

func (r *Refusal) Error() string { return r.text }

// A Keeper wraps and unwraps keys by running a program.
type Keeper struct {
	Path     string // "": Own, next to this executable or else in the PATH
	Provider string
	Settings map[string]string
	Secrets  []string // the Settings that must not appear in errors
}

// Wrap implements auto.Keeper.
func (k Keeper) Wrap(ctx context.Context, key redact.Bytes) ([]byte, error) {
	return k.call(ctx, "wrap", key.Expose())
}

// Unwrap implements auto.Keeper.
func (k Keeper) Unwrap(ctx context.Context, wrapped []byte) (redact.Bytes, error) {
	key, err := k.call(ctx, "unwrap", wrapped)
	return redact.New(key), err
}

func (k Keeper) call(ctx context.Context, operation string, data []byte) ([]byte, error) {
	path, err := k.find()
	if err != nil {
		return nil, err
	}
	asked, err := json.Marshal(request{version, operation, k.Provider, k.Settings, data})
	if err != nil {
		return nil, err
	}
	defer redact.Wipe(asked)
	printed := bounded(make([]byte, 0, 4*auto.MaxWrapped))
	defer func() { redact.Wipe(printed) }()
	// After cancellation the program gets a grace period, because it may be writing to a token.
	lasting, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(time.Second, kill) })()
	cmd := exec.CommandContext(lasting, path)
	// Discard its standard error, because a program with tracing enabled prints keys there.
	cmd.Stdin, cmd.Stdout, cmd.WaitDelay = bytes.NewReader(asked), &printed, time.Second
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "CONCLAVE_") }) // such as a join token
	killProcessGroup(cmd)
	ended := cmd.Run()
	if errors.Is(ended, exec.ErrWaitDelay) { // it succeeded, but left a daemon that holds its output open
		ended = nil
	}
	var a response
	unread := json.Unmarshal(printed, &a)
	switch {
	case unread == nil && a.Error != "":
		return nil, &Refusal{a.Code,
			filepath.Base(path) + ": " + auto.Quote(a.Error, append(slices.Clone(k.Secrets), base64.StdEncoding.EncodeToString(data))...)}
	case ended != nil:
		return nil, fmt.Errorf("running %s: %w: start it by hand as the node's user to see why", path, ended)
	case unread != nil || len(a.Data) == 0:
		return nil, fmt.Errorf(`%s must print one JSON object with "data" in base64 or with "error", and nothing else`, path)
	}
	return a.Data, nil
}

func (k Keeper) find() (string, error) {
	if k.Path != "" {
		return k.Path, nil
	}
	if self, err := os.Executable(); err == nil {
		if beside, err := exec.LookPath(filepath.Join(filepath.Dir(self), Own)); err == nil {
			return beside, nil
		}
	}
	path, err := exec.LookPath(Own)
	if err != nil {
		return "", fmt.Errorf("%s needs the program %s: install it beside conclave, or in the PATH", k.Provider, Own)
	}
	return path, nil
}

// bounded is a buffer that never grows, so that it leaves no copy of a key behind.
type bounded []byte

func (b *bounded) Write(p []byte) (int, error) {
	if len(p) > cap(*b)-len(*b) {
		return 0, errors.New("its output is too long")
	}
	*b = append(*b, p...)
	return len(p), nil
}
