package workspace

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// put writes a version as the caller.
func (c *change) put(s *secret, trial bool, approved func(policy.Control) bool) (out parts.Response, err error) {
	q := parts.Request{Trial: trial, Approved: approved, Compared: true,
		Message: &conclavev1.PutSecretRequest{Mount: s.mount.Path, Path: s.name, Data: s.fields, Cas: new(s.Version - 1)}}
	if len(s.fields) == 0 { // Deleting the version would hide it from the history, and the gRPC method needs a field.
		q.Message, q.Verb, q.Path = nil, engine.VerbWrite, s.dataPath()
		q.Body = engine.Object{"data": json.RawMessage("{}"), "options": fmt.Appendf(nil, `{"cas":%d}`, s.Version-1)}
	}
	err = c.guarded(func() error {
		out, err = c.parts.RunPart(c.c.Context, q)
		return err
	})
	if denial := denialIn(err); denial != nil && denial.Message == "permission denied" {
		named := *denial
		named.Message += ": you may not write " + s.place.String()
		return out, &named
	}
	return out, err
}

// mainVersions is how many versions a new main secret keeps, because it has the history of all its variables.
const mainVersions = 100

// commit stages a prepared change, with its approvers if it needs any.
func (c *change) commit(approvers approvals.Approvers) error {
	approved, why := approvers.Meet, c.c.Tokens.Caller.Reason
	c.c.Timely()
	c.out.Applied = true
	if c.plan.Patches != nil {
		if err := c.audit(); err != nil {
			return err
		}
	}
	return c.guarded(func() error {
		described := map[environments.Name]bool{}
		for _, s := range c.next {
			if _, err := c.put(s, false, approved); err != nil {
				return err
			}
			entry := reason{Version: s.Version, Text: why, Approvers: approvers.Names()}
			if name, _ := environmentOf(s.place); !described[name] {
				described[name] = true
				entry.Effects = c.pastEffectsOn(name)
			}
			if why != "" || approvers != nil || entry.Effects != nil {
				s.notes.addReason(entry)
			}
			if err := engine.PutJSON(c.mounted(s.mount), kvapi.NotesPath(s.path()), s.notes); err != nil {
				return err
			}
			if err := c.keepHistory(s, approved); err != nil {
				return err
			}
		}
		for _, l := range c.links {
			if err := c.link(l[0], l[1]); err != nil {
				return err
			}
		}
		if c.personal == nil {
			return nil
		}
		return c.putOverrides(c.overrides)
	})
}

// audit adds a record for each environment with the names of its changed variables, because that of a write has all fields of its secret.
func (c *change) audit() error {
	names := map[string]map[environments.Action][]string{}
	public := map[string][]string{}
	for _, d := range c.out.Differences {
		if d.Public != nil && *d.Public {
			public[d.Environment] = append(public[d.Environment], d.Name)
		}
		if names[d.Environment] == nil {
			names[d.Environment] = map[environments.Action][]string{}
		}
		if d.Action == environments.Inherits {
			d.Name = d.After.Text
		}
		if !d.Personal {
			names[d.Environment][d.Action] = append(names[d.Environment][d.Action], d.Name)
		}
	}
	var records []audit.Entry
	for _, name := range slices.Sorted(maps.Keys(names)) {
		e := audit.Entry{Operation: "update", Path: environments.Name{Project: c.plan.Project, Environment: name}.Path(), Mount: c.c.Mount.Path,
			MountType: c.c.Mount.Type, Reason: c.c.Tokens.Caller.Reason}
		changes, at := map[string]string{}, strings.TrimPrefix(e.Path, c.c.Mount.Path)
		for action := range names[name] {
			changes[string(action)] = needs.List(names[name][action])
			e.Request.Clear = append(e.Request.Clear, string(action))
		}
		var err error
		if e.Request.JSON, err = engine.MarshalJSON(names[name]); err != nil {
			return err
		} else if e.Request.Clear != nil {
			records = append(records, e)
			issued.Audit(c.c.Call, auditevent.VariableChange, at, changes)
		}
		if public[name] != nil { // an incident has a person review that
			issued.Audit(c.c.Call, auditevent.ConfigWrite, at, map[string]string{"not_secret": needs.List(public[name])})
		}
	}
	c.c.RecordAlso(records)
	return nil
}

// keepHistory raises the limit of versions of a new main secret, if the caller may.
func (c *change) keepHistory(s *secret, approved func(policy.Control) bool) error {
	if !kvapi.IsMain(s.path()) {
		return nil
	}
	if head, err := c.mounted(s.mount).Head(s.path()); err != nil || head != nil {
		return err
	}
	q := parts.Request{Trial: true, Approved: approved,
		Message: &conclavev1.PutMetadataRequest{Mount: s.mount.Path, Path: s.name, MaxVersions: new(uint64(mainVersions))}}
	if _, err := c.parts.RunPart(c.c.Context, q); denialIn(err) != nil {
		return nil
	}
	q.Trial = false
	_, err := c.parts.RunPart(c.c.Context, q)
	return err
}
