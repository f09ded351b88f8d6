// Package alertroutes keeps the released names of the routes that are now in core/internal/feature/alerts.
//
// Deprecated: The system backend of package sys has these routes.
package alertroutes

import (
	stored "github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/internal/feature/alerts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/alert"
)

// The responses of the routes.
type (
	Channel   = alert.Channel
	Honey     = alert.Honey
	HoneyList = alert.HoneyList
)

// Routes returns the routes.
func Routes() []engine.Route { return alerts.Routes() }

// FreezingKinds returns the kinds of alerts that may suspend an identity.
func FreezingKinds() []string { return alert.FreezingKinds() }

// Found is the response of a search.
type Found struct {
	Alerts  []stored.Alert          `json:"alerts"`
	Open    map[stored.Severity]int `json:"open" doc:"number of open alerts, regardless of the filters"`
	Failing []string                `json:"failing_channels,omitempty" doc:"channels whose last message has failed"`
}
