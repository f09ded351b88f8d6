package pki

import (
	"cmp"
	"encoding/hex"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/cleanup"
)

// Tidy deletes the records of expired certificates. The leader does it in small commits, and a new leader continues.

const wakeTidy, wakeAutoTidy, wakeCRLs = "tidy", "auto-tidy", "crls"

type tidyOptions struct {
	Certificates engine.Bool     `json:"tidy_cert_store" doc:"delete expired certificates that are not revoked"`
	Revoked      engine.Bool     `json:"tidy_revoked_certs" doc:"delete expired certificates that are revoked"`
	SafetyBuffer engine.Duration `json:"safety_buffer" doc:"how long to keep a certificate after its expiry; default: 72h"`
}

const defaultSafetyBuffer = engine.Duration(72 * time.Hour)

type tidyRequest struct {
	tidyOptions
	_ struct{} `accept:"tidy_revocation_list,tidy_revoked_cert_issuer_associations,tidy_acme,acme_account_safety_buffer,pause_duration"`
	_ struct{} `refuse:"tidy_expired_issuers" why:"delete issuers one by one, at issuer/:issuer_ref"`
}

type autoTidyConfig struct {
	Enabled  engine.Bool     `json:"enabled" doc:"tidy periodically"`
	Interval engine.Duration `json:"interval_duration" doc:"time between runs; default: 12h"`
	tidyOptions
	_ struct{} `accept:"tidy_revocation_list,tidy_revoked_cert_issuer_associations,tidy_acme,acme_account_safety_buffer,pause_duration"`
}

var autoTidySetting = setting[autoTidyConfig]{name: "auto-tidy", what: "the periodic deletion of expired certificates",
	defaults: autoTidyConfig{Interval: engine.Duration(12 * time.Hour), tidyOptions: tidyOptions{SafetyBuffer: defaultSafetyBuffer}},
	check: func(c *engine.Call, r *autoTidyConfig) error {
		switch {
		case r.Interval < engine.Duration(time.Minute):
			return engine.Invalid("interval_duration must be at least a minute")
		case !bool(r.Enabled):
			return nil
		case !bool(r.Certificates || r.Revoked):
			return engine.Invalid("nothing would be deleted: set tidy_cert_store or tidy_revoked_certs")
		}
		return scheduleTidy(c, r)
	}}

// A tidyRun is the running or last tidy.
type tidyRun struct {
	ID string `json:"id"`
	tidyOptions
	Started        time.Time `json:"started"`
	Finished       time.Time `json:"finished,omitzero"`
	After          position  `json:"after,omitempty"`
	Deleted        int       `json:"deleted"`
	DeletedRevoked int       `json:"deleted_revoked"`
}

var (
	tidyRunPath      = engine.Path{"tidy", "run"}
	tidySchedulePath = engine.Path{"tidy", "schedule"} // the id of the one wake-up that counts, because others cannot be canceled
)

type tidyStatus struct {
	State string `json:"state" doc:"Inactive, Running or Finished"`
	tidyOptions
	Started        *time.Time `json:"time_started" doc:"when it started"`
	Finished       *time.Time `json:"time_finished" doc:"when it finished"`
	Deleted        int        `json:"cert_store_deleted_count" doc:"certificates that it has deleted"`
	DeletedRevoked int        `json:"revoked_cert_deleted_count" doc:"how many of them were revoked"`
}

func tidyRoutes() []engine.Route {
	return slices.Concat(autoTidySetting.routes(), []engine.Route{
		engine.NewRoute(writeRoute("tidy", "Delete expired certificates, in the background"), func(c *engine.Call, q *tidyRequest) (*none, error) {
			if !q.Certificates && !q.Revoked {
				c.Warn("Nothing is deleted: set tidy_cert_store or tidy_revoked_certs.")
				return nil, nil
			}
			c.Warn("Tidy has started. Read tidy-status for its progress.")
			return nil, startTidy(c, q.tidyOptions)
		}),
		engine.NewRoute(readRoute("tidy-status", "Read the progress of the last tidy"), readTidyStatus),
	})
}

