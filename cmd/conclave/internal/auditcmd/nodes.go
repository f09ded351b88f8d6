package auditcmd

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

// Each node has its own audit log. The command queries each node directly instead of sending all_nodes, so that it works with
// nodes of earlier releases, and so that each node records who searched its log.

// AskAllNodes searches the logs of all nodes concurrently and merges the results. The notes say what is missing.
func AskAllNodes(inv *cli.Invocation, q AuditQuestion) (*auditFound, error) {
	found := &auditFound{}
	err := inv.WithCluster(func(ctx context.Context, c *client.Client) error {
		members, _, err := c.Operator.Members(ctx)
		if errors.Is(err, client.ErrDenied) {
			members, err = namedNodes(inv), nil
			found.notes = append(found.notes, "only the nodes of --address were searched, because the token may not read sys/members, which lists them all")
		}
		if err != nil {
			return err
		}
		answers, failed := make([]*auditlog.Search, len(members)), make([]error, len(members))
		slices.SortFunc(members, func(a, b client.Member) int { return strings.Compare(nodeName(a), nodeName(b)) })
		var group sync.WaitGroup
		for i, m := range members {
			group.Go(func() { answers[i], failed[i] = queryNode(ctx, inv, m, q) })
		}
		group.Wait()
		for i, m := range members {
			if failed[i] != nil {
				found.notes = append(found.notes, fmt.Sprintf("the log of %s was not searched: %v", nodeName(m), failed[i]))
				failed[i] = fmt.Errorf("%s: %w", nodeName(m), failed[i])
				continue
			}
			found.join(nodeName(m), answers[i], q)
		}
		if err := errors.Join(failed...); len(found.where) == 0 && (errors.Is(err, client.ErrDenied) || found.askThrough(ctx, c, q) != nil) {
			return err
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	found.order(q.Filter)
	return found, nil
}

// askThrough lets one node query the others, because behind a proxy their own addresses are unreachable.
func (f *auditFound) askThrough(ctx context.Context, c *client.Client, q AuditQuestion) error {
	parameters := q.parameters()
	parameters.Set("all_nodes", "true")
	all, err := q.search(ctx, c, parameters)
	if err != nil {
		return err
	}
	f.notes = nil
	f.join("the cluster", all, q)
	return nil
}

// namedNodes returns the nodes in --address, as if they were the member list.
func namedNodes(inv *cli.Invocation) []client.Member {
	var all []client.Member
	for _, address := range inv.Nodes() {
		all = append(all, client.Member{Name: address, APIAddress: address, Alive: true})
	}
	return all
}

func nodeName(m client.Member) string {
	if m.Name != "" {
		return m.Name
	}
	return m.ID
}

var (
	errNodeDown   = errors.New("it does not respond")
	errNodeSealed = errors.New("it is sealed; unseal it, or read its audit log there")
)

// queryNode searches the log of one node.
func queryNode(ctx context.Context, inv *cli.Invocation, m client.Member, q AuditQuestion) (_ *auditlog.Search, err error) {
	switch {
	case !m.Alive:
		return nil, errNodeDown
	case m.Sealed:
		return nil, errNodeSealed
	}
	c, err := inv.ConnectTo([]string{m.APIAddress})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	return q.search(ctx, c, q.parameters())
}

// search continues a search that stops early only if its period has a start. Otherwise each query would download the whole archive.
func (q AuditQuestion) search(ctx context.Context, c *client.Client, parameters url.Values) (*auditlog.Search, error) {
	read := func(query url.Values, out *auditlog.Search) error {
		answer, err := c.Paths.Read(ctx, auditlog.SearchPath, client.PathOptions{Parameters: query, Consistency: client.Local()})
		if err != nil {
			return err
		}
		return answer.Decode(out)
	}
	found := &auditlog.Search{}
	if err := read(parameters, found); err != nil {
		return nil, err
	}
	if !q.Filter.Since.IsZero() {
		found.Continue(read, parameters, q.nodeLimit())
	}
	return found, ctx.Err()
}

// nodeLimit returns how many records or uses to get from each node.
func (q AuditQuestion) nodeLimit() int {
	f := q.Filter
	if q.Summary || f.Limit <= 0 || f.Limit > maxNodeRecords || f.Value != "" { // the records of searches for the value match too, and add drops them
		return maxNodeRecords
	}
	return f.Limit
}

// parameters returns the query as the route's parameters.
func (q AuditQuestion) parameters() url.Values {
	f, out, limit := q.Filter, url.Values{}, q.nodeLimit()
	for name, value := range map[string]string{"path": f.Path, "who": f.Who, "operation": f.Operation, "outcome": string(f.Outcome), "request_id": f.RequestID,
		"event": f.Event, "target": f.Target,
		"value_hash": f.Value, "since": humanize.Stamp(f.Since), "until": humanize.Stamp(f.Until), "limit": strconv.Itoa(limit), "summary": strconv.FormatBool(q.Summary)} {
		if value != "" {
			out[name] = []string{value}
		}
	}
	return out
}

// maxNodeRecords is how many records a node returns at most.
const maxNodeRecords = 10_000

// join merges one node's result.
func (f *auditFound) join(node string, n *auditlog.Search, q AuditQuestion) {
	for _, r := range q.Filter.WithEvents(n.Records) {
		f.add(r, q)
	}
	for _, u := range n.Uses {
		if q.Filter.Value == "" || !strings.HasPrefix(u.Path, auditHashPath) {
			f.Uses.Join(u)
		}
	}
	back := n.BackTo()
	f.where = append(f.where, node+backTo(back))
	covered := auditlog.Without(n.Result(), auditlog.OtherLogs) // the command asks those nodes too
	if n.More && len(n.Records)+len(n.Uses) >= q.nodeLimit() {
		f.more = append(f.more, node+" from before "+show.ShortStamp(back))
		covered = auditlog.Without(covered, auditlog.Remainder)
	} else if n.More && q.Filter.Since.IsZero() {
		f.note("Without --since, a node searches for 10 seconds. With it, the command searches the whole period.")
	}
	for _, sentence := range covered.NotExamined() {
		f.note(sentence)
	}
}

func (f *auditFound) note(text string) {
	if !slices.Contains(f.notes, text) {
		f.notes = append(f.notes, text)
	}
}

// order sorts the records of all nodes by time, and keeps the newest, up to the limit.
func (f *auditFound) order(filter audit.Filter) {
	slices.SortStableFunc(f.records, func(a, b audit.Brief) int { return b.Time.Compare(a.Time) })
	if filter.Limit > 0 && len(f.records) > filter.Limit {
		f.records, f.limited = f.records[:filter.Limit], true
	}
	if !filter.NewestFirst {
		slices.Reverse(f.records)
	}
}
