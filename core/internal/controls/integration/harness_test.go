package integration_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/identity"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

// These tests compare each change's complete findings. The tests in core/mounts/integration check with real logins and
// reads that carried controls hold.

const read, write, remove = engine.VerbRead, engine.VerbWrite, engine.VerbDelete

type cluster struct{ coretest.Org }

// newCluster has the auth methods sso and staff, the MFA method app, and no policies of its own.
func newCluster(t *testing.T) cluster {
	c := newOldCluster(t)
	c.RaiseLevel()
	c.AdminWrite("sys/auth/sso", `{"type": "provider"}`)
	c.AdminWrite("sys/auth/staff", `{"type": "provider"}`)
	c.AdminWrite("identity/mfa/method/totp", `{"method_name": "app", "period": 600, "digits": 8}`)
	return c
}

// newOldCluster is at the first feature level.
func newOldCluster(t *testing.T) cluster {
	return cluster{coretest.Org{Harness: coretest.NewWith(t, map[string]engine.Backend{"identity": identity.Backend{}, "provider": coretest.SSO{}})}}
}

var errDisk, errProposed = errors.New("the disk has failed"), errors.New("the batch was proposed")

// send first repeats a request with each of its reads failing, because a control that could not be read must not count as absent.
func (c cluster) send(verb engine.Verb, path, body string) *core.Reply {
	c.T.Helper()
	for failing, done := 1, false; !done; failing++ {
		reads := 0
		c.Ledger.Reject = func(*fsm.Batch) error { done = reads < failing; return errProposed }
		c.State().Interrupt(func() error {
			if reads++; reads == failing {
				return errDisk
			}
			return nil
		})
		_, err := c.Send(c.Root, verb, path, body)
		if done = done || reads < failing; !done && !errors.Is(err, errDisk) {
			c.T.Errorf("%s: read %d failed, and the request ended with %v", path, failing, err)
		}
	}
	c.Ledger.Reject = nil
	c.State().Interrupt(nil)
	return c.Must(c.Root, verb, path, body)
}

func (c cluster) compare(what string, got, want []string) {
	c.T.Helper()
	if !slices.EqualFunc(got, want, strings.Contains) {
		c.T.Errorf("%s: got\n%s\nwant\n%s", what, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// change sends a request, which must have exactly one warning for each text.
func (c cluster) change(verb engine.Verb, path, body string, want ...string) {
	c.T.Helper()
	c.compare(path, c.send(verb, path, body).Warnings, want)
}

func (c cluster) move(from, to string, want ...string) {
	c.T.Helper()
	c.change(write, "sys/remount", fmt.Sprintf(`{"from": %q, "to": %q}`, from, to), want...)
}

// findings returns a list of a response, with a plus sign before those that are carried.
func (c cluster) findings(r *core.Reply, list string) (all []string) {
	for _, one := range coretest.Data(c.T, r)[list].([]any) {
		f := one.(map[string]any)
		all = append(all, fmt.Sprintf("%s%s %s: %s", map[any]string{true: "+"}[f["carried"]], f["kind"], f["name"], f["detail"]))
	}
	return all
}

func (c cluster) dangling(want ...string) {
	c.T.Helper()
	c.compare("dangling", c.findings(c.send(read, "sys/controls/check", ""), "dangling"), want)
}

// policy writes a policy with one block for each pattern.
func (c cluster) policy(name, body string, patterns ...string) {
	c.T.Helper()
	text := ""
	for _, pattern := range patterns {
		text += fmt.Sprintf("path %q { capabilities = %s }\n", pattern, body)
	}
	c.PutPolicy(name, text)
}

const (
	denies = `["deny"]`
	grants = `["read"]`
)

func (c cluster) rule(name string, paths ...string) {
	c.T.Helper()
	c.AdminWrite("sys/rules", `{"text": %q}`, fmt.Sprintf("rule %q {\n paths = [\"%s\"]\n max_age = \"30d\"\n}", name, strings.Join(paths, `", "`)))
}

func (c cluster) quota(name, path string) {
	c.T.Helper()
	c.AdminWrite("sys/quotas/rate-limit/"+name, `{"path": %q, "rate": 100000}`, path)
}

func (c cluster) partner(name, paths, login string) {
	c.T.Helper()
	c.AdminWrite("sys/partners/"+name, `{"paths": %q, "until": "30d", "purpose": "orders", "sponsor": "ann", "identity": %q}`, paths, login)
}

func (c cluster) enforce(name, field, targets string) {
	c.T.Helper()
	c.AdminWrite("identity/mfa/login-enforcement/"+name, `{"mfa_method_ids": "app", %q: %q}`, field, targets)
}

func (c cluster) accessor(method string) string { return c.Field("sys/auth/"+method, "accessor") }

// entity creates an entity with logins such as sso/ann, and returns its id.
func (c cluster) entity(name, fields string, logins ...string) string {
	c.T.Helper()
	id := c.AdminWrite("identity/entity", `{"name": %q%s}`, name, fields)
	for _, login := range logins {
		method, user, _ := strings.Cut(login, "/")
		c.AdminWrite("identity/entity-alias", `{"name": %q, "mount_accessor": %q, "canonical_id": %q}`, user, c.accessor(method), id)
	}
	return id
}
