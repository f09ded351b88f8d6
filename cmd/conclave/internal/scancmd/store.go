package scancmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/auditcmd"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/rotationcmd"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/match"
)

// matchStore adds to the findings what the cluster knows of their values. If the cluster cannot be queried, it prints the reason
// and leaves the findings unchanged, because the scan is still useful.
func matchStore(ctx context.Context, inv *cli.Invocation, result *scan.Result) {
	if len(result.All) == 0 {
		return
	}
	values := make([]redact.Bytes, len(result.All))
	for i, f := range result.All {
		values[i] = f.Secret
	}
	c, err := inv.Connect()
	if err == nil {
		defer func() { _ = c.Close() }() // a close error does not affect the result
		var told *match.Result
		told, err = match.Ask(ctx, c, values, match.Options{Progress: showMatching(inv)})
		if told != nil {
			inv.Warn(told.Warnings)
			for i, a := range told.Answers {
				result.All[i].Store = standing(a)
				result.All[i].Store.Name = a.Name
			}
		}
	}
	if err == nil {
		queryReaders(inv, result.All)
		printReplacements(inv, result.All)
	}
	if err != nil {
		show.Tell(inv.Err, "warning", fmt.Sprintf("could not check which of the values are stored in the cluster: %v", err))
		if h := exit.Hint(err); h != "" {
			show.Tell(inv.Err, "hint", h)
		}
	}
}

// showMatching shows the progress of the query on a terminal.
func showMatching(inv *cli.Invocation) func(match.Progress) {
	if !inv.ErrIsTerminal {
		return nil
	}
	return func(p match.Progress) {
		text := fmt.Sprintf("checked %d of %d values with the cluster", p.Evaluated, p.Values)
		if p.Waiting > 0 {
			text = fmt.Sprintf("the cluster is preparing %d secrets", p.Waiting)
		}
		fmt.Fprintf(inv.Err, "\r\x1b[K%s ", text)
		if p.Evaluated == p.Values {
			fmt.Fprint(inv.Err, "\r\x1b[K")
		}
	}
}

// standing returns a value's status in the cluster. Of several locations it takes the most significant.
func standing(a match.Answer) scan.Stored {
	switch {
	case a.Token != nil:
		s := scan.Stored{State: secretloc.Current, Token: cmp.Or(a.Token.Name, "somebody")}
		if a.Token.Accessor != "" {
			s.Replace = "conclave token revoke " + a.Token.Accessor
		}
		return s
	case !a.Asked:
		return scan.Stored{}
	case !a.Kept:
		return scan.Stored{State: secretloc.Unknown}
	}
	s := scan.Stored{State: secretloc.Kept}
	for _, p := range a.Places {
		if secretloc.Compare(p.State, s.State) >= 0 {
			s = scan.Stored{State: p.State, Mount: p.Mount, Path: p.Mount + p.Path, Field: p.Field, Version: p.Version, Replace: replacement(p)}
			if p.Read != "" {
				s.Read = p.Mount + p.Read
			}
		}
	}
	s.Revoked = slices.ContainsFunc(a.Places, func(p secretloc.Place) bool { return p.Revoked })
	return s
}

// maxReaderQueries limits the secrets for which the audit logs are searched. Each search reads the logs of all nodes.
const maxReaderQueries = 20

// queryReaders records who reads the active secrets among the findings, if the caller may search the audit logs.
func queryReaders(inv *cli.Invocation, findings []*scan.Finding) {
	known := map[string][]scan.Reader{}
	for _, f := range findings {
		if f.Store.Path == "" || f.Store.Read == "" || !f.Store.Valid() {
			continue
		}
		readers, asked := known[f.Store.Path]
		if !asked {
			if len(known) == maxReaderQueries {
				show.Tell(inv.Err, "",
					fmt.Sprintf("Readers are shown for only %d secrets. For the others, run 'conclave audit query --summary --path PATH'.", maxReaderQueries))
				return
			}
			found, err := auditcmd.AskAllNodes(inv,
				auditcmd.AuditQuestion{Summary: true, Filter: audit.Filter{Path: f.Store.Path, Operation: "read", Outcome: audit.OutcomeOK}})
			if err != nil {
				show.Tell(inv.Err, "", fmt.Sprintf("The readers of the secrets are unknown: %v.", err))
				return
			}
			readers = readersOf(found.Uses.All())
			known[f.Store.Path] = readers
		}
		f.Store.Readers = readers
	}
}

// printReplacements prints the commands with which the cluster can rotate the active secrets among the findings.
func printReplacements(inv *cli.Invocation, findings []*scan.Finding) {
	told := map[string]bool{}
	for _, f := range findings {
		if s := f.Store; s.Replace != "" && !told[s.Replace] && len(told) < maxReaderQueries {
			told[s.Replace] = true
			text := "The cluster can rotate " + s.Path + " automatically"
			if s.Token != "" {
				text = "The token of " + show.Printable(s.Token) + " is active. This revokes it"
			}
			show.Tell(inv.Err, "", text+": "+s.Replace)
		}
	}
}

// replacement returns the command with which the cluster rotates a value, or "" if it cannot.
func replacement(p secretloc.Place) string {
	how, name, ok := strings.Cut(p.Rotate, "/")
	switch {
	case !ok || p.State != secretloc.Current:
		return ""
	case slices.Contains(slices.Collect(maps.Values(rotationcmd.RotatePaths)), how):
		return fmt.Sprintf("conclave rotation rotate %s --mount %s --now", show.ShellWord(name), show.ShellWord(strings.TrimSuffix(p.Mount, "/")))
	}
	return "conclave api write " + show.ShellWord(p.Mount+p.Rotate)
}

func readersOf(uses []audit.Use) []scan.Reader {
	last := map[string]time.Time{}
	for _, u := range uses {
		if u.Last.After(last[u.Caller()]) {
			last[u.Caller()] = u.Last
		}
	}
	var all []scan.Reader
	for who, at := range last {
		all = append(all, scan.Reader{Who: who, Last: at})
	}
	slices.SortFunc(all, func(a, b scan.Reader) int { return cmp.Or(b.Last.Compare(a.Last), strings.Compare(a.Who, b.Who)) })
	return all
}
