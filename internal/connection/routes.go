package connection

import (
	"github.com/conclave-secrets/conclave/engine"
)

// Routes returns the routes below sys/connections.
func Routes() []engine.Route { return Records.Routes() }