func newID(c *engine.Call) (string, error) {
	id, err := random(c, 16)
	return hex.EncodeToString(id), err
}

// startTidy replaces any running tidy.
func startTidy(c *engine.Call, o tidyOptions) error {
	id, err := newID(c)
	if err != nil {
		return err
	}
	o.SafetyBuffer = cmp.Or(o.SafetyBuffer, defaultSafetyBuffer)
	c.Wake(engine.Wake{System: wakeTidy, For: wakeTidy + "/" + id})
	return engine.PutJSON(c, tidyRunPath, tidyRun{ID: id, tidyOptions: o, Started: wall(c)})
}

func scheduleTidy(c *engine.Call, config *autoTidyConfig) error {
	id, err := newID(c)
	if err != nil {
		return err
	}
	c.Wake(engine.Wake{In: time.Duration(config.Interval), System: wakeTidy, For: wakeAutoTidy + "/" + id})
	return engine.PutJSON(c, tidySchedulePath, id)
}

func startAutoTidy(c *engine.Call, id string) error {
	var scheduled string
	if _, err := engine.GetJSON(c, tidySchedulePath, &scheduled); err != nil || scheduled != id {
		return err
	}
	config, err := autoTidySetting.load(c)
	if err != nil || !config.Enabled {
		return err
	}
	if err := startTidy(c, config.tidyOptions); err != nil {
		return err
	}
	return scheduleTidy(c, config)
}

// Limits of one commit, below those of a batch.
const maxBatchWrites, maxBatchReads = 240, 500

// tidyRetry is how often a tidy that waits for the clocks tries again.
const tidyRetry = time.Minute

func continueTidy(c *engine.Call, id string) error {
	run, err := load[tidyRun](c, tidyRunPath...)
	if err != nil || run == nil || run.ID != id || !run.Finished.IsZero() {
		return err
	}
	what := "expired certificates of " + c.Mount.Path
	now, ok := cleanup.Time(cleanup.Of(c.Tx), what, wall(c))
	if !ok {
		c.Wake(engine.Wake{In: tidyRetry, System: wakeTidy, For: wakeTidy + "/" + id})
		return nil
	}
	cutoff := now.Add(-time.Duration(run.SafetyBuffer))
	run.Finished = wall(c)
	var deleted []string
	reads, writes := 0, 0
	for r, err := range byExpiry.after(c, run.After) {
		if err != nil {
			return err
		}
		if !r.parsed.NotAfter.Before(cutoff) {
			break
		}
		paths := append(r.indexEntries(), r.path())
		if r.revoked() {
			paths = append(paths, r.crlEntry())
		}
		if reads++; reads > maxBatchReads || writes+len(paths) > maxBatchWrites {
			run.Finished = time.Time{}
			break
		}
		run.After = r.position()
		if r.revoked() && !bool(run.Revoked) || !r.revoked() && !bool(run.Certificates) {
			continue
		}
		for _, path := range paths {
			if err := c.DeleteRecord(path); err != nil {
				return err
			}
		}
		deleted = append(deleted, string(r.serial()))
		writes, run.Deleted = writes+len(paths), run.Deleted+1
		if r.revoked() {
			run.DeletedRevoked++
		}
	}
	cleanup.Deleted(cleanup.Of(c.Tx), what, deleted)
	switch {
	case run.Finished.IsZero():
		c.Again()
	case run.DeletedRevoked > 0:
		c.Wake(engine.Wake{System: wakeTidy, For: wakeCRLs}) // this batch may be full
	}
	return engine.PutJSON(c, tidyRunPath, run)
}

func readTidyStatus(c *engine.Call, _ *none) (*tidyStatus, error) {
	run, err := load[tidyRun](c, tidyRunPath...)
	if err != nil || run == nil {
		return &tidyStatus{State: "Inactive"}, err
	}
	out := &tidyStatus{State: "Running", tidyOptions: run.tidyOptions, Started: &run.Started, Deleted: run.Deleted, DeletedRevoked: run.DeletedRevoked}
	if !run.Finished.IsZero() {
		out.State, out.Finished = "Finished", &run.Finished
	}
	return out, nil
}
