// Package security is the feature that checks the safeguards of all mounts, and sets the profile.
//
// Invariant: the report of a safeguard begins with each mount that it concerns, so a mount that no check covers is not examined.
//
// Invariant: the profile becomes strict only while no record is stored that it would reject, and an administrator can pass MFA.
package security

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/core/internal/profile"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{routes},
		Manifest: manifest.Manifest{
			Name:        "security profile",
			Credentials: []manifest.Credential{},
			Data:        []manifest.Data{}, // it is stored with the cluster's keys
			Routes:      manifest.Routes{manifest.Configures: {"security-profile"}, manifest.Other | manifest.Verifies: {"controls/security"}},
			Audit:       manifest.Audit{Public: []string{"profile", "exceptions"}},
			Changes:     manifest.Changes{Settings: []string{"security-profile"}},
			Jobs:        []manifest.Job{},
			Paths:       []manifest.Path{},
		},
	}
}

func routes() []engine.Route {
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "controls/security", Sudo: true,
			Summary: "Check all safeguards, and list what lacks each and what was not examined."}, report),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "security-profile", Sudo: true,
			Summary: "Read the security profile and its exceptions."}, read),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "security-profile", Sudo: true, Writes: true,
			Summary: "Change the security profile or its exceptions."}, write),
	}
}

func read(c *core.Call, _ *struct{}) (*safeguard.Profile, error) {
	p, err := profile.Get(c.Tokens.Tx)
	p.Exceptions = append(engine.Strings{}, p.Exceptions...)
	return &p, err
}

type writeRequest struct {
	Profile    string          `json:"profile" doc:"standard, strict-1, or strict for the newest version; default: unchanged"`
	Exceptions *engine.Strings `json:"exceptions" doc:"all accepted risks, each as SAFEGUARD or SAFEGUARD:ITEM; default: unchanged"`
	DryRun     engine.Bool     `json:"dry_run" doc:"only check whether the change would be rejected"`
}

func write(c *core.Call, q *writeRequest) (*struct{}, error) {
	old, err := profile.Get(c.Tokens.Tx)
	if err != nil {
		return nil, err
	}
	p := old
	engine.Set(&p.Exceptions, q.Exceptions)
	if p.Name, err = safeguard.ProfileNamed(cmp.Or(q.Profile, old.Name)); err != nil {
		return nil, err
	}
	known := declared(c)
	for _, exception := range p.Exceptions {
		if name, _, _ := strings.Cut(exception, ":"); known[name] == nil {
			return nil, engine.Invalid("there is no safeguard %.60q: 'conclave operator security' lists them", name)
		}
	}
	if err := c.Tokens.CheckLevel(&p); err != nil {
		return nil, err
	}
	if p.Name == safeguard.Strict {
		if err := checkTightening(c, old, p); err != nil {
			return nil, err
		}
	}
	if q.DryRun {
		return nil, nil
	}
	return nil, profile.Put(c.Tokens.Tx, p)
}

// checkTightening looks only at what p enforces and old did not, so that adding an exception never fails.
func checkTightening(c *core.Call, old, p safeguard.Profile) error {
	added := func(name, item string) bool {
		return !p.Accepts(name, item) && (old.Name != p.Name || old.Accepts(name, item))
	}
	obstacles, err := rejectedRecords(c, added)
	if err != nil {
		return err
	}
	if obstacles != nil {
		return engine.Invalid("the strict profile would reject existing settings: fix them as 'conclave operator security' says, "+
			"or make exceptions for %s", needs.List(obstacles))
	}
	rules, err := c.Factors.Rules()
	if err != nil {
		return err
	}
	admins, err := roster.Administrators(c)
	if err != nil {
		return err
	}
	admins = slices.DeleteFunc(admins, func(a roster.Administrator) bool { return !a.Person })
	if len(admins) == 0 || len(rules.Methods) == 0 {
		return nil
	}
	if slices.ContainsFunc(rules.Methods, func(m *factors.Method) bool { return bool(m.SelfEnrol) }) ||
		slices.ContainsFunc(admins, func(a roster.Administrator) bool { return a.Enrolled || !added(safeguard.AdminMFA, a.Login) }) {
		return nil
	}
	return engine.Invalid("no administrator could log in, because none is enrolled in MFA or may self-enrol: first run 'conclave user mfa enroll LOGIN'")
}
