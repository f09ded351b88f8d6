package keyshare

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
)

// Shares come one per line from a pipe, and once from a terminal.
func TestShareSources(t *testing.T) {
	for _, piped := range []string{"\n one \n\ntwo", "\ufeffone\r\ntwo\r\n", "one\rtwo\r", "\xff\xfeo\x00n\x00e\x00\r\x00\n\x00t\x00w\x00o\x00"} {
		next := Piped(strings.NewReader(piped))
		var got []string
		for {
			share, err := next()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, share.Reveal())
		}
		if d := cmp.Diff([]string{"one", "two"}, got); d != "" {
			t.Errorf("%q: %s", piped, d)
		}
	}

	var prompt bytes.Buffer
	inv := &cli.Invocation{Err: &prompt, ReadHidden: func(context.Context) ([]byte, error) { return []byte("typed\r"), nil }}
	next := Prompted(context.Background(), inv, "Share: ", 1)
	share, err := next()
	if err != nil || share.Reveal() != "typed" {
		t.Errorf("got a share of %d bytes and %v", len(share.Reveal()), err)
	}
	if _, err := next(); !errors.Is(err, io.EOF) {
		t.Errorf("a second prompt: %v", err)
	}
	if strings.Contains(prompt.String(), "typed") {
		t.Error("the share is shown")
	}
	if _, err := Piped(strings.NewReader(strings.Repeat("x", maxShareBytes+1)))(); exit.Code(err) != exit.Usage {
		t.Errorf("an endless line: %v", err)
	}
}
