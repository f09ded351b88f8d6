package testmanual

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/totp"
)

// Administrator is the name of the user whom BecomeAdministrator invites. No page uses it.
const Administrator = "alex"

// BecomeAdministrator does with a new cluster what docs/getting-started/production.md recommends, with that page's commands: it chooses
// the strict profile, invites an administrator, and accepts the invitation with a password and an authenticator app. It returns the token
// of that login. The root token stays valid.
//
// program is the conclave binary. env is its environment, with the cluster's address, its CA and the root token.
func BecomeAdministrator(ctx context.Context, program string, env []string) (token string, err error) {
	home, err := os.MkdirTemp("", "administrator")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(home)) }()
	w := workstation{program: program, home: home, env: env}

	if _, err := w.output(ctx, "operator", "security", "--profile", "strict"); err != nil {
		return "", err
	}
	link, err := w.invite(ctx)
	if err != nil {
		return "", err
	}
	if err := w.accept(ctx, link); err != nil {
		return "", err
	}
	stored, err := os.ReadFile(filepath.Join(home, "token"))
	return strings.TrimSpace(string(stored)), err
}

// A workstation runs commands with its own folder for the stored login.
type workstation struct {
	program, home string
	env           []string
}

func (w workstation) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, w.program, args...)
	cmd.Dir = w.home
	cmd.Env = append(slices.Clone(w.env), "CONCLAVE_HOME="+w.home)
	return cmd
}

func (w workstation) output(ctx context.Context, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := w.command(ctx, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("conclave %s: %w\n%s", strings.Join(args, " "), err, &stderr)
	}
	return out, nil
}

func (w workstation) invite(ctx context.Context) (link string, err error) {
	out, err := w.output(ctx, "user", "invite", Administrator, "--role", "admin", "--format", "json")
	if err != nil {
		return "", err
	}
	var invited [1]struct{ Link string }
	if err := json.Unmarshal(out, &invited); err != nil {
		return "", fmt.Errorf("reading the invitation: %w", err)
	}
	return invited[0].Link, nil
}

// accept fails if the login does not ask for MFA.
func (w workstation) accept(ctx context.Context, link string) error {
	for name, text := range map[string]string{"link": link, "password": "granite walrus pillow orbit"} {
		if err := os.WriteFile(filepath.Join(w.home, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	cmd := w.command(ctx, "user", "accept", "@link", "--password", "@password", "--code", "@/dev/stdin")
	keyboard, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	screen, err := cmd.StderrPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	var shown bytes.Buffer
	errEnrol := enrol(io.TeeReader(screen, &shown), keyboard)
	errClose := keyboard.Close()
	_, errRead := io.Copy(&shown, screen)
	errWait := cmd.Wait()
	if err := errors.Join(errEnrol, errClose, errRead, errWait); err != nil {
		return fmt.Errorf("conclave user accept: %w\n%s", err, authenticatorKey.ReplaceAll(shown.Bytes(), []byte("KEY")))
	}
	return nil
}

var authenticatorKey = regexp.MustCompile(`\b[A-Z2-7]{32}\b`)

// enrol waits until the screen shows a key, and types the code that an authenticator app computes from it.
func enrol(screen io.Reader, keyboard io.Writer) error {
	lines := bufio.NewScanner(screen)
	for lines.Scan() {
		key := authenticatorKey.FindString(lines.Text())
		if key == "" {
			continue
		}
		secret, err := totp.Base32.DecodeString(key)
		if err != nil {
			return err
		}
		app := totp.Parameters{Algorithm: "SHA1", Digits: 6, Period: 30 * time.Second}
		_, err = fmt.Fprintln(keyboard, app.Code(secret, app.Step(time.Now())))
		return err
	}
	return errors.Join(lines.Err(), errors.New("the login has not asked to set up MFA"))
}
