package rules

import (
	"github.com/conclave-secrets/conclave/scan/rules/detect"
)

// Deprecated: Use [detect.Error].
type Error = detect.Error

// ForMuch does nothing. It selected a regular expression engine for large inputs, and there is only one now.
//
// Deprecated: Remove the call.
func ForMuch() {}
