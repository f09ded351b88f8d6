// Package migrate copies a running Vault or OpenBao into a cluster.
//
// Invariant: it never writes to the source, and it changes no item that exists in the cluster with different contents unless
// Options.Overwrite is set; an unchanged default policy counts as absent. It deletes only what Options.Prune names. Each pass
// decides from what both sides hold, so a killed run resumes when it is started again. The digests that it saves only avoid reads.
//
// Options.Overwrite replaces no setting that works here with one that cannot (overwrite.go).
//
// A login gets no more from the cluster than from the source. So restrictions are copied before roles, and a role whose logins would
// get more is held back (access.go).
//
// A pass visits everything in the source. The first one copies, and the second one compares. A survey then names the data that
// neither has visited (survey.go). Start reading at Run.
package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// A Mode says what a run does with items that the cluster lacks.
type Mode int

// The modes.
const (
	Copy    Mode = iota // copies it, and compares at the end
	DryRun              // counts it as to be copied
	Compare             // reports it as a difference
)

// Options say what to copy, and how.
type Options struct {
	Source *Source
	Target *client.Client
	// Backends are the engines and auth methods of this release, by type; an auth method's has the prefix "auth/". Their routes
	// define which fields the cluster accepts, even in a dry run, which mounts nothing.
	Backends  map[string]engine.Backend
	Mode      Mode
	Overwrite bool
	Only      []string // paths, such as secret/shop or auth/approle; none: everything
	Parallel  int      // how many items are processed concurrently
	// Notes is a directory in which a run saves digests, so that the next one need not read all versions again; "": none.
	Notes string
	// Warn is called for problems that only make a run slower.
	Warn func(string)
	// Progress is called after each item with the number of items that the pass has completed. Calls do not overlap.
	Progress func(comparing bool, done int)
	// Accept has paths at or below which Wider and Extra findings count as Left, and nothing is held back.
	Accept []string
	// Prune has paths from Extras, which are deleted in the cluster first.
	Prune []string
	// DefaultPolicy is the policy "default" of a new cluster, which a changed one at the source replaces even without Overwrite.
	DefaultPolicy string
	// Scratch calls use with a root client of a temporary node, on which a dry run rehearses; nil: it does not, and examines little.
	Scratch func(ctx context.Context, use func(*client.Client) error) error

	root        bool   // the cluster's token may keep ids and accessors
	level       uint64 // the cluster's feature level
	skipSecrets bool
	skipsSecret func(path string) bool // set in a rehearsal
}

// Run migrates. It returns an error only if it cannot continue at all: errors of individual items are in the report.
func Run(ctx context.Context, o Options) (*Report, error) {
	clusterID, err := distinct(ctx, &o)
	if err != nil {
		return nil, err
	}
	var self struct{ Policies []string }
	if err := (target{o.Target}).read(ctx, "auth/token/lookup-self", &self); err != nil && !errors.Is(err, client.ErrDenied) {
		return nil, err
	}
	o.root = slices.Contains(self.Policies, "root")
	seen, done := digestsFor(ctx, o, clusterID)
	defer done()
	o.Source.asked = new(sync.Map)
	all := newReport()
	if err := prune(ctx, o, all); err != nil {
		return nil, err
	}
	copied, err := copyAll(ctx, o, seen)
	if err != nil {
		return nil, err
	}
	all.include(copied)
	if !o.skipSecrets {
		for _, stage := range []stage{(*pass).survey, func(p *pass, ctx context.Context) error { return p.terraform(ctx, all.Findings) }} {
			report, err := runPass(ctx, o, seen, stage)
			if err != nil {
				return nil, err
			}
			all.include(report)
		}
	}
	for _, only := range o.Only {
		if !all.selected[only] {
			all.Findings = append(all.Findings, Finding{Path: only, State: Left, Why: "the source has nothing at this path of --only",
				Next: "Check the path. A secret's is written without data/, as in secret/shop."})
		}
	}
	if o.Mode == DryRun {
		if err := rehearse(ctx, o, all); err != nil {
			return nil, fmt.Errorf("rehearsing on a temporary node: %w", err)
		}
	}
	return all, nil
}

