package rotation

import "github.com/conclave-secrets/conclave/engine"

func (d Readers) all(c *engine.Call) ([]Reader, error) { return d.late(c, 1<<62) }
