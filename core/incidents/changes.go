package incidents

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/undo"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/audit/undoapi"
)

// This file has the cluster's part of the steps for a suspect's changes.

type reversalsRequest struct {
	Changes engine.Strings `json:"changes" limit:"4MiB" doc:"for each change a ticket, or the sealed values of its audit events, separated by spaces"`
}

func planReversals(c *core.Call, q *reversalsRequest) (*undoapi.Reversals, error) {
	out := &undoapi.Reversals{Reversals: []undoapi.Reversal{}}
	for _, change := range q.Changes {
		writes := strings.Fields(change)
		if len(q.Changes) > undoapi.MaxChanges || len(writes) > undoapi.MaxWrites {
			return nil, engine.Invalid("a request can have %d changes of %d writes each", undoapi.MaxChanges, undoapi.MaxWrites)
		}
		r, err := undo.Plan(c.Call, &c.Tokens, writes, func(path string) bool { return c.MayAt(path, engine.VerbRead) })
		if err != nil {
			return nil, err
		}
		out.Reversals = append(out.Reversals, r)
	}
	return out, nil
}

// checkSettled rejects the end of a step for changes that are neither reverted nor confirmed.
func checkSettled(s incident.Step, drill bool) error {
	note := strings.TrimSpace(s.Stamp.Note)
	switch {
	case s.Unapproved() && s.State == incident.Begun && !drill:
		return engine.Invalid("this step needs an approval: conclave incident run ID --approve N")
	case !s.Settled():
	case note == incident.NoteDeleted && !s.OnSecret(): // such a client takes any target that it does not know for a secret
		return engine.Invalid("this CLI is too old for this step: upgrade it")
	case note != "":
	case s.Unapproved(), s.Kind == incident.Review, s.Changes != nil && s.State != incident.Done:
		return engine.Invalid("say why these changes may stay, or how you have reverted them: conclave incident run ID --confirm N --note TEXT")
	}
	return nil
}

// maskedChanges returns a step without what the caller's policies deny.
func maskedChanges(f deny.Filter, s incident.Step) incident.Step {
	all := slices.Clone(*s.Changes)
	for n, c := range all {
		all[n].What, all[n].Advice = f.Text(c.What), f.Text(c.Advice)
		if f.Read(c.Path) || f.Request(c.Path) || f.Secret(c.Path) {
			all[n] = incident.Change{Path: deny.Mask, By: c.By, At: c.At, What: "changed something that your policies deny"}
			s.Target, s.Stamp.Note = deny.Mask, ""
		}
	}
	s.Changes = &all
	return s
}