// copyAll runs the stages that copy.
func copyAll(ctx context.Context, o Options, seen *digests) (*Report, error) {
	all := newReport()
	for _, stage := range []stage{(*pass).visit, (*pass).visitQuotas} { // quotas would slow the copy and the comparison
		report, err := copyAndCompare(ctx, o, seen, stage)
		if err != nil {
			return nil, err
		}
		all.include(report)
	}
	return all, nil
}

// copyAndCompare runs a pass, and after one that copies, another that compares.
func copyAndCompare(ctx context.Context, o Options, seen *digests, visit stage) (*Report, error) {
	first, err := runPass(ctx, o, seen, visit)
	if err != nil || o.Mode != Copy {
		return first, err
	}
	o.Mode = Compare
	report, err := runPass(ctx, o, seen, visit)
	report.after(first)
	return report, err
}

// A stage is a part of the source that is copied and compared before the next one.
type stage func(*pass, context.Context) error

// ErrSameCluster means that the source is the target, so that everything would compare equal.
var ErrSameCluster = errors.New("the source and the target are the same cluster")

// ErrOldCluster means that a node cannot store the settings that keep access as it is at the source.
var ErrOldCluster = errors.New("a node of the cluster runs a release before 0.4.0")

// distinct returns the cluster's ID, or ErrSameCluster if it is also the source. It sets o.level.
func distinct(ctx context.Context, o *Options) (string, error) {
	status, err := o.Target.Status(ctx)
	if err != nil {
		return "", err
	}
	if o.level = status.FeatureLevel; o.level < levels.Migration {
		return "", ErrOldCluster
	}
	id, err := o.Source.clusterID(ctx)
	if err == nil && id != "" && id == status.ClusterID {
		return "", ErrSameCluster
	}
	return status.ClusterID, err
}

// A pass is one traversal of the source.
type pass struct {
	Options
	target  target
	digests *digests
	abort   context.CancelCauseFunc
	slots   chan struct{} // a semaphore for the goroutines beyond the first

	// accessors maps each auth mount's accessor at the source to its accessor in the cluster. It is complete before anything reads
	// it.
	accessors map[string]string
	// counterparts has the source's mount for each of those accessors in the cluster.
	counterparts map[string]mount
	people       directories
	// held says, by an auth mount's path, why all its roles are held back. It changes only between directories.
	held map[string]string

	mu     sync.Mutex // guards what follows
	report *Report
	done   int
}

func runPass(ctx context.Context, o Options, seen *digests, visit stage) (*Report, error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	p := &pass{Options: o, target: target{o.Target}, digests: seen, abort: abort, slots: make(chan struct{}, max(0, o.Parallel-1)),
		accessors: map[string]string{}, counterparts: map[string]mount{}, held: map[string]string{},
		report: newReport()}
	err := visit(p, ctx)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return p.report, err
}

// visit traverses the source in an order in which no item refers to a later one.
func (p *pass) visit(ctx context.Context) error {
	mounts, err := p.mounts(ctx)
	if err != nil {
		return err
	}
	p.policies(ctx)
	p.records(ctx, system, passwordPolicies)
	p.identities(ctx)
	p.mfa(ctx, slices.DeleteFunc(slices.Clone(mounts), func(m mount) bool { return !m.isAuth() || m.kind() == "auth/token" }))
	for _, m := range mounts {
		switch {
		case m.backend() != "kv":
			p.records(ctx, m, tables[m.kind()])
		case !p.skipSecrets:
			p.secrets(ctx, m)
		}
	}
	p.identityTokens(ctx)
	p.auditedHeaders(ctx)
	p.remainders(ctx)
	return nil
}

func (p *pass) visitQuotas(ctx context.Context) error {
	p.records(ctx, system, quotas)
	return nil
}

// wants reports whether a path is to be copied.
func (p *pass) wants(path string) bool {
	return len(p.Only) == 0 || slices.ContainsFunc(p.Only, func(only string) bool { return within(path, only) })
}

// enters reports whether something in a directory is to be copied.
func (p *pass) enters(dir string) bool {
	return p.wants(dir) || slices.ContainsFunc(p.Only, func(only string) bool { return within(only, dir) })
}

