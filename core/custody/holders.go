package custody

import (
	"cmp"
	"fmt"

	"github.com/conclave-secrets/conclave/core/internal/keyholders"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// checkHolders checks the names of a rekey. Once shares have had names, a key holder who comes too late for one rekey must not start
// another, which would show all new shares to one person.
func (t *Tx) checkHolders(cfg seal.Config, r *conclavev1.BeginCeremonyRequest, shares int) error {
	if err := sharelog.CheckNames(r.Holders, shares); err != nil {
		return engine.Invalid("%v", err)
	}
	present, err := keyholders.Get(t.Tx, cfg.Generation, cfg.Shares)
	if err != nil || present.All[0].Name == "" || len(r.Holders)+len(r.Recipients) > 0 {
		return err
	}
	return engine.Invalid("no rekey is in progress, and a new one needs its holders: pass --holder NAME=KEY for each to 'conclave operator rekey', " +
		"or only test your share with 'conclave operator check-share'")
}

// auditShare adds an event for a valid share to the request.
func (t *Tx) auditShare(c *ceremony, share uint8) error {
	holders, err := keyholders.Get(t.Tx, c.seal.Generation, c.seal.Shares)
	if err != nil {
		return err
	}
	label := "share "
	if c.Status.Verifying {
		label, holders = "new share ", keyholders.Named(c.Status.Holders, int(c.Status.NewShares))
	}
	services.Must[issued.Auditor](t.Engines.Enter("sys")).AuditEvent(auditevent.Event{
		Action: auditevent.SealAccept, Kind: auditevent.Path, Target: ceremonyPath(c.Status.Kind),
		Changes: []auditevent.Change{
			{Field: fmt.Sprint(label, share), To: cmp.Or(holders.All[share-1].Name, "unnamed")},
			{Field: "progress", To: fmt.Sprintf("%d of %d", len(c.Status.Shown), c.Status.Required)},
		},
	})
	return nil
}
