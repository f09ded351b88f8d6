// Package controls finds the controls that depend on something that is about to be moved, converted, renamed or deleted: policy rules
// that deny or set conditions, MFA enforcements and factors, compliance rules, quotas, and what the manifests declare.
//
// Invariant: a dependent control is carried along in the batch of the change, or the response names it.
//
// Invariant: a carried policy rule grants a secret only under the conditions that it had before the change.
//
// Rejecting such changes instead would break Vault's clients, which have no way to confirm one, and would delay disabling a
// compromised auth method, so only the strict security profile does that.
//
// Start at Apply. Dangling finds what earlier changes have left behind.
package controls

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	"github.com/conclave-secrets/conclave/policy"
)

// A Finding is a control, and what happens to it.
type Finding struct {
	Kind    string `json:"kind" doc:"such as policy, rule, quota or MFA enforcement"`
	Name    string `json:"name"`
	Detail  string `json:"detail"`
	Carried bool   `json:"carried" doc:"the change keeps it in effect; otherwise somebody must review it"`
}

func (f Finding) String() string { return f.Kind + " " + f.Name + ": " + f.Detail }

// A Change finds the controls that depend on a change. It reads the state from before the request, ignoring what is staged.
type Change func(*Check) error

// A Check collects findings, and the writes that carry controls along.
type Check struct {
	Call  *core.Call
	table *mounts.Table
	// found has the name of each control as its Path. A reference without a Kind is only a write.
	found []manifest.Reference
	// rewrites counts the writes that are no controls, but a part of the change itself.
	rewrites int
	// fresh is the path of a mount that has just been created. Nobody relies on its own credentials yet, and a guide must be able to remove it.
	fresh string
}

const (
	maxWrites   = fsm.MaxOperations - 32 // leaves room in the batch for the change itself
	maxWarnings = 100
	freshFor    = 5 * time.Minute
)

func run(c *core.Call, change Change) (k *Check, err error) {
	k = &Check{Call: c}
	if k.table, err = c.Mounts.Table(); err == nil {
		err = change(k)
	}
	denied, failure := deny.For(&c.Tokens)
	for i, f := range k.found {
		if f.Kind == "policy" && denied.Policy(f.Path) {
			k.found[i].Detail = "it is affected, and your policies deny reading it: ask somebody who may"
		}
	}
	return k, cmp.Or(err, failure)
}

// Preview returns what Apply would do, and stages nothing.
func Preview(c *core.Call, change Change) ([]Finding, error) {
	k, err := run(c, change)
	return k.findings(), err
}

// PreviewDeletion is Preview for the deletion of an API path. It also returns why the security profile would reject that, or "".
func PreviewDeletion(c *core.Call, change Change, path string) (found []Finding, rejected string, _ error) {
	k, err := run(c, change)
	if err != nil {
		return nil, "", err
	}
	if broken, ok := k.broken(); ok {
		err = safeguard.Refuse(c.Tx, safeguard.Deletions, path, safeguard.InUse(broken.String()))
	}
	if rejection, ok := errors.AsType[*engine.InvalidError](err); ok {
		return k.findings(), rejection.Why, nil
	}
	return k.findings(), "", err
}

// broken returns the first finding that the strict profile does not accept in a deletion.
func (k *Check) broken() (_ Finding, exists bool) {
	for _, f := range k.findings() {
		if !f.Carried && (k.fresh == "" || !strings.HasPrefix(f.Name, k.fresh)) {
			return f, true
		}
	}
	return Finding{}, false
}

func (k *Check) findings() []Finding {
	all := []Finding{}
	for _, r := range k.found {
		if r.Kind != "" {
			all = append(all, Finding{r.Kind, r.Path, r.Detail, r.Carried})
		}
	}
	return all
}

func (k *Check) writes() []manifest.Reference {
	return where(k.found, func(r manifest.Reference) bool { return r.Write != nil })
}

