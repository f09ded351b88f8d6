package offer

import (
	"context"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

// RequestAccess adds to a denied read of an API path the command that requests access, if an approval policy covers the path. It
// returns any other error as it is.
func RequestAccess(ctx context.Context, c *client.Client, path string, denial error) error {
	if e := client.AsError(denial); e == nil || e.Reason != client.ReasonDenied || e.Hint != "" {
		return denial
	}
	if hint := AccessHint(ctx, c, path); hint != "" {
		return exit.Fail(exit.Denied, denial, hint)
	}
	return denial
}

// AccessHint returns a hint with the command that requests access to an API path, or "" if none is known.
func AccessHint(ctx context.Context, c *client.Client, path string) string {
	var covering struct {
		Offers []struct{ Policy string }
		Path   string // an earlier release ignores the filter
	}
	answer, err := c.Paths.Read(ctx, "sys/control-group/offers", client.PathOptions{Parameters: map[string][]string{"path": {path}}})
	if err != nil || answer.Decode(&covering) != nil || covering.Path == "" || len(covering.Offers) == 0 {
		return "" // the general hint applies
	}
	return "Request access: conclave approval request " + show.ShellWord(covering.Offers[0].Policy) +
		" --path " + show.ShellWord(path) + " --until 1h --reason 'WHY'"
}
