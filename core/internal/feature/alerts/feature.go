// Package alerts is the feature of alerts, their channels and honeytokens. All its routes, below sys/alerts, require sudo, because
// alerts reveal which secrets are honeytokens. core/alerts stores them, and its function Raise raises one. The leader's
// jobs, which detect anomalies and send alerts, are in internal/leader/alertjobs.
package alerts

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/leader/alertjobs"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{Routes},
		Manifest: manifest.Manifest{
			Name:        "alerts",
			Credentials: []manifest.Credential{manifest.Configured("URL, password or key of a channel", manifest.Reconfigure, channelCredentials)},
			Data:        []manifest.Data{feature.Spaces("alerts, channels and honeytokens", manifest.External, txn.SpaceAlert)},
			Routes:      manifest.Routes{manifest.Configures: {"alerts"}, manifest.Configures | manifest.Calls: {"alerts/channels"}},
			Changes:     manifest.Changes{Harmless: []string{"alerts/channels/+/test"}},
			Safeguards:  safeguards(),
			Jobs:        []manifest.Job{jobs.Baselines, jobs.Freeze, jobs.Notifications},
			Paths: []manifest.Path{
				{Name: "honeytokens", OnMove: manifest.Follows, OnDisable: manifest.Named, Control: true,
					Disabled: controls.Hook(honeytokensOfMount)},
				{Name: "exemptions from automatic suspension", OnMove: manifest.Named, OnDisable: manifest.Unaffected, Control: true,
					Moved: controls.Hook(nameExemptions)},
			},
			Shortcuts: []manifest.Shortcut{feature.Reports("alerts")},
		},
		Steps: steps,
	}
}

// steps starts the detection and the delivery of alerts for one leader term.
func steps(l feature.Leader) jobs.Steps {
	detector := alertjobs.NewDetector(l.Pipeline, l.Now, l.Logger)
	l.Usage.Observe(detector.See)
	notifier := alertjobs.NewNotifier(l.Pipeline, l.Now, l.Logger)
	l.AtEnd(notifier.Wait)
	return alertjobs.Steps(detector, notifier)
}

func channelCredentials(c *engine.Call, visit func(path, field, value string)) error {
	all, err := alerts.Channels(feature.Tx(c).Tx)
	for _, ch := range all {
		path, to := "alerts/channels/"+ch.Name, ch.Target
		if strings.HasPrefix(string(to.URL), "http") && to.RoutingKey == "" { // other URLs are no secret
			visit(path, "url", string(to.URL))
		}
		visit(path, "signing_key", string(to.SigningKey))
		visit(path, "password", string(to.Password))
		visit(path, "oauth_client_secret", string(to.ClientSecret))
		visit(path, "routing_key", string(to.RoutingKey))
	}
	return err
}

func honeytokensOfMount(k *controls.Check, c controls.MountChange) error {
	marks, err := alerts.AllHoney(k.Call.Tokens.Tx)
	marks = slices.DeleteFunc(marks, func(h *alerts.Honey) bool { return h.Mount != c.Mount.Id })
	if len(marks) > 0 {
		k.Name("mount", c.Mount.Path, "its honeytokens (%d) are deleted with it; their marks stay for a restore, until you remove them", len(marks))
	}
	return err
}

func nameExemptions(k *controls.Check, c controls.MountChange) error {
	method, isAuth := strings.CutPrefix(strings.ToLower(c.Mount.Path), mounts.AuthPrefix)
	if !isAuth {
		return nil
	}
	freeze, err := alerts.FreezeRule(k.Call.Tokens.Tx)
	for _, pattern := range freeze.Exempt {
		if strings.HasPrefix(strings.ToLower(pattern), method) {
			k.Name("freeze exemption", pattern, "names the old path, so an alert can suspend these users")
		}
	}
	return err
}
