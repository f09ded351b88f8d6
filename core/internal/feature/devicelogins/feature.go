// Package devicelogins is the feature that logs a terminal in through a browser.
package devicelogins

import (
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// Feature issues no token: it hands over the approver's.
func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{deviceLoginRoutes},
		Manifest: manifest.Manifest{
			Name: "logins through a browser",
			Credentials: []manifest.Credential{
				{Name: "device code", Routes: []string{"device-login/start"},
					Cause: manifest.Unrecorded, Expiry: manifest.AfterTTL, Revocation: manifest.ByCore, Storage: manifest.NotStored},
			},
			Data:    []manifest.Data{manifest.In("logins that wait for a browser", manifest.External, deviceLoginDir)},
			Routes:  manifest.Routes{manifest.Issues: {"device-login/start"}, manifest.Other: {"device-login"}},
			Changes: manifest.Changes{Harmless: []string{"device-login/start", "device-login/token", "device-login/approve", "device-login/deny"}},
			Jobs:    []manifest.Job{},
			Paths:   []manifest.Path{},
		},
	}
}

// none is an empty response.
type none struct{}
