// Package feature defines the unit in which sys/ grows. Each folder below it has one feature, and core/sys/sys.go lists them.
//
// Invariant: a feature's manifest declares each of its key spaces, credentials, stored paths and jobs. Package conformance checks with
// the feature's fixture.yaml that restores, moves and suspensions treat them as declared. The request pipeline also calls the storage
// packages of some features directly, such as core/approvals and core/ruling. It imports no package below this one.
package feature

import (
	"log/slog"
	"regexp"
	"time"

	"github.com/conclave-secrets/conclave/backup/keeper"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/delegate"
	"github.com/conclave-secrets/conclave/core/internal/feature/insight/reports"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/leader/usagejob"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// A Feature is everything that the core knows of a part of sys/.
type Feature struct {
	Manifest manifest.Manifest
	// Routes are its tables of routes, with paths below sys/.
	Routes Tables
	// Steps implements the manifest's polled jobs. It is nil if there are none, or if package duties has them, as for Vault's system routes.
	Steps func(Leader) jobs.Steps
	// Waker gets the wake-ups of the manifest's other jobs. It may be nil.
	Waker engine.Waker
	// Issued is issued.Lister for the credentials that a suspension must find. It may be nil.
	Issued func(*engine.Call, func(issued.Credential) error) error
}

// Tables are built on demand, because most commands need only the manifests.
type Tables []func() []engine.Route

// A Leader is what a node gives its jobs, for one term.
type Leader struct {
	Pipeline *core.Pipeline
	Now      func() time.Time // the cluster time
	Logger   *slog.Logger
	Usage    *usagejob.Aggregator
	Surveys  reports.Keeper
	Backups  *keeper.Keeper
	// AtEnd registers a function that is called when the term's steps have returned. It waits for the goroutines that they have started.
	AtEnd func(wait func())
}

// Tx returns the whole transaction of a hook's call.
func Tx(c *engine.Call) *tokens.Tx { return services.Must[delegate.Host](c).TokensTx() }

// Lacks is core.Items for a safeguard of the whole cluster.
func Lacks(lacks func(*core.Call) (bool, error)) func(*engine.Call) ([]string, error) {
	return core.Items(func(c *core.Call) ([]string, error) {
		if is, err := lacks(c); err != nil || !is {
			return nil, err
		}
		return []string{safeguard.Cluster}, nil
	})
}

// Examine is safeguard.Safeguard.Examine for a feature of sys/.
func Examine(examine func(*core.Call, *safeguard.Findings) error) func(*engine.Call, *safeguard.Findings) error {
	return func(c *engine.Call, f *safeguard.Findings) error {
		_, err := core.Items(func(c *core.Call) ([]string, error) { return nil, examine(c, f) })(c)
		return err
	}
}

// Spaces declares key spaces.
func Spaces(name string, class manifest.Class, all ...fsm.Space) manifest.Data {
	d := manifest.Data{Name: name, Class: class}
	for _, s := range all {
		d.Spaces = append(d.Spaces, byte(s))
	}
	return d
}

// CountedSpace declares a key space that has one record for each thing of a kind, so that a restore can count those that are lost.
func CountedSpace(name, kind string, class manifest.Class, space fsm.Space) manifest.Data {
	d := Spaces(name, class, space)
	d.Kind = kind
	return d
}

var plainName = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9_.-]{0,126}[A-Za-z0-9])?$`)

// CheckName checks the name of a quota or schedule.
func CheckName(what, name string) error {
	if !plainName.MatchString(name) {
		return &engine.InvalidError{Why: "the name of a " + what + " has 1 to 128 letters, digits, dots, dashes and underscores, " +
			"and begins and ends with a letter or digit"}
	}
	return nil
}

// Names is the response of a listing. That of policies has them twice, as in Vault.
type Names struct {
	Keys     []string `json:"keys"`
	Policies []string `json:"policies,omitempty"`
}
