package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/command/incidents"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// planIncident times the plan of an incident for an administrator who has written 900 policies and 100 roles.
func planIncident(ctx context.Context, r *report, cluster *testprocess.Cluster) (err error) {
	const changes = 1000
	c, err := cluster.Client()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	root := incidents.API{Paths: c.Paths}
	admin, err := logInAdministrator(ctx, c)
	if err != nil {
		return err
	}
	err = share(8, changes, func(_, n int) error {
		path, fields := fmt.Sprint("sys/policies/acl/p", n), map[string]any{"policy": `path "secret/*" { capabilities = ["read"] }`}
		if n%10 == 0 {
			path, fields = fmt.Sprint("auth/admins/role/r", n), map[string]any{"token_policies": "p1"}
		}
		return incidents.API{Paths: admin.Paths}.Do(ctx, engine.VerbWrite, path, fields, nil)
	})
	if err != nil {
		return err
	}
	began := time.Now()
	plan, err := incident.Plan(ctx, root, incident.Wish{Identity: "admins/admin", Since: began.AddDate(0, 0, -30)})
	if err != nil {
		return err
	}
	took, found, steps := time.Since(began), 0, 0
	for _, s := range plan.Steps {
		if s.Kind == incident.Revert {
			found, steps = found+len(*s.Changes), steps+1
		}
	}
	if found != changes {
		return fmt.Errorf("the plan reverts %d of %d changes: %q", found, changes, plan.Warnings())
	}
	r.add("audit: plan an incident with 1,000 changes", ms(took), "ms", fmt.Sprintf("%d steps, of which %d revert", len(plan.Steps), steps)).atMost(30_000)
	_, err = incident.Runner{API: root}.Open(ctx, plan)
	return err
}

func logInAdministrator(ctx context.Context, c *client.Client) (_ *client.Client, err error) {
	var answer *client.Answer
	for _, w := range []struct {
		path   string
		fields map[string]any
	}{
		{"sys/policies/acl/all", map[string]any{"policy": `path "*" { capabilities = ["create", "update", "sudo"] }`}},
		{"sys/auth/admins", map[string]any{"type": "approle"}},
		{"auth/admins/role/admin", map[string]any{"role_id": "admin", "token_policies": "all", "bind_secret_id": false, "secret_id_bound_cidrs": "127.0.0.0/8"}},
		{"auth/admins/login", map[string]any{"role_id": "admin"}},
	} {
		if answer, err = c.Paths.Write(ctx, w.path, w.fields, client.PathOptions{}); err != nil {
			return nil, err
		}
	}
	return c.WithToken(answer.Auth.Token)
}
