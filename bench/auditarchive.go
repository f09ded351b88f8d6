package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/command/incidents"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

const (
	archivedPeriod = 28 * 24 * time.Hour
	suspect        = "admins/admin" // see logInAdministrator
)

// archivedIncident times an incident's plan, and each search that it is made of. One of three nodes has all records, and has archived the
// older half. It restarts before each timing, so that its cache is empty.
func archivedIncident(ctx context.Context, s settings, r *report) (err error) {
	o := s.options(filepath.Join(s.dir, "archive-nodes"))
	archive := filepath.Join(s.dir, "archive")
	if err := errors.Join(os.Mkdir(o.Dir, 0o700), os.Mkdir(archive, 0o700)); err != nil {
		return err
	}
	filled := false
	o.NodeArgs = func(n *testprocess.Node) []string {
		if n.Name == "node3" && !filled { // so that the cluster has no anchor of another log
			return []string{"--audit-disable"}
		}
		return []string{"--audit-archive=offsite", "--audit-compress=true"}
	}
	cluster, err := testprocess.Start(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Stop()) }()
	c, err := cluster.Nodes[0].Client()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	schedule := map[string]any{"interval": "24h", "retain": 1, "storage_type": "local", "path_prefix": archive}
	if _, err := c.Paths.Write(ctx, "sys/storage/raft/snapshot-auto/config/offsite", schedule, client.PathOptions{}); err != nil {
		return err
	}
	if _, err := logInAdministrator(ctx, c); err != nil {
		return err
	}
	n, since := cluster.Nodes[2], time.Now().Add(-archivedPeriod)
	if err := fillHalfArchived(ctx, n, archive, s.records, since); err != nil {
		return err
	}
	filled = true
	return timeArchiveSearches(ctx, cluster, c, r, since.Add(-time.Minute))
}

// timeArchiveSearches times the plan and the searches over the log of the last node.
func timeArchiveSearches(ctx context.Context, cluster *testprocess.Cluster, c *client.Client, r *report, since time.Time) error {
	n := cluster.Nodes[2]
	timed := func(what string, work func() (string, error)) (*row, error) {
		before, err := readCPU(cluster)
		if err != nil {
			return nil, err
		}
		began := time.Now()
		detail, err := work()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", what, err)
		}
		took := time.Since(began)
		after, err := readCPU(cluster)
		if err != nil {
			return nil, err
		}
		return r.add("archive: "+what, ms(took), "ms", detail+"; "+after.since(before, 1)), nil
	}
	if err := restartNode(ctx, cluster, n); err != nil {
		return err
	}
	row, err := timed("plan an incident", func() (string, error) { return planOverArchive(ctx, c, since) })
	if err != nil {
		return err
	}
	row.atMost(30_000)
	if err := restartNode(ctx, cluster, n); err != nil {
		return err
	}
	for _, search := range []struct {
		what  string
		run   func(context.Context, *client.Client, url.Values) (string, error)
		query url.Values
	}{
		{"page the changes, from an empty cache", pageRecords, url.Values{"event": {auditevent.Changing}}},
		{"page the changes again", pageRecords, url.Values{"event": {auditevent.Changing}}},
		{"page one caller's writes", pageRecords, url.Values{"writes": {"true"}, "callers": {suspect}}},
		{"summarise one caller", summarise, url.Values{"who": {suspect}}},
		{"summarise a tenth of the reads", summarise, url.Values{"operation": {"read"}, "path": {"teams/s1*"}}},
	} {
		search.query.Set("since", since.Format(time.RFC3339))
		if _, err := timed(search.what, func() (string, error) { return search.run(ctx, c, search.query) }); err != nil {
			return err
		}
	}
	return nil
}

func restartNode(ctx context.Context, cluster *testprocess.Cluster, n *testprocess.Node) error {
	if err := n.Terminate(); err != nil {
		return err
	}
	if err := n.Start(); err != nil {
		return err
	}
	if err := n.Unseal(ctx); err != nil {
		return err
	}
	return cluster.AwaitVoters(ctx, len(cluster.Nodes))
}

// watchedAPI collects the coverage of the pages that a plan reads, so that a plan that skips the archive is no result.
type watchedAPI struct {
	incident.API
	pages    int
	oldest   time.Time
	coverage assessment.Result
}