// Apply stages what keeps the dependent controls in effect, and adds a warning for each. The caller stages the change itself.
func Apply(c *core.Call, change Change) error {
	k, err := run(c, change)
	if err != nil {
		return err
	}
	if n := len(k.writes()) - k.rewrites; n > maxWrites {
		return engine.Invalid("%d controls depend on this, and one request can update %d: "+
			"list them with --dry-run, and add the new paths to some of them first", n, maxWrites)
	}
	if broken, ok := k.broken(); ok {
		if err := services.Must[safeguard.Host](c.Tx).RefuseDeletion(broken.String()); err != nil {
			return err
		}
	}
	for _, r := range k.writes() {
		if err := r.Write(); err != nil {
			return err
		}
	}
	found := k.findings()
	for _, f := range found[:min(len(found), maxWarnings)] {
		c.Warn("%s", f)
	}
	if len(found) > maxWarnings {
		var rest []string
		for _, f := range found[maxWarnings:] {
			rest = append(rest, f.Kind+" "+f.Name)
		}
		c.Warn("also review: %s", strings.Join(slices.Compact(rest), ", "))
	}
	return nil
}

// Name reports a control that is not carried along.
func (k *Check) Name(kind, name, format string, args ...any) {
	k.found = append(k.found, manifest.Reference{Kind: kind, Path: name, Detail: fmt.Sprintf(format, args...)})
}

// Carry reports a control that stays in effect through write. write is nil if another one covers it.
func (k *Check) Carry(write func() error, kind, name, format string, args ...any) {
	k.found = append(k.found, manifest.Reference{Kind: kind, Path: name, Detail: fmt.Sprintf(format, args...), Carried: true, Write: write})
}

// NotCarried is the error for a control that cannot be extended.
func NotCarried(kind, name string, err error) error {
	return engine.Invalid("the %s %s depends on this mount and cannot be extended to its new paths (%v): split it first",
		kind, name, err)
}

type storedPolicy struct {
	name, text string
	blocks     []policy.Block
}

// policies reads and guards all policies.
func (k *Check) policies() ([]storedPolicy, error) {
	names, err := k.Call.Rights.Policies()
	if err != nil {
		return nil, err
	}
	return k.named(names)
}

// written returns the names of all policies but those of the projects' roles. Those are generated, and there may be 60,000.
func (k *Check) written() ([]string, error) {
	names, err := k.Call.Rights.Policies()
	return slices.DeleteFunc(names, func(name string) bool { role, ok := projects.RoleOf(name); return ok && role.Project != "" }), err
}

func (k *Check) named(names []string) (_ []storedPolicy, err error) {
	all := make([]storedPolicy, len(names))
	for i, name := range names {
		if all[i], err = k.policy(name); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// policy reads one policy. The result has no blocks if it does not exist.
func (k *Check) policy(name string) (storedPolicy, error) {
	text, exists, err := k.Call.Rights.PolicyText(name)
	if err != nil || !exists {
		return storedPolicy{}, err
	}
	blocks, err := policy.Blocks(text)
	return storedPolicy{name, text, blocks}, err
}

// namePolicies reports each policy with restricting blocks that depend on something. format has one %s, for the blocks.
func (k *Check) namePolicies(format string, depends func(policy.Block) bool) error {
	all, err := k.policies()
	for _, p := range all {
		k.nameBlocks(p, format, depends)
	}
	return err
}

func (k *Check) nameBlocks(p storedPolicy, format string, depends func(policy.Block) bool) {
	if blocks := where(p.blocks, func(b policy.Block) bool { return restricts(b) && depends(b) }); len(blocks) > 0 {
		k.Name("policy", p.name, format, describe(blocks))
	}
}

func restricts(b policy.Block) bool { return len(b.Restrictions) > 0 }

func denies(b policy.Block) bool { return slices.Contains(b.Restrictions, "deny") }

// describe lists the first few blocks, such as "kv/prod/* (deny)".
func describe(blocks []policy.Block) string {
	const most = 5
	var texts []string
	for _, b := range blocks[:min(len(blocks), most)] {
		if restricts(b) {
			b.Pattern += " (" + strings.Join(b.Restrictions, ", ") + ")"
		}
		texts = append(texts, b.Pattern)
	}
	if len(blocks) > most {
		texts = append(texts, fmt.Sprintf("and %d more", len(blocks)-most))
	}
	return strings.Join(texts, ", ")
}

func where[T any](all []T, wanted func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(one T) bool { return !wanted(one) })
}
