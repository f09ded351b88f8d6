package core

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/internal/keyholders"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/sharelog"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// RecordShares writes what key holders have done at this node into its audit log, with their names. It needs no leader. With limited,
// the log may only count the entry, as it does other anonymous requests.
func (p *Pipeline) RecordShares(ctx context.Context, node string, e sharelog.Entry, limited bool) error {
	var holders sharelog.Holders
	var log Recorder
	err := p.readLocal(ctx, func(t *tx) (err error) {
		log = t.keys.recorder
		holders, err = keyholders.Get(&t.Tx, e.Generation, 0)
		return err
	})
	if err != nil || log == nil {
		return err
	}
	event := sealEvent(node, e, holders)
	record := audit.Entry{Type: audit.TypeAccess, Operation: "update", Path: "sys/unseal", Outcome: audit.OutcomeOK, Stranger: limited,
		Auth: audit.Auth{DisplayName: event.Actor, Name: event.Actor}, Events: []auditevent.Event{event}}
	if e.From.IsValid() {
		record.Remote = e.From.String()
	}
	switch e.Action {
	case auditevent.SealInit:
		record.Path = "sys/init"
	case auditevent.SealReject:
		record.Outcome = audit.OutcomeDenied
	}
	if record.RequestID, err = auth.NewUUID(p.rand); err != nil {
		return err
	}
	return log.Append(ctx, &record)
}

func sealEvent(node string, e sharelog.Entry, holders sharelog.Holders) auditevent.Event {
	event := auditevent.Event{Action: e.Action, Kind: auditevent.Node, Target: node}
	add := func(field, value string) {
		event.Changes = append(event.Changes, auditevent.Change{Field: field, To: value})
	}
	label := "share "
	if e.Action == auditevent.SealReject {
		label = "labelled as share "
	}
	for _, share := range e.Shares {
		number, name := fmt.Sprint(share), ""
		if share > 0 && int(share) <= len(holders.All) {
			name = holders.All[share-1].Name
		}
		add(label+number, cmp.Or(name, "unnamed"))
		switch e.Action {
		case auditevent.SealAccept, auditevent.SealCheck:
			event.Actor = "key-holder/" + cmp.Or(name, number)
		case auditevent.SealOpen:
			event.Actor = "key-holders"
		}
	}
	if e.Detail != "" {
		add("detail", e.Detail)
	}
	if e.From.IsValid() {
		add("from", e.From.String())
	}
	add("time", e.First.UTC().Format(time.RFC3339))
	if e.Count > 1 {
		add("repeated", fmt.Sprintf("%d times until %s", e.Count, e.Last.UTC().Format(time.RFC3339)))
	}
	return event
}

// NoteChecked commits when the valid share of an entry was verified, unless a rekey has replaced it.
func (p *Pipeline) NoteChecked(ctx context.Context, e sharelog.Entry) error {
	return p.Commit(ctx, func(t *upkeep.Tx) error {
		cfg, err := t.Custody.SealConfig()
		if err != nil || cfg.Generation != e.Generation || t.View.FeatureLevel() < levels.Safeguards {
			return err
		}
		holders, err := keyholders.Get(t.Tx, cfg.Generation, cfg.Shares)
		n := slices.IndexFunc(holders.All, func(h sharelog.Holder) bool { return slices.Contains(e.Shares, uint8(h.Share)) })
		if err != nil || n < 0 || e.Last.Sub(holders.All[n].Checked) < time.Minute { // each node gets the same share
			return err
		}
		holders.All[n].Checked = e.Last.UTC().Truncate(time.Second)
		return keyholders.Put(t.Tx, cfg.Generation, holders)
	})
}