// Do implements incident.API.
func (w *watchedAPI) Do(ctx context.Context, verb engine.Verb, path string, fields map[string]any, out any) error {
	if err := w.API.Do(ctx, verb, path, fields, out); err != nil {
		return err
	}
	if page, is := out.(*auditlog.Records); is {
		w.pages++
		w.coverage.Include("a page", page.Result())
		if n := len(page.Records); n > 0 && (w.oldest.IsZero() || page.Records[n-1].Time.Before(w.oldest)) {
			w.oldest = page.Records[n-1].Time
		}
	}
	return nil
}

func planOverArchive(ctx context.Context, c *client.Client, since time.Time) (string, error) {
	api := &watchedAPI{API: incidents.API{Paths: c.Paths}}
	plan, err := incident.Plan(ctx, api, incident.Wish{Identity: suspect, Since: since})
	if err != nil {
		return "", err
	}
	if api.coverage.Verdict() != assessment.Passed || api.oldest.After(since.Add(archivedPeriod/4)) {
		return "", fmt.Errorf("the plan has read back to %v: %q", api.oldest, api.coverage.NotExamined())
	}
	return fmt.Sprintf("%d pages, %d steps", api.pages, len(plan.Steps)), nil
}

func pageRecords(ctx context.Context, c *client.Client, query url.Values) (string, error) {
	e := &auditlog.Export{Filter: query, Format: auditlog.JSONLines, Read: func(query url.Values, out *auditlog.Records) error {
		return answers.Read(ctx, c, auditlog.RecordsPath, query, out)
	}}
	if err := e.Run(io.Discard); err != nil {
		return "", err
	}
	return fmt.Sprint(e.Written, " records"), examinedAll(e.Coverage)
}

func summarise(ctx context.Context, c *client.Client, query url.Values) (string, error) {
	query.Set("summary", "true")
	query.Set("all_nodes", "true")
	read := func(query url.Values, out *auditlog.Search) error {
		return answers.Read(ctx, c, auditlog.SearchPath, query, out)
	}
	var found auditlog.Search
	if err := read(query, &found); err != nil {
		return "", err
	}
	found.Continue(read, query, 1_000_000)
	requests := 0
	for _, use := range found.Uses {
		requests += use.Times
	}
	return fmt.Sprint(requests, " requests"), examinedAll(found.Result())
}

func examinedAll(r assessment.Result) error {
	if r.Verdict() != assessment.Passed {
		return fmt.Errorf("the search is incomplete: %q", r.NotExamined())
	}
	return nil
}

// fillHalfArchived writes the compressed log of a node that has none, and moves its older half to a directory.
func fillHalfArchived(ctx context.Context, n *testprocess.Node, archive string, records int, since time.Time) (err error) {
	var written atomic.Int64
	now := func() time.Time {
		return since.Add(archivedPeriod / time.Duration(records) * time.Duration(written.Load()))
	}
	log, err := openLogOf(ctx, n, records, now)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	for half := range 2 {
		err := share(64, records/2/recordsPerBatch, func(_, batch int) error {
			for _, e := range mixedRecords(half*records/2 + batch*recordsPerBatch) {
				written.Add(1)
				if err := log.Append(ctx, e); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		if err := log.Rotate(ctx); err != nil {
			return err
		}
	}
	if err := log.Compress(ctx); err != nil {
		return err
	}
	return log.Archive(ctx, since.Add(archivedPeriod/2+time.Second), func(name string, content *io.SectionReader) error {
		text, err := io.ReadAll(content)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(archive, name), text, 0o600)
	})
}

const recordsPerBatch = 10

// mixedRecords returns eight reads and the two records of a write. Of 500 writes, one is the suspect's, and five change a policy.
func mixedRecords(first int) (all []*audit.Entry) {
	for i := range recordsPerBatch - 1 {
		all = append(all, auditedRead(first+i))
	}
	request := all[len(all)-1]
	request.Type, request.Operation, request.Outcome = audit.TypeRequest, "update", ""
	request.Request, request.Response = request.Response, audit.Data{}
	switch write := first / recordsPerBatch; {
	case write%500 == 1:
		request.Auth.Name, request.Auth.DisplayName = suspect, "admins-admin"
	case write%100 == 0:
		name := fmt.Sprint("team", write%7)
		request.Path, request.Mount, request.MountType = "sys/policies/acl/"+name, "sys/", "system"
		request.Events = []auditevent.Event{{Action: auditevent.PolicyUpdate, Actor: request.Auth.DisplayName, Kind: auditevent.Policy, Target: name}}
	}
	response := *request
	response.Type, response.Outcome = audit.TypeResponse, audit.OutcomeOK
	return append(all, &response)
}
