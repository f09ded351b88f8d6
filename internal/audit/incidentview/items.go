package incidentview

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file describes steps in few words.

func each(steps []numbered, describe func(incident.Step) string) (items []Item) {
	for _, s := range steps {
		items = append(items, Item{[]int{s.number}, describe(s.Step)})
	}
	return items
}

func withNote(s incident.Step) string { return s.Words() + ": " + s.Stamp.Note }

func describeWait(s incident.Step) string { return s.Stamp.Note + " (" + s.Words() + ")" }

func describeReader(r incident.Reader) string {
	if r.Learns == insight.Watches || r.Learns == insight.Polls {
		return r.Who + " reads " + r.Secret + ", and learns of a change " + r.How()
	}
	return r.Who + " has read " + r.Secret + ", and needs a restart to get new values"
}

func describeDecision(s incident.Step) string {
	words := strings.Replace(s.Words(), " a change: ", ": ", 1)
	if s.Kind == incident.Freeze {
		words = "suspend " + s.Target
	}
	if s.Kind == incident.RevokeIssued {
		words = "revoke what " + s.Target + " has issued"
	}
	if s.Kind == incident.Review {
		return words
	}
	why, _ := CutCommand(s.Asks)
	why, _, _ = strings.Cut(why, ". ")
	return words + "? " + capitalized(why)
}

func describeManual(s incident.Step) string {
	switch {
	case s.Kind != incident.Replace:
		return strings.TrimPrefix(s.Stamp.Note, "for a person: ")
	case s.Leaked != "" && mayBePublic(s):
		return "replace " + s.Leaked + " in " + s.Target + ", or confirm those that are not secret"
	case s.Leaked != "":
		return "replace " + s.Leaked + " in " + s.Target
	}
	return "replace the values of " + s.Target
}

// mayBePublic reports whether the cluster offers to confirm that the remaining values of a manual step are not secret.
func mayBePublic(s incident.Step) bool {
	return s.Kind == incident.Replace && strings.Contains(s.Stamp.Note, " --confirm ")
}

// newestFirst orders decisions by their last change, because an attacker's usually follow the owner's. Those without a change come
// first: they end access that the attacker may still have, and their advice assumes that no change has been reverted.
func newestFirst(steps []numbered) []numbered {
	var access, changes []numbered
	for _, s := range steps {
		if s.Changes == nil {
			access = append(access, s)
		} else {
			changes = append(changes, s)
		}
	}
	last := func(s numbered) time.Time {
		return slices.MaxFunc(*s.Changes, func(a, b incident.Change) int { return a.At.Compare(b.At) }).At
	}
	slices.SortStableFunc(changes, func(a, b numbered) int { return last(b).Compare(last(a)) })
	return append(access, changes...)
}

func capitalized(text string) string {
	if first, _, _ := strings.Cut(text, " "); first == "" || strings.ContainsAny(first, "/_.") || text[0] > 'z' {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// A batch is steps that one line describes.
type batch struct {
	numbers []int
	targets []string
}

func (b *batch) add(s numbered) {
	b.numbers = append(b.numbers, s.number)
	if s.Changes == nil {
		b.targets = sliceops.AppendNew(b.targets, s.Target)
		return
	}
	for _, c := range *s.Changes {
		b.targets = sliceops.AppendNew(b.targets, c.Path)
	}
}

func (b *batch) names() string {
	const shown = 6
	text := strings.Join(sliceops.First(b.targets, shown), ", ")
	if len(b.targets) > shown {
		text += fmt.Sprintf(" and %d more", len(b.targets)-shown)
	}
	return text
}

// inBatches returns an item for the steps with each format, which takes their targets.
func inBatches(steps []numbered, formatOf func(incident.Step) string) (items []Item) {
	var formats []string
	batches := map[string]*batch{}
	for _, s := range steps {
		format := formatOf(s.Step)
		if batches[format] == nil {
			batches[format] = &batch{}
			formats = append(formats, format)
		}
		batches[format].add(s)
	}
	for _, format := range formats {
		b := batches[format]
		items = append(items, Item{b.numbers, strings.Replace(format, "%s", b.names(), 1)})
	}
	return items
}

func containedItems(steps []numbered) []Item {
	return inBatches(steps, func(s incident.Step) string {
		switch s.Kind {
		case incident.Freeze:
			return "suspended, with all tokens revoked: %s"
		case incident.RevokeToken:
			return "revoked the token %s"
		}
		return "revoked what %s has issued for applications"
	})
}

func finishedItems(steps []numbered) []Item {
	if steps == nil {
		return nil
	}
	done := len(slices.DeleteFunc(slices.Clone(steps), func(s numbered) bool { return s.State != incident.Done }))
	text := humanize.Count(done, "step") + " done"
	if done < len(steps) {
		text += fmt.Sprintf(", %d skipped or undone", len(steps)-done)
	}
	return []Item{{Text: text}}
}

// maxSingly is how many automatic steps get a line each.
const maxSingly = 4

func automaticItems(steps []numbered, leaked string) []Item {
	if len(steps) <= maxSingly {
		return each(steps, incident.Step.Words)
	}
	return inBatches(steps, func(s incident.Step) string {
		switch s.Kind {
		case incident.Freeze:
			if s.Target != leaked {
				return "suspend %s, which a suspect has created or promoted"
			}
			return "suspend %s, and revoke its tokens and leases"
		case incident.RevokeToken:
			return "revoke the token %s"
		case incident.RevokeIssued:
			return "revoke what %s has issued for applications"
		case incident.RevokeLogin:
			return "revoke the login credentials of %s"
		case incident.Revert:
			return "revert the changes of %s"
		case incident.RevokeLeases:
			return "revoke the leases of %s"
		case incident.Rotate:
			return "rotate %s"
		case incident.RotateNow:
			return "rotate %s, and revoke the old values immediately"
		case incident.Await, incident.EndGrace:
			return "wait until applications have the new values, before it revokes old ones"
		case incident.Recheck:
			return "check what else was read before the lock-out"
		}
		return "have the certificates of %s renewed, and revoke the old ones"
	})
}
