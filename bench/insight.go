package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// insights times the queries of "conclave report". Each identity is an application with a policy for its own directory and a
// shared one. It has read three secrets, one of which all read. Every hundredth secret is a duplicate.
func insights(ctx context.Context, s settings, cluster *testprocess.Cluster, r *report) (err error) {
	if err := keepSecrets(ctx, s, cluster, s.secrets); err != nil {
		return err
	}
	p, err := connect(cluster, 2*len(cluster.Nodes))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.close()) }()
	c := p[0]
	before, err := heaps(ctx, cluster, c)
	if err != nil {
		return err
	}
	applications, err := createIdentities(ctx, s, cluster, p)
	if err != nil {
		return err
	}
	if err := backoff.Sleep(ctx, insight.Lag); err != nil {
		return err
	}
	took, err := runInventoryScan(ctx, c)
	if err != nil {
		return err
	}
	r.add("insight: a survey", took.Seconds(), "s", fmt.Sprintf("%d secrets, %d identities", s.secrets, s.identities))
	for _, q := range insight.Questions {
		ask := func(ctx context.Context, _, n int) error {
			// half of the queries concern the secret that all read
			about := map[string]string{"PATH": s.secretName(n % 2 * n % s.secrets), "WHO": fmt.Sprint("insight/t", n%s.identities)}[q.About]
			answer, err := c.Paths.Read(ctx, q.Path(about), client.PathOptions{})
			if err != nil {
				return err
			}
			return answer.Decode(q.New())
		}
		first := time.Now()
		if err := ask(ctx, 0, 0); err != nil {
			return err
		}
		cold, out := time.Since(first), closedLoop(ctx, 1, s.length/2, ask)
		if out.done == 0 || out.failed > 0 {
			return fmt.Errorf("%s: %s", q.Name, out.detail())
		}
		r.add("insight: "+q.Name+", p99", ms(out.percentile(.99)), "ms", fmt.Sprintf("the first took %.0f ms; %s", ms(cold), out.detail())).atMost(200)
	}
	after, err := heaps(ctx, cluster, c)
	grown := 0.0
	for i := range after {
		grown = max(grown, after[i]-before[i])
	}
	r.add("insight: heap of a node", grown, "MiB",
		fmt.Sprintf("the most that one has grown by with the identities, their tokens and all questions: %.0f to %.0f", before, after)).atMost(64)
	if err != nil {
		return err
	}
	return counting(ctx, s, cluster, c, applications, r)
}

// readBy returns the secrets that an application reads.
func (s settings) readBy(n int) []string {
	return []string{s.secretName(0), s.secretName(n), s.secretName(n + s.identities)}
}

// secretName spreads secrets over the folders of the applications.
func (s settings) secretName(n int) string {
	return fmt.Sprintf("teams/t%05d/s%d", n%s.identities, n/s.identities)
}

// keepSecrets writes the secrets of the applications until the cluster has that many.
func keepSecrets(ctx context.Context, s settings, cluster *testprocess.Cluster, total int) error {
	from := *s.kept
	*s.kept = total
	fmt.Printf("writing %d secrets …\n", total-from)
	return each(ctx, cluster, 512, total-from, func(ctx context.Context, c *client.Client, n int) error {
		n += from
		value := n
		if n%100 == 99 {
			value--
		}
		_, err := c.Secrets.Put(ctx, s.secretName(n), client.Data{"password": client.Text(passwordOf(value))}, withoutKey)
		return err
	})
}

// heaps returns each node's heap size in MiB.
func heaps(ctx context.Context, cluster *testprocess.Cluster, c *client.Client) (all []float64, err error) {
	trust, err := c.TLS()
	if err != nil {
		return nil, err
	}
	for _, n := range cluster.Nodes {
		conn, err := (&tls.Dialer{Config: trust}).DialContext(ctx, "tcp", n.HTTP)
		if err != nil {
			return nil, err
		}
		heap, err := minHeap(ctx, &httpConn{conn: conn, in: bufio.NewReader(conn)}, cluster.RootToken)
		if err != nil {
			return nil, err
		}
		all = append(all, heap/(1<<20))
	}
	return all, nil
}

// createIdentities creates the identities, and has each log in and read. It returns their clients, which share the connections of p.
func createIdentities(ctx context.Context, s settings, cluster *testprocess.Cluster, p pool) ([]*client.Client, error) {
	root := p[0]
	type object = map[string]any
	write := func(ctx context.Context, c *client.Client, path string, body object) error {
		_, err := c.Paths.Write(ctx, path, body, client.PathOptions{})
		return err
	}
	reads := func(path string) object {
		return object{"policy": `path "secret/data/` + path + `" { capabilities = ["read"] }`}
	}
	err := errors.Join(write(ctx, root, "sys/auth/insight", object{"type": "approle"}), write(ctx, root, "sys/policies/acl/all", reads(s.secretName(0))))
	if err == nil {
		err = each(ctx, cluster, 64, s.identities, func(ctx context.Context, c *client.Client, n int) error {
			role := fmt.Sprint("t", n)
			return errors.Join(write(ctx, c, "sys/policies/acl/"+role, reads(fmt.Sprintf("teams/t%05d/*", n))), write(ctx, c, "auth/insight/role/"+role,
				object{"role_id": role, "bind_secret_id": false, "secret_id_bound_cidrs": "127.0.0.0/8", "token_policies": "all," + role}))
		})
	}
	if err != nil {
		return nil, err
	}
	applications := make([]*client.Client, s.identities)
	return applications, share(16, s.identities, func(_, n int) error {
		c := p[n%len(p)]
		in, err := c.Paths.Write(ctx, "auth/insight/login", object{"role_id": fmt.Sprint("t", n)}, client.PathOptions{})
		if err != nil {
			return err
		}
		if applications[n], err = c.WithToken(in.Auth.Token); err != nil {
			return err
		}
		for _, secret := range s.readBy(n) {
			if _, err := applications[n].Secrets.Get(ctx, secret, client.GetOptions{}); err != nil {
				return err
			}
		}
		return nil
	})
}

// runInventoryScan triggers an inventory scan on the leader, and waits for it.
func runInventoryScan(ctx context.Context, c *client.Client) (time.Duration, error) {
	began := time.Now()
	answer, err := c.Paths.Write(ctx, insight.Mount+"survey", nil, client.PathOptions{})
	for ; err == nil; answer, err = c.Paths.Read(ctx, insight.Mount+"survey", client.PathOptions{}) {
		var state struct{ Pending bool }
		if err = answer.Decode(&state); err != nil || !state.Pending {
			break
		}
		if err = backoff.Sleep(ctx, time.Second); err != nil {
			break
		}
	}
	return time.Since(began), err
}
