package approvalcmd

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/envclient"
	"github.com/conclave-secrets/conclave/internal/access/approval"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

// A request is an approval request, with its differences if it is a change request.
type request struct {
	*approval.Request
	Change *environments.Request `json:"change,omitempty"`
}

func (r request) isChange() bool { return r.Operation == environments.ChangeOperation }

// readChange adds the differences. A failure is only a warning, because a vote may have been recorded already.
func (r *request) readChange(ctx context.Context, inv *cli.Invocation, c *client.Client, values bool) {
	if !r.isChange() {
		return
	}
	err := answers.Read(ctx, c, environments.RequestsPath+r.Accessor, map[string][]string{"values": {strconv.FormatBool(values)}}, &r.Change)
	if err != nil {
		show.Tell(inv.Err, "warning", fmt.Sprintf("the differences of %s are not shown: %v", r.Accessor, err))
	}
}

// maxSummarised limits the differences in one line of the list.
const maxSummarised = 3

// summary describes the request in one line.
func (r request) summary() string {
	if r.Change == nil {
		return r.What()
	}
	var parts []string
	last := ""
	for i, d := range r.Change.Differences {
		if i == maxSummarised {
			parts = append(parts, fmt.Sprintf("and %d more", len(r.Change.Differences)-i))
			break
		}
		part := d.Name + " " + string(d.Action)
		if d.Action == environments.Inherits {
			part = "inheritance changed"
		}
		if d.Environment != last {
			part, last = r.Change.Project+"/"+d.Environment+": "+part, d.Environment
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, ", ")
}

// next returns the caller's next step, or "".
func (r request) next() string {
	switch {
	case r.Change != nil && r.Change.Outdated:
		return "one of its variables has changed since, so this cannot be applied; its author must make the change again"
	case r.Yours && r.isChange():
		return "conclave approval approve " + r.Accessor + ", or deny; 'conclave approval read " + r.Accessor + " --values' shows the values"
	case !r.Own:
	case r.State == approval.Waiting && r.isChange():
		return "approvers use the web UI, or: conclave approval approve " + r.Accessor + "; then you run: conclave env apply " + r.Accessor
	case r.State == approval.Waiting:
		return "approvers use the web UI, or: conclave approval approve " + r.Accessor
	case r.State == approval.Approved && r.isChange():
		return "conclave env apply " + r.Accessor
	case r.State == approval.Approved && r.Wrapped:
		return "unwrap its wrapping token"
	case r.State == approval.Approved:
		return "run the same command again"
	}
	return ""
}

func (r request) tableChange(w io.Writer) {
	if r.Change == nil {
		return
	}
	for _, note := range r.Change.Notes {
		show.Row(w, "note", note)
	}
	show.Row(w)
	envclient.WriteDifferences(w, r.Change.Differences)
}
