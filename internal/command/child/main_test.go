package child

import (
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testsignal"
)

func TestMain(m *testing.M) {
	testsignal.Reset()
	m.Run()
}
