// Package keyshare reads key shares from a prompt or from a pipe.
package keyshare

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/runes"
	"golang.org/x/text/transform"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// maxShareBytes bounds a line with a share on standard input.
const maxShareBytes = 64 << 10

// ErrNoShare means that the input ended before a share.
var ErrNoShare = errors.New("no key share was given")

// A ShareSource returns shares and then io.EOF.
type ShareSource func() (client.Share, error)

// Read returns the source of key shares for this command: a prompt or standard input.
func Read(ctx context.Context, inv *cli.Invocation) ShareSource {
	if inv.InIsTerminal {
		return Prompted(ctx, inv, "Key share (not shown): ", 1)
	}
	return Piped(inv.In)
}

// Prompted prompts for up to most shares without echo, and stops at an empty line.
func Prompted(ctx context.Context, inv *cli.Invocation, prompt string, most int) ShareSource {
	asked := 0
	return func() (client.Share, error) {
		if asked++; asked > most {
			return client.Share{}, io.EOF
		}
		fmt.Fprint(inv.Err, prompt)
		line, err := inv.ReadHidden(ctx)
		fmt.Fprintln(inv.Err)
		if err != nil {
			return client.Share{}, fmt.Errorf("reading the key share from the terminal: %w", err)
		}
		text := strings.TrimSpace(string(line))
		if text == "" {
			return client.Share{}, io.EOF
		}
		return client.NewShare(text), nil
	}
}

// Piped reads one share per line, as lines arrive, and skips empty lines. It accepts UTF-16 and CR line endings.
func Piped(in io.Reader) ShareSource {
	returns := runes.Map(func(r rune) rune {
		if r == '\r' {
			return '\n'
		}
		return r
	})
	lines := bufio.NewScanner(transform.NewReader(bounded.Config.Reader(in, "the list of key shares"), transform.Chain(unicode.BOMOverride(transform.Nop), returns)))
	lines.Buffer(nil, maxShareBytes)
	return func() (client.Share, error) {
		for lines.Scan() {
			text := strings.TrimSpace(lines.Text())
			if sliceops.HasAnyPrefix(text, []string{"-----BEGIN ", "AGE-SECRET-KEY-"}) { // a node must not get a private key
				return client.Share{}, exit.UsageError("Decrypt the share with 'age -d -i KEY FILE' or 'gpg -dq FILE'.", "the input is an encrypted file or a key")
			} else if text != "" {
				return client.NewShare(text), nil
			}
		}
		if err := lines.Err(); err != nil {
			if errors.Is(err, bufio.ErrTooLong) {
				err = fmt.Errorf("a line is longer than the limit of %v", bounded.Limit(maxShareBytes))
			}
			return client.Share{}, exit.Fail(exit.Usage, fmt.Errorf("reading key shares from standard input: %w", err), "Pass one key share per line.")
		}
		return client.Share{}, io.EOF
	}
}
