package fabric_test

import (
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	if !testenv.LeftToShard("browser") {
		m.Run()
	}
}
