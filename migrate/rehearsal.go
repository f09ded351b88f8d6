package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
)

// A dry run first compares both sides, which gives its plan. It then rehearses that plan: it really copies to a temporary node, which
// enforces what the cluster enforces (enforcement.go).
//
// Invariant: a dry run passes only if each planned write has succeeded on that node, and nothing that could reject it in the cluster
// is unaccounted for.

// The subjects of a dry run's assessment.
const (
	subjectSource      = "the source's contents"
	subjectWrites      = "the items to copy"
	subjectRelease     = "the cluster's release"
	subjectProfile     = "the cluster's security profile"
	subjectRules       = "the cluster's compliance rules"
	subjectLimits      = "the cluster's size limits"
	subjectPermissions = "the permissions of the cluster's token"
)

// These reasons depend on which keys the cluster has. A scratch node has none, so only the dry run itself may report them.
const (
	whyNoBackup   = "the source does not allow a backup of this transit key"
	whyReserved   = whyNoBackup + ", so its name is reserved, and requests for it fail unless a cut-over forwards them"
	whyNoRotation = "auto_rotate_period is not copied, because two stores that rotate one key would give one version different keys"
	whyNoSSHKey   = "the source does not export its SSH CA key"
	whyNoCAKey    = "the source does not export CA keys, so this issuer can neither sign nor revoke here, and its names are reserved"
)

func dependsOnKeys(f Finding) bool {
	return slices.Contains([]string{whyReserved, whyNoRotation, whyNoSSHKey, whyNoCAKey}, f.Why)
}

// A rehearsal completes the report of a dry run.
type rehearsal struct {
	Options
	plan    *Report
	scratch target
	result  assessment.Result
}

// rehearse adds to a dry run's report what only a real copy shows, and its assessment.
func rehearse(ctx context.Context, o Options, plan *Report) (err error) {
	r := &rehearsal{Options: o, plan: plan}
	r.result = assessment.Of(subjectSource, subjectWrites, subjectRelease, subjectProfile, subjectRules, subjectLimits, subjectPermissions)
	if o.Scratch != nil {
		err := o.Scratch(ctx, func(scratch *client.Client) error {
			r.scratch = target{scratch}
			return r.run(ctx)
		})
		if err != nil {
			return err
		}
	}
	r.assessFindings()
	plan.Assessment, err = r.result.MarshalJSON()
	return err
}

func (r *rehearsal) run(ctx context.Context) error {
	for _, step := range []func(context.Context) error{r.compareNodes, r.mirrorSecretMount, r.mirrorProfile, r.mirrorRules, r.copy, r.checkPermissions} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// copy runs the migration to the scratch node. It leaves out the secrets that the real run would not write.
func (r *rehearsal) copy(ctx context.Context) error {
	wanted := &pass{Options: r.Options}
	o := r.Options
	o.Target = r.scratch.Client
	o.Mode = Copy
	o.Notes = ""
	o.Overwrite = false
	o.skipsSecret = func(path string) bool { return !r.plan.items[path].written }
	if len(o.Only) > 0 && wanted.enters(authPrefix) { // the cluster may have these from an earlier run
		o.Only = append(slices.Clone(o.Only), "sys/policies", "identity")
	}
	got, err := copyAll(ctx, o, newDigests())
	if err != nil {
		return err
	}
	known := map[Finding]bool{}
	for _, f := range r.plan.Findings {
		known[f] = true
	}
	r.adopt(slices.DeleteFunc(got.Findings, func(f Finding) bool { return known[f] || dependsOnKeys(f) || !wanted.wants(f.Path) }))
	missed := r.planned(func(path string, _ item) bool {
		_, tried := got.items[path]
		return !tried
	})
	r.omitItems(subjectWrites, missed, "the temporary node did not get %s")
	r.result.Examined(subjectWrites)
	return nil
}

// adopt adds the findings of the scratch node that hold for the cluster too.
func (r *rehearsal) adopt(findings []Finding) {
	var unsure []string
	adopted := newReport()
	for _, f := range findings {
		planned, isItem := r.plan.items[f.Path]
		switch {
		case f.State == Failed && isItem && !planned.written: // the real run leaves it alone
			continue
		case f.State == Failed && planned.existing: // the rejected version may be one that the cluster has
			unsure = append(unsure, f.Path)
			continue
		case planned.written && (f.State == Failed || f.State == Denied || f.State == Wider):
			planned.written = false
			r.plan.items[f.Path] = planned
			r.plan.count(planned.kind).Copied--
		}
		adopted.Findings = append(adopted.Findings, f)
	}
	r.plan.include(adopted)
	slices.Sort(unsure)
	r.omitItems(subjectWrites, unsure, "the temporary node rejects a version of %s, which may be one that the cluster has already")
}

// planned returns the paths of some items that the real run would write, in order.
func (r *rehearsal) planned(wanted func(path string, i item) bool) (paths []string) {
	for _, path := range slices.Sorted(maps.Keys(r.plan.items)) {
		if i := r.plan.items[path]; i.written && wanted(path, i) {
			paths = append(paths, path)
		}
	}
	return paths
}

func isSecret(_ string, i item) bool { return i.kind == Secrets }

// omitItems records an omission, unless there are no paths. format has one %s, for them.
func (r *rehearsal) omitItems(subject string, paths []string, format string) {
	const named = 3
	if len(paths) == 0 {
		return
	}
	list := strings.Join(paths[:min(len(paths), named)], ", ")
	if len(paths) > named {
		list += fmt.Sprintf(" and %d more", len(paths)-named)
	}
	r.result.Omit(subject, format, list)
}

// assessFindings accounts for the findings of the report, which has their details.
func (r *rehearsal) assessFindings() {
	var unread []string
	counts := map[State]int{}
	for _, f := range r.plan.Findings {
		counts[f.State]++
		if f.Why == whyUnseen || f.Why == whyNoOpenAPI {
			unread = append(unread, f.Path)
		}
	}
	r.omitItems(subjectSource, unread, "the source does not show %s, so it may have data that this report omits: use a token that can read that")
	r.result.Examined(subjectSource)
	for _, state := range []State{Denied, Failed, Wider, Extra, Differs} {
		if counts[state] > 0 {
			r.result.Fail(subjectWrites, "the report lists %d as %s", counts[state], state)
		}
	}
}
