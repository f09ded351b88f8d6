package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// variables measures the project page, 'conclave run' and a change with 500 variables in each of 5 environments. Every tenth is a reference.
func variables(ctx context.Context, s settings, cluster *testprocess.Cluster, r *report) error {
	if err := fillProject(ctx, cluster); err != nil {
		return err
	}
	origin := "https://" + cluster.Nodes[0].HTTP
	browser, err := signedIn(cluster, origin)
	if err != nil {
		return err
	}
	out := closedLoop(ctx, 1, s.length/2, func(context.Context, int, int) error {
		return shows("SETTING_499")(browser.Get(origin + "/ui/project/large"))
	})
	if out.done == 0 || out.failed > 0 {
		return fmt.Errorf("the project page: %s", out.detail())
	}
	r.add("variables: the project page", ms(out.percentile(.5)), "ms", out.detail()).atMost(300)

	const rounds = 41
	var took [2][]time.Duration
	for range rounds {
		for i, source := range []string{"large/db", "--env=large/staging"} {
			cmd := exec.CommandContext(ctx, s.binary, "run", source, "--", "true")
			cmd.Env = append(os.Environ(), "CONCLAVE_ADDR="+cluster.Nodes[0].API, "CONCLAVE_CACERT="+cluster.CAFile(), "CONCLAVE_TOKEN="+cluster.RootToken.Reveal())
			began := time.Now()
			if out, err := cmd.CombinedOutput(); err != nil {
				return fmt.Errorf("conclave run %s: %w: %s", source, err, out)
			}
			took[i] = append(took[i], time.Since(began))
		}
	}
	one, all := slices.Sorted(slices.Values(took[0]))[rounds/2], slices.Sorted(slices.Values(took[1]))[rounds/2]
	r.add("variables: run, beyond one secret", ms(all-one), "ms", fmt.Sprintf("%.1f ms and %.1f ms: %.2f times", ms(all), ms(one), ms(all)/ms(one))).atMost(100)
	return changeVariables(ctx, cluster, r)
}

// changeVariables measures a change that reaches all five environments through inheritance, and makes the server check 20 machines.
func changeVariables(ctx context.Context, cluster *testprocess.Cluster, r *report) error {
	const machines, rounds = 20, 41
	return each(ctx, cluster, 1, 1, func(ctx context.Context, c *client.Client, _ int) error {
		write := func(path string, body any) error {
			_, err := c.Paths.Write(ctx, path, body, client.PathOptions{})
			return err
		}
		if err := write("sys/auth/machines", map[string]string{"type": "approle"}); err != nil {
			return err
		}
		for n := range machines {
			if err := write(fmt.Sprint("auth/machines/role/app", n), map[string]string{"token_policies": "roles/large/viewer"}); err != nil {
				return err
			}
		}
		parents := map[string]string{}
		for _, heir := range largeEnvironments[1:] {
			parents[heir] = "large/" + largeEnvironments[0]
		}
		if err := write(environments.Path+"large", environments.Change{Inherit: parents}); err != nil {
			return err
		}
		var took []time.Duration
		for n := range rounds {
			secret := fmt.Sprint("large/key", n) // each machine must be checked for a new secret
			if _, err := c.Secrets.Put(ctx, secret, client.Data{"key": client.Text(passwordOf(n))}, client.PutOptions{}); err != nil {
				return err
			}
			edit := environments.Edit{Environment: largeEnvironments[0], Name: "KEY", Value: &environments.Value{Text: "{{conclave:" + secret + "#key}}"}}
			began := time.Now()
			if err := write(environments.Path+"large", environments.Change{Edits: []environments.Edit{edit}}); err != nil {
				return err
			}
			took = append(took, time.Since(began))
		}
		slices.Sort(took)
		r.add("variables: a change", ms(took[rounds/2]), "ms", fmt.Sprintf("the slowest took %.1f ms", ms(took[rounds-1]))).atMost(300)
		return nil
	})
}

var largeEnvironments = []string{"development", "test", "qa", "staging", "production"}

func fillProject(ctx context.Context, cluster *testprocess.Cluster) error {
	return each(ctx, cluster, 1, 1, func(ctx context.Context, c *client.Client, _ int) error {
		if _, err := c.Paths.Write(ctx, "sys/projects/large", map[string][]string{"environments": largeEnvironments}, client.PathOptions{}); err != nil {
			return err
		}
		if _, err := c.Secrets.Put(ctx, "large/db", client.Data{"password": client.Text(passwordOf(0))}, client.PutOptions{}); err != nil {
			return err
		}
		for _, name := range largeEnvironments {
			var change environments.Change
			for n := range 500 {
				value := &environments.Value{Text: passwordOf(n) + name[:n%2]}
				if n%10 == 0 {
					value.Text += "{{conclave:large/db#password}}"
				}
				change.Edits = append(change.Edits, environments.Edit{Environment: name, Name: fmt.Sprintf("SETTING_%03d", n), Value: value})
			}
			if _, err := c.Paths.Write(ctx, environments.Path+"large", change, client.PathOptions{}); err != nil {
				return err
			}
		}
		return nil
	})
}
