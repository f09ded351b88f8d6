package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// timePage reports the median time of a page of the web UI, and that of its first view. It excludes rendering in the browser.
func timePage(ctx context.Context, s settings, r *report, browser *http.Client, what, address, text string) (*row, error) {
	began := time.Now()
	if err := shows(text)(browser.Get(address)); err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	first := time.Since(began)
	out := closedLoop(ctx, 1, s.length/2, func(context.Context, int, int) error { return shows(text)(browser.Get(address)) })
	if out.done == 0 || out.failed > 0 {
		return nil, fmt.Errorf("%s: %s", what, out.detail())
	}
	return r.add(what, ms(out.percentile(.5)), "ms", fmt.Sprintf("the first took %.0f ms; %s", ms(first), out.detail())), nil
}

// dashboards times the dashboard. All secrets violate a rule, and one in fifty expires, which fills each list of the inventory scan.
func dashboards(ctx context.Context, s settings, cluster *testprocess.Cluster, r *report) (err error) {
	if err := keepSecrets(ctx, s, cluster, s.secrets); err != nil {
		return err
	}
	type object = map[string]any
	err = each(ctx, cluster, 64, s.secrets/50, func(ctx context.Context, c *client.Client, n int) error {
		about := object{"expires": time.Now().AddDate(0, 0, 1+n%200).Format(time.DateOnly), "owner": fmt.Sprint("team-", n%30)}
		_, err := c.Paths.Write(ctx, "secret/metadata/"+s.secretName(n), object{"custom_metadata": about}, client.PathOptions{})
		return err
	})
	if err != nil {
		return err
	}
	c, err := cluster.Client()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	rule := object{"text": "rule \"rotated\" {\npaths = [\"secret/*\"]\nmust_rotate = true\n}"}
	if _, err := c.Paths.Write(ctx, "sys/rules", rule, client.PathOptions{}); err != nil {
		return err
	}
	if _, err := runInventoryScan(ctx, c); err != nil {
		return err
	}
	origin := "https://" + cluster.Nodes[0].HTTP
	browser, err := signedIn(cluster, origin)
	if err != nil {
		return err
	}
	row, err := timePage(ctx, s, r, browser, fmt.Sprintf("dashboard: %d secrets", s.secrets), origin+"/ui/dashboard", "team-1")
	if err == nil {
		row.atMost(300)
	}
	return err
}

// auditSearches times the audit view on three nodes. One has a week of records, and another serves the page.
func auditSearches(ctx context.Context, s settings, r *report) (err error) {
	o, filled := s.options(filepath.Join(s.dir, "audit")), false
	o.NodeArgs = func(n *testprocess.Node) []string {
		if n.Name == "node3" && !filled { // so that the cluster has no anchor of another log
			return []string{"--audit-disable"}
		}
		return nil
	}
	if err := os.Mkdir(o.Dir, 0o700); err != nil {
		return err
	}
	cluster, err := testprocess.Start(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Stop()) }()
	n, now := cluster.Nodes[2], time.Now()
	if err := fillAuditLog(ctx, n, s.records, now); err != nil {
		return err
	}
	filled = true
	if err := errors.Join(n.Terminate(), n.Start(), n.Unseal(ctx), cluster.AwaitVoters(ctx, len(cluster.Nodes))); err != nil {
		return err
	}
	origin := "https://" + cluster.Nodes[0].HTTP
	browser, err := signedIn(cluster, origin)
	if err != nil {
		return err
	}
	day := func(ago int) string { return now.UTC().AddDate(0, 0, -ago).Format(time.RFC3339) }
	for _, q := range [][3]string{
		{"who read this on one day", "path=teams/s4711&show=secrets&since=" + day(6) + "&until=" + day(5), "userpass-u"},
		{"one user, newest first", "user=u7", "userpass-u7"},
		{"no match in the whole log", "path=teams/none", "Filter"},
	} {
		row, err := timePage(ctx, s, r, browser, "audit: "+q[0], origin+"/ui/audit?"+q[1], q[2])
		if err != nil {
			return err
		}
		row.atMost(1000)
	}
	return planIncident(ctx, r, cluster)
}

// fillAuditLog writes the log of a node that has none: reads of 10,000 secrets by 97 users, spread over the week before a time.
func fillAuditLog(ctx context.Context, n *testprocess.Node, records int, end time.Time) (err error) {
	const week = 7 * 24 * time.Hour
	var written atomic.Int64
	log, err := openLogOf(ctx, n, records, func() time.Time { return end.Add(-week + week/time.Duration(records)*time.Duration(written.Load())) })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	return share(64, records, func(_, i int) error {
		written.Add(1)
		return log.Append(ctx, auditedRead(i))
	})
}

// openLogOf opens the log of a node that runs without one, in order to write some records.
func openLogOf(ctx context.Context, n *testprocess.Node, records int, now func() time.Time) (*audit.Log, error) {
	fmt.Printf("writing %d audit records …\n", records)
	c, err := n.Client()
	if err != nil {
		return nil, err
	}
	status, err := c.Status(ctx)
	dir := filepath.Join(n.DataDir, "audit")
	if err = errors.Join(err, c.Close(), os.MkdirAll(dir, 0o700)); err != nil {
		return nil, err
	}
	return audit.Open(audit.Options{Path: filepath.Join(dir, "audit.log"), Node: status.NodeID, Cluster: status.ClusterID, SyncEvery: time.Minute,
		Hash: audit.NewHasher(make([]byte, 32)), Now: now})
}

func auditedRead(i int) *audit.Entry {
	return &audit.Entry{Type: audit.TypeAccess, RequestID: fmt.Sprintf("%036d", i), Operation: "read", Outcome: audit.OutcomeOK,
		Path: fmt.Sprint("secret/data/teams/s", i%10_000), Mount: "secret/", MountType: "kv", Remote: "10.1.2.3", Index: uint64(i),
		Auth: audit.Auth{Accessor: "accessor", DisplayName: fmt.Sprint("userpass-u", i%97), Policies: []string{"default", "team"}, TokenType: "service"},
		Rule: audit.Rule{Policy: "team", Pattern: "secret/data/*"}, Response: audit.Data{JSON: []byte(`{"data":{"password":"x"},"metadata":{"version":3}}`)}}
}
