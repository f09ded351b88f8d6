package upkeep

import (
	"github.com/conclave-secrets/conclave/core/txn"
)

// Deprecated: Use [txn.RewrapKey].
var RewrapKey = txn.RewrapKey