func (p *pass) accepts(path string) bool {
	return slices.ContainsFunc(p.Accept, func(accepted string) bool { return within(path, accepted) })
}

func within(path, dir string) bool {
	return strings.HasPrefix(strings.Trim(path, "/")+"/", strings.Trim(dir, "/")+"/")
}

// spawn runs do in a new goroutine if a slot is free, and inline otherwise. So work that spawns more work never waits for a slot.
func (p *pass) spawn(group *sync.WaitGroup, do func()) {
	select {
	case p.slots <- struct{}{}:
		group.Go(func() {
			defer func() { <-p.slots }()
			do()
		})
	default:
		do()
	}
}

// each calls do for all names, concurrently.
func (p *pass) each(ctx context.Context, names []string, do func(name string)) {
	var group sync.WaitGroup
	defer group.Wait()
	for _, name := range names {
		if ctx.Err() != nil {
			return
		}
		p.spawn(&group, func() { do(name) })
	}
}

// names lists a directory of the source. If that fails, it reports why and returns none.
func (p *pass) names(ctx context.Context, kind Kind, dir string) (names []string, complete bool) {
	if !p.enters(dir) {
		return nil, false
	}
	listed, err := p.Source.list(ctx, dir)
	if err != nil {
		p.note(ctx, kind, dir, false, err)
	}
	return listed.Keys, err == nil
}

// settle handles an item that the cluster lacks in whole or in part, or has with different contents. differs names the
// differences, and is empty if nothing would be overwritten.
func (p *pass) settle(path, differs string, write func() error) (changed bool, err error) {
	switch {
	case differs != "" && (!p.Overwrite || p.Mode == Compare):
		return false, &Finding{State: Differs, Why: "the cluster has it with different " + differs, Next: "Keep it, or replace it with --overwrite."}
	case p.Mode == Compare:
		return false, &Finding{State: Differs, Why: "the cluster lacks it, or a part of it",
			Next: "Run the migration again while nothing writes to the source."}
	case p.Mode == Copy:
		err = write()
	}
	if err == nil && differs != "" {
		p.flag(Finding{Path: path, State: Replaced, Why: "the cluster's item has different " + differs,
			Next: "--overwrite replaces it with the source's. A secret with different versions loses all its versions in the cluster."})
	}
	return true, err
}

// note counts an item. An error that would affect all further items aborts the pass.
func (p *pass) note(ctx context.Context, kind Kind, path string, changed bool, err error) {
	if ctx.Err() != nil || errors.Is(err, errAbsent) { // it was removed since it was listed
		return
	}
	var found *Finding
	if err != nil {
		if found = findingOf(err); found == nil {
			p.abort(fmt.Errorf("at %s: %w", path, err))
			return
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.report.add(kind, path, changed, found)
	if p.Mode == DryRun || p.skipsSecret != nil {
		i := p.report.items[path]
		i.kind, i.written = kind, changed && found == nil
		p.report.items[path] = i
	}
	p.selects(path)
	p.done++
	if p.Progress != nil {
		p.Progress(p.Mode == Compare, p.done)
	}
}

// noteSecret records what a rehearsal must know about a secret, before note is called for it.
func (p *pass) noteSecret(m mount, path string, exists bool) {
	if p.Mode != DryRun {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.report.items[path] = item{mount: m, existing: exists && m.kind() == kindKV2}
}

// leave records an item that cannot be migrated.
func (p *pass) leave(path, why, next string) {
	p.flag(Finding{Path: path, State: Left, Why: why, Next: next})
}

// flag records a finding without counting an item.
func (p *pass) flag(f Finding) {
	if (f.State == Wider || f.State == Extra) && p.accepts(f.Path) {
		f.State, f.Next = Left, "You accepted this with --accept."
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.report.Findings = append(p.report.Findings, f)
	p.selects(f.Path)
}

// selects records which paths of Options.Only contain an item. The caller holds mu.
func (p *pass) selects(path string) {
	for _, only := range p.Only {
		if within(path, only) {
			p.report.selected[only] = true
		}
	}
}
