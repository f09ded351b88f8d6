package http

import (
	"net/http"

	"github.com/conclave-secrets/conclave/transport/door"
)

// Deprecated: Use [door.MaxBody].
const MaxBody = door.MaxBody

// Deprecated: Use [door.Harden].
func Harden(s *http.Server) { door.Harden(s) }

// Deprecated: Use the result of [Node.Numbers].
type Gauge struct {
	Name    string // the Prometheus name, without the prefix
	Help    string
	Labels  []Label
	Value   float64
	Counter bool // it only grows while the node runs
}

// Deprecated: Use the result of [Node.Numbers].
type Label struct{ Name, Value string }
