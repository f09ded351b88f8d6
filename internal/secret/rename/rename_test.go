package rename

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/access/steps"
)

// rotatedSecret has everything about the secret old, including a rotator, and nothing else.
type rotatedSecret struct{ steps.Client }

func (rotatedSecret) Missing(err error) bool { return err == fs.ErrNotExist }

func (rotatedSecret) Read(path string, _ any) error {
	if strings.HasSuffix(path, "/old") {
		return nil
	}
	return fs.ErrNotExist
}

func TestARotatedSecretIsNotRenamed(t *testing.T) {
	_, err := Store{Client: rotatedSecret{}, Mount: "secret/"}.check("old", "new")
	if err == nil || !strings.Contains(err.Error(), "'conclave rotation stop'") {
		t.Errorf("got %v", err)
	}
}
