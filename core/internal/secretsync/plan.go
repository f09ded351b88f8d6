package secretsync

import (
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/panics"
)

type planRequest struct {
	syncapi.Settings
	After string `json:"after" doc:"the next of the previous page"`
}

// planPage is how many secrets one request compares.
const planPage = 20

// plan compares a page of the source with the destination, as deliveries would. It reads the secrets as the caller.
func plan(c *engine.Call, name string, apply func(*planRequest)) (*syncapi.Plan, error) {
	var q planRequest
	if stored, err := settingsRecords.Get(c, name); err != nil {
		return nil, err
	} else if stored != nil {
		q.Settings = *stored
	}
	apply(&q)
	after, err := hex.DecodeString(q.After)
	if err != nil {
		return nil, invalid("after must be the next of the previous page")
	} else if len(after) == 0 {
		after = nil
	}
	s, _, err := bind(c, name, &q.Settings)
	if err != nil {
		return nil, err
	}
	x, err := s.open(c)
	if err != nil {
		return nil, err
	}
	out := &syncapi.Plan{Place: s.Place, Steps: []syncapi.Step{}}
	var rows []planRow
	next, err := s.secrets(c, after, planPage, func(secret string) error {
		from, err := sourceOf(c, x.mount, secret)
		if err != nil || !from.Readable {
			return err
		} else if !visible(c, x.mount, secret) {
			out.Hidden++
			return nil
		}
		e, _, err := s.entry(c, secret)
		rows = append(rows, planRow{entry: e, from: from})
		return err
	})
	if out.Next = hex.EncodeToString(next); err != nil {
		return nil, err
	}
	type question string
	fetched, err := engine.Ask(c, question(name), func(ctx context.Context, _ question) ([]planRow, error) { return rows, x.fetchAll(ctx, rows) })
	if err != nil {
		return nil, err
	}
	for _, row := range fetched {
		steps, err := x.steps(c, row)
		if err != nil {
			return nil, err
		}
		out.Steps = append(out.Steps, steps...)
	}
	return out, nil
}

type planRow struct {
	*entry
	from    source
	seen    snapshot
	blocked error
}

func (s *session) fetchAll(ctx context.Context, rows []planRow) error {
	defer s.client.Close()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for i := range rows {
		group.Go(panics.Wrap(func() (err error) {
			row := &rows[i]
			row.seen, err = s.fetch(ctx, row.Path, row.from, slices.Collect(maps.Keys(row.Objects)))
			if errors.As(err, new(*engine.DeniedError)) || errors.As(err, new(*engine.InvalidError)) {
				row.blocked, err = err, nil
			}
			return err
		}))
	}
	return group.Wait()
}

func (s *session) steps(c *engine.Call, row planRow) (steps []syncapi.Step, err error) {
	path := s.mount.Path + row.Path
	if row.blocked != nil {
		return []syncapi.Step{{Path: path, Action: syncapi.Refuse, Why: row.blocked.Error()}}, nil
	}
	changes, err := s.compare(c, row.entry, row.seen)
	if why := row.rolledBack(row.from); why != "" && slices.ContainsFunc(changes, change.writes) {
		return []syncapi.Step{{Path: path, Action: syncapi.Refuse, Why: why}}, err
	}
	for _, ch := range changes {
		o := row.Objects[ch.Name]
		drift := ch.wanted && ch.writes() && ch.why == "" && o != nil && o.Revision != "" && o.Revision != ch.was.Revision
		steps = append(steps, syncapi.Step{Path: path, Name: ch.Name, Action: ch.action, Why: ch.why, Drift: drift})
	}
	return steps, err
}
