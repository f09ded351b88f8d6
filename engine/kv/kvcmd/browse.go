package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
)

// mountOf returns the command's mount, with a trailing slash.
func mountOf(inv *cli.Invocation) string { return strings.Trim(inv.Mount, "/") + "/" }

func dataPath(inv *cli.Invocation, secret string) string {
	return kvapi.DataPath(mountOf(inv), strings.Trim(secret, "/"))
}

func browsePath(inv *cli.Invocation, path string) string {
	return mountOf(inv) + "browse/" + strings.Trim(path, "/")
}

// accessibleNames lists what the web UI shows of a directory whose listing was denied: the names that lead to a secret which the caller
// can access. If there are none, it returns the denial.
func accessibleNames(ctx context.Context, inv *cli.Invocation, c *client.Client, dir string, denial error) (client.Page, error) {
	if e := client.AsError(denial); e == nil || e.Reason != client.ReasonDenied {
		return client.Page{}, denial
	}
	var all client.Page
	for after := ""; ; {
		var page struct {
			Entries []struct{ Name string }
			After   string
		}
		answer, err := c.Paths.List(ctx, browsePath(inv, dir), client.PathOptions{Parameters: map[string][]string{"after": {after}, "limit": {"1000"}}})
		if err == nil {
			err = answer.Decode(&page)
		}
		switch {
		case after == "" && (err != nil || len(page.Entries) == 0):
			return all, denial
		case err != nil:
			return all, err
		case after == "":
			all.Index = answer.Index
		}
		for _, entry := range page.Entries {
			all.Names = append(all.Names, entry.Name)
		}
		if after = page.After; after == "" {
			return all, nil
		}
	}
}

// warnOfDropped names the fields of the previous version that a put has dropped. It runs after the write, so that it cannot use up a
// token with a use limit. It says nothing to a writer who may not read the secret.
func warnOfDropped(ctx context.Context, inv *cli.Invocation, c *client.Client, path string, data client.Data, written uint64) {
	if written <= 1 {
		return
	}
	before, err := outlineOf(ctx, inv, c, path, written-1)
	if err != nil && inv.InIsTerminal && inv.ErrIsTerminal { // an earlier release tells the names only together with the values
		if old, err := c.Secrets.Get(ctx, path, client.GetOptions{Version: written - 1}); err == nil {
			before = show.SortedKeys(old.Data)
		}
	}
	dropped := slices.DeleteFunc(before, func(name string) bool { _, stays := data[name]; return stays })
	if len(dropped) > 0 {
		show.Tell(inv.Err, "warning", fmt.Sprintf("%s had other fields, which this version lacks: %s. 'conclave kv patch' changes some "+
			"fields and keeps the others; 'conclave kv rollback %s --version %d' restores them",
			path, strings.Join(dropped, ", "), show.ShellWord(path), written-1))
	}
}

// outlineOf returns the names of a version's fields, which does not count as a read of their values.
func outlineOf(ctx context.Context, inv *cli.Invocation, c *client.Client, path string, version uint64) (names []string, err error) {
	// Without this check, each put of a write-only token would leave a denial in the audit log.
	var may map[string][]string
	answer, err := c.Paths.Write(ctx, "sys/capabilities-self", map[string]any{"paths": []string{dataPath(inv, path)}}, client.PathOptions{})
	if err == nil {
		err = answer.Decode(&may)
	}
	if has := may[dataPath(inv, path)]; err != nil || !slices.Contains(has, "read") && !slices.Contains(has, "root") {
		return nil, err
	}
	var outline struct {
		Version uint64
		Fields  []struct{ Name string }
	}
	answer, err = c.Paths.Read(ctx, browsePath(inv, path), client.PathOptions{Parameters: map[string][]string{"version": {strconv.FormatUint(version, 10)}}})
	if err == nil {
		err = answer.Decode(&outline)
	}
	switch {
	case err != nil:
		return nil, err
	case outline.Version > version:
		return nil, errors.New("the node describes only the current version")
	}
	for _, field := range outline.Fields {
		names = append(names, field.Name)
	}
	return names, nil
}
