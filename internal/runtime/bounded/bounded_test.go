package bounded

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

// Input of exactly the limit is accepted, and one more byte is not, from a file or a stream.
func TestTheLimitIsExact(t *testing.T) {
	const limit Limit = 1 << 10
	name := filepath.Join(t.TempDir(), "input")
	for _, size := range []int{0, 1023, 1024, 1025, 5000} {
		text := strings.Repeat("x", size)
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		for how, read := range map[string]func() ([]byte, error){
			"a file":       func() ([]byte, error) { return limit.ReadFile(name) },
			"a stream":     func() ([]byte, error) { return limit.Read(iotest.DataErrReader(strings.NewReader(text)), name) },
			"single bytes": func() ([]byte, error) { return limit.Read(iotest.OneByteReader(strings.NewReader(text)), name) },
			"a check":      func() ([]byte, error) { return []byte(text), limit.Check(name) },
		} {
			got, err := read()
			if size <= 1024 && (err != nil || string(got) != text) ||
				size > 1024 && fmt.Sprint(err) != name+" is larger than the limit of 1 KiB: check that it is the right input" {
				t.Errorf("%s of %d bytes: got %d bytes and %v", how, size, len(got), err)
			}
		}
	}
}

func TestEndlessAndMissingInput(t *testing.T) {
	if _, err := Credential.Read(rand.Reader, Stdin); !errors.As(err, new(*TooLargeError)) {
		t.Errorf("an endless stream: got %v", err)
	}
	if _, err := Credential.ReadFile(filepath.Join(t.TempDir(), "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: got %v", err)
	}
}

func TestTheManualStatesTheLimits(t *testing.T) {
	page, err := Config.ReadFile("../../../docs/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for row, limit := range map[string]Limit{"a token or password": Credential, "configuration": Config, "certificates and keys": PEM,
		"fields and templates": Data, "bulk data": Bulk} {
		if want := fmt.Sprintf("| %s | %v |", row, limit); !strings.Contains(string(page), want) {
			t.Errorf("limits.md lacks the row %s", want)
		}
	}
}
