package generating

import (
	"flag"
	"os"
	"testing"
)

var update = flag.Bool("update", false, "write the file that SAMPLE_LIST names")

func TestList(t *testing.T) {
	file := os.Getenv("SAMPLE_LIST")
	if *update {
		if err := os.WriteFile(file, []byte("current"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Run("file", func(t *testing.T) {
		if got, err := os.ReadFile(file); string(got) != "current" {
			t.Errorf("the list has %q, %v", got, err)
		}
	})
}

func TestListed(*testing.T) {}
